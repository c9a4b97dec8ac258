//! Plan in progress. Each step is applied to a copy of the state, so that a row that the cluster
//! would refuse is reported and left out.

use std::collections::BTreeMap;
use std::fmt::Display;

use hydrascale_api_types::migration::document::Document;
use hydrascale_api_types::migration::report::{Kind, Report};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_proto::state::v1::{Command, ImportRows, ImportStep, OriginRow, Tick, outcome};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{ApplyContext, State};
use hydrascale_types::{MachinePrivateKey, Timestamp, UserId};
use serde::Serialize;

use crate::error::MergeError;

pub(super) struct Planner<'a> {
    pub(super) document: &'a Document,
    pub(super) noise_key: &'a MachinePrivateKey,
    pub(super) now: Timestamp,
    /// State after the steps so far.
    pub(super) state: State,
    pub(super) steps: Vec<ImportStep>,
    pub(super) report: Report,
    /// Findings that a second pass replaces.
    pub(super) pass: Report,
    pub(super) needs_second_pass: bool,
    pub(super) is_second_pass: bool,
    /// IDs in this tailnet by the IDs in the document.
    pub(super) user_ids: BTreeMap<u64, UserId>,
    pub(super) key_ids: BTreeMap<u64, u64>,
    /// Effects by the name of the origin.
    effects: BTreeMap<(Kind, String), Effect>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Unchanged,
    Changed,
    New,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        document: &'a Document,
        state: &State,
        noise_key: &'a MachinePrivateKey,
        now: Timestamp,
    ) -> Self {
        let mut planner = Self {
            document,
            noise_key,
            now: state.effective_now(now),
            state: state.clone(),
            steps: Vec::new(),
            report: Report::default(),
            pass: Report::default(),
            needs_second_pass: false,
            is_second_pass: false,
            user_ids: BTreeMap::new(),
            key_ids: BTreeMap::new(),
            effects: BTreeMap::new(),
        };
        // Processes the deadlines that the first command will find due; a tick is never refused.
        let _ = planner.apply(Op::Tick(Tick {}));
        planner
    }

    /// Adds a step, unless the state refuses it.
    pub(super) fn push(
        &mut self,
        change: Option<Change>,
        origin: Option<OriginRow>,
        delete_origin: &str,
    ) -> Result<(), MergeError> {
        let replaces = change.as_ref().map(|change| self.state.replaced_digest(change));
        let step = ImportStep {
            change,
            replaces: replaces.unwrap_or_default().into(),
            origin,
            delete_origin: delete_origin.to_owned(),
        };
        self.apply(Op::ImportRows(ImportRows { steps: vec![step.clone()] }))?;
        self.steps.push(step);
        Ok(())
    }

    fn apply(&mut self, op: Op) -> Result<(), MergeError> {
        let ctx = ApplyContext { index: 0, now: self.now, level: FEATURE_LEVELS.max };
        let applied = self.state.apply(&ctx, &Command { op: Some(op) });
        if let Some(outcome::Result::Refusal(refusal)) = applied?.outcome.result {
            self.needs_second_pass = true;
            return Err(MergeError::Refused(refusal.message));
        }
        Ok(())
    }

    /// Stores a row and its origin, as far as they differ from the stored ones.
    pub(super) fn put(
        &mut self,
        kind: Kind,
        origin: OriginRow,
        old: Option<Change>,
        new: Change,
    ) -> Result<(), MergeError> {
        let effect = match old {
            None => Effect::New,
            Some(old) if old == new => Effect::Unchanged,
            Some(_) => Effect::Changed,
        };
        let name = origin.name.clone();
        let change = (effect != Effect::Unchanged).then_some(new);
        if change.is_some() || self.state.origin(&name) != Some(&origin) {
            self.push(change, Some(origin), "")?;
        }
        let recorded = self.effects.entry((kind, name)).or_insert(effect);
        *recorded = effect.max(*recorded);
        Ok(())
    }

    /// Reports an object that was skipped or has another ID than `wanted`, and returns its ID.
    pub(super) fn report_result(
        &mut self,
        kind: Kind,
        subject: &str,
        wanted: u64,
        result: Result<u64, MergeError>,
    ) -> Option<u64> {
        match &result {
            Ok(id) if *id == wanted => {}
            Ok(id) => {
                self.pass.note(subject, "the id cannot be kept", format!("has the id {id} here"))
            }
            Err(problem) => self.pass.skip(kind, subject, problem),
        }
        result.ok()
    }

    /// Returns the ID in this tailnet of an owner in the document.
    pub(super) fn owner(&self, id: Option<u64>) -> Result<Option<UserId>, MergeError> {
        let find = |id| self.user_ids.get(&id).copied().ok_or(MergeError::UserSkipped(id));
        id.map(find).transpose()
    }

    /// Reports that a name is taken. Returns the digest to store for it: in the first pass one that
    /// makes the second pass try again.
    pub(super) fn name_taken(&mut self, subject: &str, wanted: &str, given: &str) -> u64 {
        self.pass.note(subject, "the name is in use here", format!("renamed to {given}"));
        self.needs_second_pass = true;
        if self.is_second_pass { digest(&wanted) } else { 0 }
    }

    pub(super) fn begin_second_pass(&mut self) -> bool {
        let begins = self.needs_second_pass && !self.is_second_pass;
        if begins {
            (self.is_second_pass, self.pass) = (true, Report::default());
        }
        begins
    }

    pub(super) fn finish(self) -> (Vec<ImportStep>, Report) {
        let mut report = self.pass.with_plan(self.report);
        for ((kind, _), effect) in self.effects {
            let count = report.count(kind);
            match effect {
                Effect::New => count.new += 1,
                Effect::Changed => count.changed += 1,
                Effect::Unchanged => count.unchanged += 1,
            }
        }
        report.approved_routes = self.pass.approved_routes;
        (self.steps, report)
    }
}

/// Returns the name of the origin of an object.
pub(super) fn origin_name(kind: Kind, identity: impl Display) -> String {
    format!("{}/{identity}", kind.noun())
}

/// Returns the digest of a value. It is stored, so its computation must not change.
pub(super) fn digest(value: &impl Serialize) -> u64 {
    let hash = blake3::hash(&serde_json::to_vec(value).unwrap_or_default());
    u64::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
}

/// Returns for each digest if the value has changed in headscale since the last import.
pub(super) fn changed<const N: usize>(origin: Option<&OriginRow>, digests: &[u64; N]) -> [bool; N] {
    std::array::from_fn(|at| origin.and_then(|origin| origin.digests.get(at)) != digests.get(at))
}

/// Sorts objects so that most keep their IDs, which can only grow: first the existing objects, then
/// the objects whose ID is above `last`, then the others.
pub(super) fn in_order<T>(
    objects: &[T],
    last: u64,
    id_and_exists: impl Fn(&T) -> (u64, bool),
) -> Vec<&T> {
    let mut sorted: Vec<&T> = objects.iter().collect();
    sorted.sort_by_cached_key(|object| {
        let (id, exists) = id_and_exists(object);
        (!exists, id <= last, id)
    });
    sorted
}
