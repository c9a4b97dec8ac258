//! Gained and lost access, from the peers, routes, packet filters and SSH policies of both states.

mod scan;
mod unaffected;

use std::collections::BTreeMap;

use hydrascale_policy::explain::Owners;
use hydrascale_policy::inbound::{End, Flow, Services};
use hydrascale_types::{Meter, NodeId};

use self::scan::Scan;
use super::cohorts::{CohortNo, Cohorts};
use super::parts::Parts;
use super::side::Side;

/// Maximum number of networks in all rows. Each is later sorted, hashed, parsed and cited, and every
/// router can have rows of its own with the subnets of all others.
const NETWORKS_MAX: usize = 150_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    Gained,
    Lost,
    /// SSH logins that have no effect, because Tailscale SSH is off or its port is closed.
    DormantGained,
    DormantLost,
}

/// Sources or destinations.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) cohorts: Vec<CohortNo>,
    pub(super) networks: Vec<String>,
}

/// A [`Flow`] between cohorts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) direction: Direction,
    pub(super) from: Group,
    pub(super) to: Group,
    pub(super) services: Services,
    pub(super) owners: Owners,
}

/// Access that exists in only one of two states.
#[derive(Default)]
pub(super) struct AccessDiff {
    pub(super) cohorts: Cohorts,
    pub(super) rows: Vec<Row>,
}

impl AccessDiff {
    /// Compares the access of the nodes from the ID `first_source` on, and records in `parts` which
    /// results of the policy differ. It stops when the meter is exceeded; too many networks exhaust it.
    pub(super) fn of(
        sides: &[Side; 2],
        first_source: NodeId,
        parts: &mut Parts,
        meter: &Meter,
    ) -> Self {
        let cohorts = Cohorts::of(sides, meter).unwrap_or_default();
        let mut merged: BTreeMap<Row, Vec<CohortNo>> = BTreeMap::new();
        let mut scan = Scan::new(sides, &cohorts, first_source, meter);
        let unaffected = scan.unaffected();
        let mut listed = 0;
        for (number, cohort) in cohorts.all.iter().enumerate().take_while(|_| !meter.is_exceeded())
        {
            if cohort.is_steady
                && unaffected.as_ref().is_some_and(|nodes| nodes.contains(cohort.first, meter))
            {
                continue;
            }
            let (rows, changed) = scan.compare(number, cohort);
            // A result that was cut short would show changes that do not exist.
            if meter.is_exceeded() {
                break;
            }
            for row in rows {
                let networks = row.from.networks.len() + row.to.networks.len();
                let numbers = merged.entry(row).or_default();
                if numbers.is_empty() {
                    listed += networks;
                }
                numbers.push(number);
            }
            if listed > NETWORKS_MAX {
                meter.add(usize::MAX);
            }
            if sides.iter().all(|side| side.devices.contains_key(&cohort.first)) {
                changed.into_iter().for_each(|part| parts.add(part, &cohort.nodes));
            }
        }
        let rows = merged.into_iter().map(|(row, numbers)| row.with(numbers, &cohorts)).collect();
        Self { cohorts, rows }
    }

    pub(super) fn flows(&self, direction: Direction) -> impl Iterator<Item = Flow> {
        let end = move |group: &Group| End {
            nodes: self.cohorts.nodes(&group.cohorts),
            networks: group.networks.clone(),
        };
        self.rows.iter().filter(move |row| row.direction == direction).map(move |row| Flow {
            from: end(&row.from),
            to: end(&row.to),
            services: row.services.clone(),
            owners: row.owners,
        })
    }
}

impl Row {
    /// Fills the empty end, if any. A single node at one end is not listed at the other.
    fn with(mut self, numbers: Vec<CohortNo>, cohorts: &Cohorts) -> Self {
        if self.to.networks.is_empty() {
            self.to.cohorts = numbers;
        } else if self.from.networks.is_empty() {
            self.from.cohorts = numbers;
        }
        let only = cohorts.single(&self.to.cohorts);
        self.from.cohorts.retain(|number| Some(*number) != only);
        self
    }
}
