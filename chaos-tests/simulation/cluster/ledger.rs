//! The commands that the cluster has committed, recorded while its replicas apply them, and the
//! checks of every apply and every response against them.
//!
//! The first replica that applies an index decides its entry. The ledger applies the entry to a
//! state of its own, under the invariants of the product.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_cluster::ProposeError;
use hydrascale_generator::Coverage;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{ApplyContext, Effects, Row, RowWrite};
use hydrascale_state::{State, encode_outcome};
use hydrascale_types::Timestamp;
use prost::Message;

use super::process::CLOCK_MS;
use super::world::{count, note, passed, violation};
use crate::log::{Entry, Run};

/// Greatest error of the replicated time while one clock is wrong: the tolerance of the cluster
/// time, and a margin for the small steps of generated commands.
const TIME_AHEAD_MAX_MS: i64 = 60_000;

/// History of a cluster.
#[derive(Default)]
pub(crate) struct Ledger {
    run: Run,
    entries: BTreeMap<u64, Committed>,
    /// All proposals, by their tags.
    proposals: Vec<Proposal>,
    /// Actors of the audited commands that were applied.
    actors: BTreeSet<String>,
    /// Number of active faults.
    faults: u32,
    /// Time at which the last fault ended.
    healed_at: Duration,
    pub(super) coverage: Coverage,
    /// True if the entries alone violate an invariant.
    pub(super) is_log_wrong: bool,
}

struct Committed {
    ctx: hydrascale_state::ApplyContext,
    /// `None` for a migration, and for a command of an additional tailnet.
    op: Option<Op>,
    tag: usize,
    writes: Vec<RowWrite>,
    outcome: Bytes,
    state: Arc<State>,
    applied_at: Duration,
}

struct Proposal {
    proposed_at: Duration,
    /// Index at which it was applied.
    index: Option<u64>,
    /// True if its proposer was told that it is never applied.
    has_failed: bool,
}

impl Ledger {
    /// Returns the index of the newest command and the state after it.
    pub(crate) fn newest(&self) -> (u64, Arc<State>) {
        let index = self.entries.last_key_value().map_or(0, |(index, _)| *index);
        (index, self.state_at(index))
    }

    /// Returns the state after all commands up to an index.
    pub(crate) fn state_at(&self, index: u64) -> Arc<State> {
        let last = self.entries.range(..=index).next_back();
        last.map_or_else(Arc::default, |(_, last)| Arc::clone(&last.state))
    }

    /// Returns the index of each command and the state after it.
    pub(crate) fn states(&self) -> impl DoubleEndedIterator<Item = (u64, &Arc<State>)> {
        self.entries.iter().map(|(index, one)| (*index, &one.state))
    }

    /// Returns the time at which the first replica applied the command at an index.
    pub(crate) fn applied_at(&self, index: u64) -> Duration {
        self.entries[&index].applied_at
    }

    pub(super) fn log(&self) -> Vec<Entry> {
        let entry = |one: &Committed| Some(Entry { ctx: one.ctx, op: one.op.clone()? });
        self.entries.values().filter_map(entry).collect()
    }

    pub(super) fn begin_fault(&mut self) {
        self.faults += 1;
    }

    pub(super) fn end_fault(&mut self) {
        self.faults -= 1;
        self.healed_at = passed();
    }

    pub(super) fn has_fault(&self) -> bool {
        self.faults > 0
    }

    /// Records a new proposal; returns its tag.
    pub(super) fn proposed(&mut self) -> usize {
        self.proposals.push(Proposal { proposed_at: passed(), index: None, has_failed: false });
        self.proposals.len() - 1
    }

