//! Rows of a period: those that are still open, and those that have ended.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::{Replay, ReplayCause};
use hydrascale_types::{LimitExceeded, Meter, NodeId, UserId};

use super::super::holders::Holder;
use super::super::rows::{BYTES_MAX, mark_namesakes, row_bytes};
use super::super::{HolderKind, REPORT, ReportRow, Tenure};
use super::PeriodRow;

/// Memory of a row's times and causes.
const ROW_BYTES: usize = 512;

pub(super) struct Ledger {
    open: BTreeMap<Holder, Vec<PeriodRow>>,
    closed: Vec<PeriodRow>,
    bytes: Meter,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            closed: Vec::new(),
            bytes: Meter::new("report_bytes", BYTES_MAX),
        }
    }
}

impl Ledger {
    pub(super) fn has_rows(&self, holder: &Holder) -> bool {
        self.open.contains_key(holder)
    }

    /// Replaces the open rows of some holders, or of all. `causes` is empty at the start.
    pub(super) fn update(
        &mut self,
        replay: &Replay,
        rows: Vec<ReportRow>,
        holders: Option<&BTreeSet<Holder>>,
        causes: &[ReplayCause],
    ) -> Result<(), LimitExceeded> {
        let evaluated =
            holders.map_or_else(|| self.open.keys().cloned().collect(), BTreeSet::clone);
        let mut found =
            BTreeMap::from_iter(evaluated.into_iter().map(|holder| (holder, Vec::new())));
        for row in rows {
            found.entry(holder_of(&row)).or_default().push(row);
        }
        for (holder, rows) in found {
            let mut old = self.open.remove(&holder).unwrap_or_default();
            let mut open: Vec<PeriodRow> = Vec::with_capacity(rows.len());
            for row in rows {
                let request = request_of(&row, &holder, replay);
                let is_same = |known: &PeriodRow| {
                    known.request == request && is_same_access(&known.row, &row)
                };
                if let Some(position) = old.iter().position(is_same) {
                    let mut kept = old.swap_remove(position);
                    kept.row.name = row.name;
                    open.push(kept);
                } else if !open.iter().any(is_same) {
                    self.bytes.charge(ROW_BYTES + row_bytes(&row), REPORT)?;
                    open.push(PeriodRow {
                        policy_version: replay.state().current_policy_version(),
                        start: replay.at(),
                        granted: cause_for(&holder, causes),
                        end: None,
                        request,
                        row,
                    });
                }
            }
            let end = || Some((replay.at(), cause_for(&holder, causes).unwrap_or_default()));
            self.closed.extend(old.into_iter().map(|row| PeriodRow { end: end(), ..row }));
            if !open.is_empty() {
                self.open.insert(holder, open);
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Vec<PeriodRow> {
        let mut rows = self.closed;
        rows.extend(self.open.into_values().flatten());
        // A holder has its last name in all rows.
        let names = BTreeMap::from_iter(
            rows.iter().map(|known| (holder_of(&known.row), known.row.name.clone())),
        );
        for PeriodRow { row, .. } in &mut rows {
            row.name = names.get(&holder_of(row)).cloned().unwrap_or_default();
        }
        mark_namesakes(rows.iter_mut().map(|known| &mut known.row));
        rows.sort_by_cached_key(|known| {
            (known.row.kind, known.row.name.clone(), known.start, known.row.line)
        });
        rows
    }
}

fn holder_of(row: &ReportRow) -> Holder {
    let id = row.id.parse().unwrap_or_default();
    match row.kind {
        HolderKind::Group => Holder::Group,
        HolderKind::User => Holder::User(UserId(id)),
        HolderKind::Node => Holder::Node(NodeId(id)),
        HolderKind::Subnet => Holder::Subnets(row.name.clone()),
    }
}

/// Ignores the position of the rule, which changes when other rules are edited.
fn is_same_access(one: &ReportRow, other: &ReportRow) -> bool {
    let [one, other] = [one, other].map(|row| {
        (&row.source, &row.destination, &row.ports, &row.ssh_users, &row.notes, row.access)
    });
    one == other
}

fn request_of(row: &ReportRow, holder: &Holder, replay: &Replay) -> Option<(u64, String)> {
    let (Holder::User(id), Tenure::Temporary) = (holder, row.access) else { return None };
    let request =
        replay.state().user(*id)?.access.iter().find(|request| request.group == row.source)?;
    Some((request.id, request.reason.clone()))
}

/// Of several changes at one instant, returns the one that is closest to the holder.
fn cause_for(holder: &Holder, causes: &[ReplayCause]) -> Option<ReplayCause> {
    let distance = |cause: &&ReplayCause| match (holder, cause.user, cause.node) {
        (Holder::User(id), Some(user), None) if *id == user => 0,
        (Holder::Node(id), _, Some(node)) if *id == node => 0,
        (_, None, None) => 1,
        (Holder::User(id), Some(user), Some(_)) if *id == user => 2,
        _ => 3,
    };
    causes.iter().min_by_key(distance).cloned()
}
