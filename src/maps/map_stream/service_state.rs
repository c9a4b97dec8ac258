//! Service state of this replica, as reported to clients.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_raft::Outage;
use hydrascale_types::tailcfg::{DisplayMessage, MapResponse, Severity};

/// Time without news of a majority after which clients are sent to other replicas, which may commit.
const HAND_OFF_AFTER: Duration = Duration::from_secs(30);

/// Time after which clients are warned of an outage in which writes are still tried.
const WARN_AFTER: Duration = Duration::from_secs(10);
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
    /// Writes do not commit: netmaps may be outdated.
    Degraded,
    /// Writes do not commit here, but they do or may elsewhere: clients should use another replica.
    CutOff,
    /// Clients should move to other replicas, which are available.
    Drained,
}

impl ServiceState {
    /// Computes the service state. `drained` is true if clients should move to other replicas.
    pub fn of(outage: Option<&Outage>, drained: bool) -> Self {
        match outage {
            Some(current) if current.should_move_clients(HAND_OFF_AFTER) => Self::CutOff,
            // Also when drained: the other replicas may not commit either.
            Some(current) if current.refuses_requests || current.duration >= WARN_AFTER => {
                Self::Degraded
            }
            Some(_) | None if drained => Self::Drained,
            Some(_) | None => Self::Normal,
        }
    }

    /// Logs that this state begins.
    pub(super) fn log(self) {
        match self {
            Self::Normal => tracing::info!("serving clients normally again"),
            Self::Degraded => {
                tracing::warn!("writes do not commit; serving clients from the last state")
            }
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
            message.health = Some(if warn { vec![WARNING_TEXT.to_owned()] } else { vec![] });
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
    use hydrascale_raft::Scope;

    use super::*;

    #[test]
    fn clients_leave_only_if_another_replica_commits_or_may_commit() {
        let state = |scope, seconds, drained| {
            let outage = Outage { scope, ..Outage::without_leader(Duration::from_secs(seconds)) };
            ServiceState::of(Some(&outage), drained)
        };
        assert_eq!(state(Scope::Own, 1, false), ServiceState::CutOff);
        assert_eq!(state(Scope::Shared, 3600, true), ServiceState::Degraded);
        assert_eq!(state(Scope::Unknown, 4, false), ServiceState::Degraded);
        assert_eq!(state(Scope::Unknown, 30, false), ServiceState::CutOff);
        assert_eq!(ServiceState::of(None, false), ServiceState::Normal);
        assert_eq!(ServiceState::of(None, true), ServiceState::Drained);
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