    /// Checks the response to a proposal, on a replica that has published the index `published`.
    pub(super) fn answered(
        &mut self,
        tag: usize,
        result: &Result<Bytes, ProposeError>,
        published: u64,
    ) {
        let proposal = &mut self.proposals[tag];
        note(&[3, tag as u64, u64::from(result.is_ok())]);
        match result {
            Ok(outcome) => {
                count("proposals answered");
                let index = proposal.index.filter(|index| *index <= published);
                if index.is_none_or(|index| self.entries[&index].outcome != outcome) {
                    violation(format!(
                        "response: proposal {tag} got a response at index {published} that does \
                         not match its entry {:?}",
                        proposal.index
                    ));
                }
            }
            Err(ProposeError::Unknown { .. }) => count("proposals with an unknown outcome"),
            Err(ProposeError::Refused(_) | ProposeError::Unavailable { .. }) => {
                count("proposals that failed");
                proposal.has_failed = true;
                proposal.check_failure(tag);
            }
        }
    }

    /// Checks the effects of a command on one replica.
    pub(super) fn applied(
        &mut self,
        ctx: &ApplyContext,
        tag: usize,
        command: &[u8],
        effects: &Effects,
    ) {
        let index = ctx.index;
        let ctx = hydrascale_state::ApplyContext {
            index,
            now: Timestamp::from_unix_ms(ctx.now_ms),
            level: ctx.level,
        };
        if index > self.newest().0 {
            let command = pb::Command::decode(command).expect("the state machine has applied it");
            self.commit(ctx, command.op, tag, effects);
        }
        let is_equal = self.entries.get(&index).is_some_and(|first| {
            (first.ctx, first.tag) == (ctx, tag)
                && first.writes == effects.writes
                && first.outcome == effects.outcome
        });
        if !is_equal && !self.is_log_wrong {
            let first = self.entries.get(&index).map(|first| (first.tag, first.ctx));
            violation(format!(
                "equal state at equal index: proposal {tag} with {ctx:?} differs from the first \
                 apply of this index, {first:?}, or has other effects"
            ));
        }
    }

    /// Checks the writes with which one replica has converted its rows to a new feature level.
    pub(super) fn migrated(&mut self, ctx: &ApplyContext, writes: &[RowWrite]) {
        let index = ctx.index;
        // A cluster that starts at the new level has no rows to convert.
        if self.state_at(index).tailnet().is_none() && writes.is_empty() {
            return;
        }
        if index > self.newest().0 {
            let now = Timestamp::from_unix_ms(ctx.now_ms);
            let mut expected = self.run.migrate(now).unwrap_or_else(|failure| {
                violation(format!("migration: {failure}"));
                Vec::new()
            });
            expected.extend(writes.iter().filter(|write| is_of_additional_tailnet(write)).cloned());
            count("feature levels raised");
            let committed = Committed {
                ctx: hydrascale_state::ApplyContext { index, now, level: ctx.level },
                op: None,
                tag: usize::MAX,
                writes: expected,
                outcome: Bytes::new(),
                state: Arc::new(self.run.state().clone()),
                applied_at: passed(),
            };
            self.entries.insert(index, committed);
        }
        if self.entries.get(&index).is_none_or(|first| first.writes != writes) {
            violation(format!("equal state at equal index: the migrations at {index} differ"));
        }
    }

    fn commit(
        &mut self,
        ctx: hydrascale_state::ApplyContext,
        op: Option<Op>,
        tag: usize,
        effects: &Effects,
    ) {
        let index = ctx.index;
        note(&[7, index, tag as u64, op.as_ref().map_or(0, Op::encoded_len) as u64]);
        tracing::debug!(index, at = ?passed(), ?op, "simulation commits a command");
        check_time(&ctx);
        let proposal = &mut self.proposals[tag];
        if let Some(first) = proposal.index.replace(index) {
            violation(format!(
                "exactly once: proposal {tag} was applied at {first} and at {index}"
            ));
        }
        proposal.check_failure(tag);
        // The tier `tailnets` checks additional tailnets. Here they only have to be equal on all replicas.
        let (mut writes, outcome) = match op.clone() {
            Some(op) => self.replay(&Entry { ctx, op }, tag),
            None => (Vec::new(), effects.outcome.clone()),
        };
        writes
            .extend(effects.writes.iter().filter(|write| is_of_additional_tailnet(write)).cloned());
        let state = Arc::new(self.run.state().clone());
        let committed = Committed { ctx, op, tag, writes, outcome, state, applied_at: passed() };
        self.entries.insert(index, committed);
    }

