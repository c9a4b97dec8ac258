//! The conversion of stored rows from feature level 5 to level 6.
//!
//! Every replica runs it in the log entry that raises the level, so it must be deterministic. It also
//! runs on the rows of a backup, which may be converted already, so a second run must change nothing.

use hydrascale_proto::state::v1::{Done, outcome};
use hydrascale_types::Timestamp;

use super::Applied;
use super::txn::Txn;
use crate::{Replica, State};

impl State {
    /// Converts the rows of the previous feature level.
    pub fn migrate(&mut self, now: Timestamp) -> Applied {
        self.migrate_beside(None, now)
    }

    /// Like [`Self::migrate`]. An additional tailnet gets the `first` one, which is converted already.
    pub fn migrate_beside(&mut self, first: Option<&Self>, now: Timestamp) -> Applied {
        let mut txn = Txn::outside_log(self.clone(), now);
        txn.first_tailnet = first;
        txn.derive_holders();
        txn.drop_config_digests(self);
        txn.start_access_history();
        txn.commit(self, outcome::Result::Done(Done::default()))
    }
}

impl Txn<'_> {
    /// Replicas compare their configurations key by key, so nothing reads the digest of a whole one.
    fn drop_config_digests(&mut self, before: &State) {
        // An additional tailnet only refers to the rows of the replicas.
        if !before.is_first() {
            return;
        }
        for replica in before.replicas.values().filter(|row| !row.config_digest.is_empty()) {
            self.put_replica(Replica { config_digest: String::new(), ..Replica::clone(replica) });
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_machine::FEATURE_LEVELS;
    use hydrascale_proto::state::v1::Command;
    use hydrascale_types::ReplicaId;

    use crate::testing::{START, Tailnet, replica};
    use crate::{ApplyContext, State};

    fn with_replica(level: u32) -> State {
        let mut state = Tailnet::new().state;
        let ctx = ApplyContext { index: 100, now: START, level };
        state.apply(&ctx, &Command { op: Some(replica(1, 1).into()) }).unwrap();
        state
    }

    #[test]
    fn the_digest_of_a_configuration_is_stored_only_until_the_level_rises() {
        let mut old = with_replica(FEATURE_LEVELS.min);
        assert_eq!(old.replica(ReplicaId(1)).unwrap().config_digest, "digest");
        assert_eq!(old.migrate(START).writes.len(), 1);
        assert_eq!(old.replica(ReplicaId(1)).unwrap().config_digest, "");
        assert_eq!(old.digest(), with_replica(FEATURE_LEVELS.max).digest());
        assert_eq!(old.migrate(START).writes, []);
    }
}
