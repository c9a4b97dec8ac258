//! Repairs: changes of the membership that the cluster begins by itself, one at a time.

use hydrascale_machine::Reason;
use hydrascale_peer_proto::raft::v1::{
    BeginRejoin, BeginTakeover, RemoveReplica, RepairKind, RepairRow, RepairSettings,
};

use super::{
    Applied, ClusterRecords, Duty, REPAIR_PREFIX, REPAIR_SETTINGS_PREFIX, numbered, put, refusals,
};
use crate::RowWrite;

/// Number of repairs that are stored.
const REPAIRS_KEPT: usize = 128;
/// Maximum number of rejoins under one name in a day. Each leaves the row of a removed replica.
pub(super) const REJOINS_PER_DAY_MAX: usize = 16;
const DAY_MS: i64 = 24 * 3600 * 1000;
/// Period in which the number of all repairs is limited.
const RATE_PERIOD_MS: u64 = 10 * 60 * 1000;
/// Repairs in that period for each member: one for a faulty rollout, and one for its reversal.
const REPAIRS_PER_MEMBER: usize = 2;

impl ClusterRecords {
    /// Returns the stored repairs, the oldest first.
    pub(crate) fn repairs(&self) -> impl DoubleEndedIterator<Item = &RepairRow> {
        self.repairs.values()
    }

    /// Returns the repair that is in progress.
    pub(crate) fn running_repair(&self) -> Option<&RepairRow> {
        self.repairs().next_back().filter(|repair| !repair.ended)
    }

    /// Returns the repairs that have assigned a new id.
    pub(crate) fn rejoins(&self) -> impl Iterator<Item = &RepairRow> {
        self.repairs().filter(|repair| repair.kind() != RepairKind::Takeover)
    }

    /// Returns the repair that has assigned the id `with`.
    pub(crate) fn rejoin_of(&self, with: u64) -> Option<&RepairRow> {
        self.rejoins().find(|repair| repair.with == with)
    }

    /// Returns true if the repair that assigned the id `with` ended before the replacement was made.
    pub(crate) fn is_abandoned(&self, with: u64) -> bool {
        let repair = self.rejoin_of(with);
        repair.is_some_and(|repair| repair.ended && !self.is_removed(repair.replica_id))
    }

    /// Returns the member that a replica is about to replace, or else the replica itself.
    pub(crate) fn place_of(&self, replica_id: u64) -> u64 {
        let replaced = self.replaces(replica_id).find(|id| !self.is_removed(*id));
        replaced.unwrap_or(replica_id)
    }

    /// Returns the settings of a replica; `None` if it has the defaults.
    pub(crate) fn repair_settings(&self, replica_id: u64) -> Option<&RepairSettings> {
        self.repair_settings.get(&replica_id)
    }