    /// Applies an entry of the first tailnet to the ledger's state; returns its writes and outcome.
    fn replay(&mut self, entry: &Entry, tag: usize) -> (Vec<RowWrite>, Bytes) {
        if self.faults > 0 || self.healed_at > self.proposals[tag].proposed_at {
            self.coverage.record_in_flight(&entry.op);
        }
        self.note_actors(&entry.op);
        match self.run.apply(entry) {
            Ok(applied) => {
                self.coverage.record(&entry.op, &applied.outcome);
                (applied.writes, encode_outcome(applied.outcome))
            }
            Err(failure) => {
                violation(format!("log: {failure}"));
                self.is_log_wrong = true;
                Default::default()
            }
        }
    }

    fn note_actors(&mut self, op: &Op) {
        for op in unbatched(op) {
            let actor = actor_of(op).filter(|actor| actor.starts_with(WRITE));
            if let Some(actor) = actor.filter(|actor| !self.actors.insert((*actor).to_owned())) {
                violation(format!("exactly once: {actor} was applied twice"));
            }
        }
    }

    /// Returns true if a command of this actor was applied.
    pub(super) fn has_actor(&self, actor: &str) -> bool {
        self.actors.contains(actor)
    }

    /// Returns the outcomes of the operations after index `since` that `is_meant` selects.
    pub(super) fn outcomes(&self, since: u64, is_meant: impl Fn(&Op) -> bool) -> Vec<pb::Outcome> {
        let mut found = Vec::new();
        for (_, one) in self.entries.range(since + 1..) {
            let ops = one.op.as_ref().map(unbatched).unwrap_or_default();
            if !ops.iter().any(|op| is_meant(op)) {
                continue;
            }
            let outcome =
                hydrascale_state::decode_outcome(one.outcome.clone()).expect("it was encoded");
            let outcomes = match outcome.result {
                Some(pb::outcome::Result::Batch(batch)) => batch.outcomes,
                result => vec![pb::Outcome { result }; ops.len()],
            };
            let meant = ops.into_iter().zip(outcomes).filter(|(op, _)| is_meant(op));
            found.extend(meant.map(|(_, outcome)| outcome));
        }
        found
    }
}

impl Proposal {
    fn check_failure(&self, tag: usize) {
        if let Some(index) = self.index.filter(|_| self.has_failed) {
            violation(format!(
                "definite failure: proposal {tag} has failed, but was applied at {index}"
            ));
        }
    }
}

/// Start of the actors by which audited writes of the simulation are told apart.
pub(super) const WRITE: &str = "simulated write ";

/// Returns the actor of an audited operation.
pub(super) fn actor_of(op: &Op) -> Option<&str> {
    let Op::Audited(audited) = op else {
        return None;
    };
    Some(&audited.entry.as_ref()?.actor)
}

fn unbatched(op: &Op) -> Vec<&Op> {
    let Op::Batch(batch) = op else {
        return vec![op];
    };
    let commands = batch.commands.iter();
    commands.filter_map(|one| one.op.as_ref()).collect()
}

fn is_of_additional_tailnet(write: &RowWrite) -> bool {
    let (RowWrite::Put(Row { key, .. }) | RowWrite::Delete(key)) = write;
    key.starts_with(&[0xff])
}

fn check_time(ctx: &hydrascale_state::ApplyContext) {
    let real = Timestamp::from_unix_ms(CLOCK_MS).saturating_add(passed());
    let ahead_ms = ctx.now.unix_ms() - real.unix_ms();
    if ahead_ms > TIME_AHEAD_MAX_MS {
        violation(format!(
            "cluster time: entry {} is {ahead_ms} ms ahead of the right clocks",
            ctx.index
        ));
    }
}
