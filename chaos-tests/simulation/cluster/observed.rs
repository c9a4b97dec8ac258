//! The real consensus and the real state machine, with every call reported to the ledger.
//!
//! Each proposal gets a unique tag in front of its command, which is removed again before apply.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use hydrascale_cluster::{Consensus, Machine, MemberChange, ProposeError, ReadError};
use hydrascale_raft::{
    Acknowledgements, ApplyContext, Effects, MachineError, Outage, Replica, Row, RowWrite,
    SealingKeys, StateMachine, Status,
};
use hydrascale_types::{ReplicaId, Timestamp};
use parking_lot::Mutex;

use super::ledger::Ledger;
use super::world::{count, violation};

/// Interval of the indexes at which the whole published state is compared, which is slow. The writes
/// of every command are compared.
const COMPARE_EVERY: u64 = 8;

/// Each byte of a command that only takes up space. No proposal has such a tag.
const FILLER: u8 = 0xff;

/// Returns a command of this size that has no effect, and that the ledger does not record.
pub(super) fn filler(bytes: usize) -> Bytes {
    vec![FILLER; bytes].into()
}

/// State machine of one start of a replica.
pub(super) struct ObservedMachine {
    pub(super) id: u64,
    pub(super) machine: Arc<Machine>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) is_loaded: AtomicBool,
}

impl ObservedMachine {
    fn compare(&self, applied: u64, how: &str) {
        if self.machine.state() != self.ledger.lock().state_at(applied) {
            violation(format!(
                "equal state at equal index: replica {} has {how} a wrong state at {applied}",
                self.id
            ));
        }
    }
}

impl StateMachine for ObservedMachine {
    fn load(
        &self,
        applied: u64,
        rows: &mut dyn Iterator<Item = Result<Row, MachineError>>,
    ) -> Result<(), MachineError> {
        self.machine.load(applied, rows)?;
        self.compare(applied, "loaded");
        if self.is_loaded.swap(true, Ordering::Relaxed) {
            count("snapshots installed");
        }
        Ok(())
    }

    fn apply(&self, ctx: &ApplyContext, tagged: &[u8]) -> Result<Effects, MachineError> {
        if tagged.starts_with(&[FILLER]) {
            return Ok(Effects::default());
        }
        let (tag, command) = tagged.split_first_chunk().expect("each command has a tag");
        let effects = self.machine.apply(ctx, command)?;
        let tag = usize::from_be_bytes(*tag);
        self.ledger.lock().applied(ctx, tag, command, &effects);
        Ok(effects)
    }

    fn migrate(&self, ctx: &ApplyContext) -> Vec<RowWrite> {
        let writes = self.machine.migrate(ctx);
        self.ledger.lock().migrated(ctx, &writes);
        writes
    }

    fn publish(&self, applied: u64) {
        self.machine.publish(applied);
        if applied.is_multiple_of(COMPARE_EVERY) {
            self.compare(applied, "published");
        }
    }
}

/// Consensus of one start of a replica.
pub(super) struct ObservedConsensus {
    pub(super) replica: Replica,
    pub(super) machine: Arc<Machine>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
}

impl Consensus for ObservedConsensus {
    fn propose(&self, command: Bytes, level: u32) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        Box::pin(async move {
            let tag = self.ledger.lock().proposed();
            let tagged = [&tag.to_be_bytes()[..], &command].concat();
            let result = Consensus::propose(&self.replica, tagged.into(), level).await;
            let published = self.machine.applied_index();
            self.ledger.lock().answered(tag, &result, published);
            result
        })
    }

    fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(async {
            let (committed, _) = self.ledger.lock().newest();
            let index = Consensus::read_index(&self.replica).await?;
            count("linearizable reads");
            let published = self.machine.applied_index();
            if published < committed {
                violation(format!(
                    "linearizable: a read on replica {} saw index {published}, although {committed} \
                     was applied before it began",
                    self.replica.id()
                ));
            }
            Ok(index)
        })
    }

    fn status(&self) -> Status {
        Consensus::status(&self.replica)
    }

    fn outage(&self) -> Option<Outage> {
        self.replica.outage()
    }

    fn refusal(&self) -> Option<String> {
        self.replica.refusal()
    }

    fn now(&self) -> Timestamp {
        self.replica.now()
    }

    fn clocks(&self) -> Timestamp {
        self.replica.clocks()
    }

    fn halted(&self) -> Option<&str> {
        self.replica.halted()
    }

    fn acknowledgements(&self) -> Option<Acknowledgements> {
        self.replica.acknowledgements()
    }

    fn is_refused_by(&self, member: ReplicaId) -> BoxFuture<'_, bool> {
        Box::pin(self.replica.is_refused_by(member))
    }

    fn avoid_leaders(&self, replicas: &[ReplicaId]) {
        self.replica.avoid_leaders(replicas);
    }

    fn sealing_keys(&self) -> Arc<SealingKeys> {
        self.replica.sealing_keys()
    }

    fn change_member(
        &self,
        change: MemberChange,
        expected: Option<u64>,
    ) -> BoxFuture<'_, Result<ReplicaId, ProposeError>> {
        self.replica.change_member(change, expected)
    }
}