    /// Checks that a repair of `place` may begin. It supersedes a running rejoin of the same place.
    pub(crate) fn check_repair(&self, place: Option<u64>) -> Result<(), Reason> {
        if let Some(settings) = self.repair_settings.values().find(|settings| settings.manual) {
            return Err(refusals::repair_off(settings.replica_id));
        }
        match self.running_repair() {
            Some(repair)
                if repair.kind() == RepairKind::Takeover || Some(repair.replica_id) != place =>
            {
                Err(refusals::repair_running(repair.replica_id))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns true if a cluster of `members` must wait before its next repair. Repairs far in the
    /// future do not count, so that a corrected clock blocks nothing.
    pub(crate) fn is_repair_rate_reached(&self, now_ms: i64, members: usize) -> bool {
        let recent =
            self.repairs().filter(|repair| repair.begun_at_ms.abs_diff(now_ms) < RATE_PERIOD_MS);
        recent.count() >= members.saturating_mul(REPAIRS_PER_MEMBER)
    }

    pub(super) fn begin_rejoin(&mut self, index: u64, now_ms: i64, op: &BeginRejoin) -> Applied {
        self.check_joinable(&op.ca_sha256)?;
        let is_same =
            |row: &&RepairRow| row.public_key == op.public_key && !self.is_removed(row.with);
        if let Some(repeated) = self.running_repair().filter(is_same) {
            return Ok((Vec::new(), repeated.with));
        }
        let place = self.check_rejoin(now_ms, op)?;
        let with = self.last_replica_id().saturating_add(1);
        let mut writes = self.withdraw(now_ms, self.replacement_of(place));
        writes.extend(self.note_replacement(place, with)?);
        writes.extend(self.count_id(with));
        let kind = match op.with_secret {
            true => RepairKind::RejoinWithSecret,
            false => RepairKind::Rejoin,
        };
        writes.extend(self.note_repair(RepairRow {
            number: index,
            kind: kind.into(),
            replica_id: place,
            name: op.name.clone(),
            with,
            public_key: op.public_key.clone(),
            begun_at_ms: now_ms,
            ended: false,
        }));
        Ok((writes, with))
    }

    /// Returns the member whose place the new id takes.
    fn check_rejoin(&self, now_ms: i64, op: &BeginRejoin) -> Result<u64, Reason> {
        if self.is_removed(op.replica_id) {
            return Err(refusals::was_removed(op.replica_id));
        }
        if op.replica_id > self.last_replica_id() {
            return Err(refusals::replaces_itself(op.replica_id));
        }
        let place = self.place_of(op.replica_id);
        // A replacement that an operator has chosen is withdrawn only at its own request.
        if let Some(with) = self.replacement_of(place)
            && with != op.replica_id
            && self.rejoin_of(with).is_none()
        {
            return Err(refusals::already_replaced(place, with));
        }
        let is_recent = |row: &&RepairRow| now_ms.saturating_sub(row.begun_at_ms) < DAY_MS;
        let recent = self.rejoins().filter(is_recent);
        if recent.filter(|repair| repair.name == op.name).count() >= REJOINS_PER_DAY_MAX {
            return Err(refusals::repair_limit(&op.name, REJOINS_PER_DAY_MAX));
        }
        self.check_repair(Some(place)).map(|()| place)
    }

    /// Removes a replacement that will not be made.
    pub(super) fn withdraw(&mut self, now_ms: i64, with: Option<u64>) -> Vec<RowWrite> {
        let removal = with.map(|replica_id| RemoveReplica { replica_id });
        removal.map_or_else(Vec::new, |op| self.remove_replica(now_ms, &op).0)
    }

    pub(super) fn begin_takeover(
        &mut self,
        index: u64,
        now_ms: i64,
        op: &BeginTakeover,
    ) -> Applied {
        self.check_repair(None)?;
        if self.must_not_vote(op.replica_id) {
            return Err(refusals::not_a_voter(op.replica_id));
        }
        if self.duty(op.with) != Duty::Spare {
            return Err(refusals::not_a_spare(op.with));
        }
        let mut writes = self.note_duty(op.with, Duty::Voter);
        // A replacement of the dead voter that arrives later has the new role too.
        for id in self.replacement_of(op.replica_id).into_iter().chain([op.replica_id]) {
            writes.extend(self.note_duty(id, Duty::Spare));
        }
        writes.extend(self.note_repair(RepairRow {
            number: index,
            kind: RepairKind::Takeover.into(),
            replica_id: op.replica_id,
            name: op.name.clone(),
            with: op.with,
            begun_at_ms: now_ms,
            ..RepairRow::default()
        }));
        Ok((writes, op.with))
    }

    fn note_repair(&mut self, repair: RepairRow) -> Vec<RowWrite> {
        let superseded = self.running_repair().map(|running| running.number);
        let mut writes = superseded.map_or_else(Vec::new, |number| self.end_repair(number));
        if self.repairs.len() >= REPAIRS_KEPT
            && let Some((oldest, _)) = self.repairs.pop_first()
        {
            writes.push(RowWrite::Delete(numbered(REPAIR_PREFIX, oldest)));
        }
        writes.push(put(numbered(REPAIR_PREFIX, repair.number), &repair));
        self.repairs.insert(repair.number, repair);
        writes
    }

    pub(super) fn end_repair(&mut self, number: u64) -> Vec<RowWrite> {
        let Some(repair) = self.repairs.get_mut(&number) else {
            return Vec::new();
        };
        repair.ended = true;
        vec![put(numbered(REPAIR_PREFIX, number), repair)]
    }

    pub(super) fn set_repair_settings(&mut self, op: &RepairSettings) -> Applied {
        if self.is_removed(op.replica_id) {
            return Err(refusals::was_removed(op.replica_id));
        }
        if op.zone.is_empty() && !op.manual {
            return Ok((Vec::from_iter(self.forget_repair_settings(op.replica_id)), 0));
        }
        self.repair_settings.insert(op.replica_id, op.clone());
        Ok((vec![put(numbered(REPAIR_SETTINGS_PREFIX, op.replica_id), op)], 0))
    }

    pub(super) fn forget_repair_settings(&mut self, replica_id: u64) -> Option<RowWrite> {
        self.repair_settings.remove(&replica_id)?;
        Some(RowWrite::Delete(numbered(REPAIR_SETTINGS_PREFIX, replica_id)))
    }
}
