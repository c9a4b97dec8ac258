//! Service state of this replica, as reported to clients.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_raft::Status;
use hydrascale_types::tailcfg::{DisplayMessage, MapResponse, Severity};

/// Time without a leader after which clients are sent to other replicas, which may have one.
const HAND_OFF_AFTER: Duration = Duration::from_secs(30);
/// Time for which a replica without a leader starts new map streams; after a longer time its state
/// would miss too many changes by administrators. Open streams continue.
pub const STALE_SERVICE_MAX: Duration = Duration::from_secs(15 * 60);
/// First capability version with display messages (`tailcfg.DisplayMessages`).
pub(super) const DISPLAY_MESSAGES_CAPVER: u16 = 117;
/// Id of the warning in `tailcfg.MapResponse.DisplayMessages`.
const WARNING_ID: &str = "hydrascale-control-degraded";
const WARNING_TITLE: &str = "Control plane degraded";
const WARNING_TEXT: &str = "The control plane cannot accept changes at the moment. Connections \
    between devices keep working; changes made by administrators appear later.";

/// Service state of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceState {
    /// Fully operational.
    #[default]
    Normal,
    /// There is no leader: netmaps may be outdated.
    Degraded,
    /// No leader has reached this replica for a while, or it has halted: clients should use another
    /// replica.
    CutOff,
    /// Clients should move to other replicas, which are available.
    Drained,
}

impl ServiceState {
    /// Computes the service state from this replica's cluster status. `lacks_leader` is the time
    /// without a leader, if it exceeds the duration of an election; `drained` is true if clients
    /// should move to other replicas.
    pub fn of(status: &Status, lacks_leader: Option<Duration>, drained: bool) -> Self {
        match lacks_leader {
            _ if status.halted.is_some() => Self::CutOff,
            Some(without) if without >= HAND_OFF_AFTER => Self::CutOff,
            // Also when drained: the other replicas may have no leader either.
            Some(_) => Self::Degraded,
            None if drained => Self::Drained,
            None => Self::Normal,
        }
    }

    /// Logs that this state begins.
    pub(super) fn log(self) {
        match self {
            Self::Normal => tracing::info!("serving clients normally again"),
            Self::Degraded => tracing::warn!("no leader; serving clients from the last state"),
            Self::CutOff => tracing::warn!("cut off from the cluster; moving clients away"),
            Self::Drained => tracing::info!("replica drained; moving clients away"),
        }
    }

    /// Returns true if clients get a warning.
    pub fn warns(self) -> bool {
        match self {
            Self::Degraded | Self::CutOff => true,
            Self::Normal | Self::Drained => false,
        }
    }

    /// Returns true if streams must leave this replica.
    pub fn should_move_clients(self) -> bool {
        match self {
            Self::CutOff | Self::Drained => true,
            Self::Normal | Self::Degraded => false,
        }
    }

    /// Adds the warning, or its removal, to a message.
    pub fn announce(self, message: &mut MapResponse, capver: u16) {
        let warn = self.warns();
        if capver < DISPLAY_MESSAGES_CAPVER {
            message.health = Some(if warn {
                vec![WARNING_TEXT.to_owned()]
            } else {
                vec![]
            });
        } else {
            let warning = warn.then(|| DisplayMessage {
                title: WARNING_TITLE.to_owned(),
                text: WARNING_TEXT.to_owned(),
                severity: Severity::Medium,
                impacts_connectivity: false,
                primary_action: None,
            });
            message.display_messages = BTreeMap::from([(WARNING_ID.to_owned(), warning)]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_sends_its_clients_away_only_after_a_long_time_without_a_leader() {
        let long = Some(Duration::from_secs(40));
        let alone = Status {
            cut_off: true,
            ..Default::default()
        };
        assert_eq!(ServiceState::of(&alone, long, false), ServiceState::CutOff);
        let soon = Some(Duration::from_secs(4));
        assert_eq!(
            ServiceState::of(&alone, soon, false),
            ServiceState::Degraded
        );
        let no_quorum = Status::default();
        assert_eq!(
            ServiceState::of(&no_quorum, soon, true),
            ServiceState::Degraded
        );
        assert_eq!(ServiceState::of(&alone, None, false), ServiceState::Normal);
        assert_eq!(ServiceState::of(&alone, None, true), ServiceState::Drained);
    }

    #[test]
    fn a_minority_of_several_replicas_does_not_keep_revocations_from_its_clients() {
        let without = Some(HAND_OFF_AFTER);
        assert!(ServiceState::of(&Status::default(), without, false).should_move_clients());
    }

    #[test]
    fn old_clients_get_health_and_new_ones_display_messages_never_both() {
        let mut old = MapResponse::default();
        ServiceState::Degraded.announce(&mut old, 116);
        assert!(old.health.is_some_and(|health| health.len() == 1));
        assert!(old.display_messages.is_empty());
        let mut new = MapResponse::default();
        ServiceState::Normal.announce(&mut new, 117);
        assert_eq!((new.health, new.display_messages.len()), (None, 1));
    }
}
