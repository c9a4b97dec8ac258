//! Comparison of the two netmaps of one node of each cohort.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hydrascale_policy::explain::Owners;
use hydrascale_policy::inbound::{Inbound, InboundReader, Matches, Networks, Services};
use hydrascale_types::{Meter, NodeId};
use ipnet::IpNet;

use super::unaffected::Unaffected;
use super::{Direction, Group, Row};
use crate::effects::cohorts::{Cohort, CohortNo, Cohorts};
use crate::effects::parts::Part;
use crate::effects::side::{Routes, Side};

/// Steps that it takes to find the rules for one source in both states.
const PROBE_STEPS: usize = 32;
const TCP: u8 = 6;
const SSH_PORT: u16 = 22;
const SIDES: [usize; 2] = [0, 1];

/// What one source gains and loses at one destination; no entry is empty.
type Changes = Rc<[(Direction, Services)]>;

pub(super) struct Scan<'a> {
    sides: &'a [Side; 2],
    cohorts: &'a Cohorts,
    first_source: NodeId,
    meter: &'a Meter,
    readers: [InboundReader<'a>; 2],
    carriers: BTreeMap<NodeId, Rc<Destination>>,
    /// Sources that are not [`Cohort::is_steady`].
    unsteady: BTreeSet<CohortNo>,
}

/// What a node admits in both states.
struct Destination {
    inbound: [Inbound; 2],
    has_same_filter: bool,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        sides: &'a [Side; 2],
        cohorts: &'a Cohorts,
        first_source: NodeId,
        meter: &'a Meter,
    ) -> Self {
        let sources = cohorts.all.iter().enumerate();
        let unsteady = sources
            .filter(|(_, cohort)| !cohort.is_steady && cohort.nodes.last() >= Some(&first_source));
        let mut scan = Self {
            sides,
            cohorts,
            first_source,
            meter,
            readers: sides.each_ref().map(|side| side.reader(meter)),
            carriers: BTreeMap::new(),
            unsteady: unsteady.map(|(number, _)| number).collect(),
        };
        for id in sides[0].carriers.union(&sides[1].carriers) {
            let destination = scan.destination(*id);
            scan.carriers.insert(*id, destination);
        }
        scan
    }

    /// Returns the nodes that need no comparison; `None` if a source gains or loses addresses, which
    /// changes its access even at nodes that keep their netmaps, or if other nodes are locked out.
    pub(super) fn unaffected(&self) -> Option<Unaffected<'a>> {
        let refiltered = self.carriers.iter().filter(|(_, carrier)| !carrier.has_same_filter);
        let [old, new] = self.sides.each_ref().map(|side| &side.input.locked_out);
        (self.unsteady.is_empty() && old == new && !self.meter.is_exceeded())
            .then(|| Unaffected::new(self.sides, refiltered.map(|(id, _)| *id).collect()))
    }

    /// Returns the rows of a cohort, each with an empty end in its place, and the parts that differ.
    pub(super) fn compare(&mut self, number: CohortNo, cohort: &Cohort) -> (Vec<Row>, Vec<Part>) {
        let (id, meter) = (cohort.first, self.meter);
        let is_source = cohort.nodes.last() >= Some(&self.first_source);
        let peers = self.sides.each_ref().map(|side| side.peers(id));
        meter.add(peers[0].len() + peers[1].len());
        let routes = self.sides.each_ref().map(|side| match is_source {
            true => side.routes(id, &side.carriers, meter),
            false => Routes::default(),
        });
        let mut rows = self.rows_to_networks(cohort, &routes);
        let is_real = self.sides.iter().any(|side| side.input.state.node(id).is_some());
        let sees_source = peers.iter().any(|list| list.last() >= Some(&self.first_source));
        if !(is_real && (is_source || sees_source)) {
            return (rows, Vec::new());
        }
        let destination = self.destination(id);
        let inbound = &destination.inbound;
        let mut parts = Vec::new();
        parts.extend((peers[0] != peers[1]).then_some(Part::Peers));
        parts.extend((!destination.has_same_filter).then_some(Part::Filter));
        let has_same_logins = inbound[0].has_same_ssh_policy(&inbound[1]);
        parts.extend(self.has_other_ssh_policy(id, has_same_logins).then_some(Part::SshPolicy));
        let sources = match parts.is_empty() && has_same_logins && cohort.is_steady {
            true => self.unsteady.clone(),
            false => self.sources_among(&peers, number),
        };
        let probe = Probe { sides: self.sides, id, peers, inbound, meter, known: BTreeMap::new() };
        rows.extend(self.rows_from_nodes(cohort, sources, probe));
        rows.extend(self.rows_from_subnets(id, inbound, &routes));
        if !destination.has_same_filter && self.sides.iter().all(|side| side.carriers.contains(&id))
        {
            rows.extend(self.rows_between_subnets(id, inbound, &routes));
        }
        parts.extend((routes[0].subnets != routes[1].subnets).then_some(Part::Routes));
        (rows, parts)
    }

    /// A node without Tailscale SSH gets at most a placeholder.
    fn has_other_ssh_policy(&self, id: NodeId, has_same_logins: bool) -> bool {
        if self.sides.iter().all(|side| side.input.runs_ssh(id)) {
            return !has_same_logins;
        }
        let [old, new] =
            self.sides.each_ref().map(|side| side.is_served(id).then(|| side.input.ssh_policy(id)));
        old.unwrap_or_default() != new.unwrap_or_default()
    }

    fn destination(&mut self, id: NodeId) -> Rc<Destination> {
        if let Some(known) = self.carriers.get(&id) {
            return Rc::clone(known);
        }
        let inbound =
            SIDES.map(|side| self.sides[side].inbound(id, &mut self.readers[side], self.meter));
        Rc::new(Destination { has_same_filter: inbound[0].has_same_filter(&inbound[1]), inbound })
    }

    /// Returns at least the cohorts of the sources among the peers of the cohort `own`.
    fn sources_among(&self, peers: &[Vec<NodeId>; 2], own: CohortNo) -> BTreeSet<CohortNo> {
        let sources = || peers.iter().flatten().filter(move |id| **id >= self.first_source);
        // Beyond this, a lookup for each peer costs more than a probe for each cohort.
        if sources().count() > 4 * self.cohorts.all.len() {
            return (0..self.cohorts.all.len()).collect();
        }
        sources().filter_map(|id| self.cohorts.number(*id)).chain([own]).collect()
    }

    fn rows_from_nodes(
        &self,
        cohort: &Cohort,
        sources: BTreeSet<CohortNo>,
        mut probe: Probe<'_>,
    ) -> Vec<Row> {
        let siblings = self.cohorts.siblings(cohort, self.meter);
        // Without a condition, no source has the owner of a destination.
        let mut found: BTreeMap<(Option<Owners>, Changes), Vec<CohortNo>> = BTreeMap::new();
        for number in sources.into_iter().take_while(|_| !self.meter.is_exceeded()) {
            let stranger =
                self.cohorts.all.get(number).and_then(|source| source.stranger_to(cohort));
            let samples = [stranger, siblings.get(&number).copied()];
            let mut add =
                |owners, changes| found.entry((owners, changes)).or_default().push(number);
            match samples.map(|sample| sample.map(|id| probe.changes(id))) {
                [Some(other), Some(same)] if other != same => {
                    add(Some(Owners::Other), other);
                    add(Some(Owners::Same), same);
                }
                [_, Some(same)] => add(Some(Owners::Any), same),
                [Some(other), None] => add(None, other),
                // With the node among its own sources, its row can merge with those of its peers.
                [None, None] => add(None, probe.changes(cohort.first)),
            }
        }
        let mut rows = merged_rows(found);
        let own = self.cohorts.number(cohort.first);
        rows.retain(|row| self.cohorts.single(&row.from.cohorts) != own);
        rows
    }

    fn rows_from_subnets(
        &self,
        id: NodeId,
        inbound: &[Inbound; 2],
        routes: &[Routes; 2],
    ) -> Vec<Row> {
        self.network_rows(SIDES.map(|side| {
            let replies = routes[side].subnets.values().flatten().copied();
            inbound[side].subnet_sources(replies, self.sides[side].addresses(id), self.meter)
        }))
    }

    /// Compares what a router forwards between the subnets that have a router in both states.
    fn rows_between_subnets(
        &self,
        id: NodeId,
        inbound: &[Inbound; 2],
        routes: &[Routes; 2],
    ) -> Vec<Row> {
        let of_peers = routes
            .each_ref()
            .map(|all| BTreeSet::from_iter(all.subnets.values().flatten().copied()));
        let own = self.sides.each_ref().map(|side| {
            BTreeSet::from_iter(
                side.input.state.node(id).into_iter().flat_map(|node| node.active_routes()),
            )
        });
        let mut local = &own[0] & &own[1];
        local.retain(|route| route.prefix_len() > 0);
        let is_routed = |route: &IpNet| {
            route.prefix_len() > 0
                && self.sides.iter().all(|side| side.input.state.primary_router(*route).is_some())
        };
        let mut rows = Vec::new();
        for (direction, side) in [(Direction::Gained, 1), (Direction::Lost, 0)] {
            let remote =
                BTreeSet::from_iter(of_peers[side].difference(&local).copied().filter(is_routed));
            let engine = &self.sides[side].input.engine;
            for (ends, services) in inbound[side].forwarded_beyond(
                &inbound[1 - side],
                &remote,
                &local,
                engine,
                self.meter,
            ) {
                let [from, to] = ends.map(|networks| Group { networks, ..Group::default() });
                rows.push(Row { direction, from, to, services, owners: Owners::Any });
            }
        }
        rows
    }

    /// Compares what a cohort reaches through all its peers together, so that another router for the
    /// same addresses is no change of access.
    fn rows_to_networks(&self, cohort: &Cohort, routes: &[Routes; 2]) -> Vec<Row> {
        let used = |side: usize| {
            let all = routes[side].subnets.iter().chain(&routes[side].services);
            all.filter_map(move |(id, prefixes)| Some((self.carriers.get(id)?, prefixes)))
        };
        let has_same_filters = used(0).all(|(carrier, _)| carrier.has_same_filter);
        if cohort.is_steady && has_same_filters && routes[0] == routes[1] {
            return Vec::new();
        }
        let mut rows = self.network_rows(SIDES.map(|side| {
            let mut reached = Networks::default();
            for (carrier, prefixes) in used(side) {
                let inbound = &carrier.inbound[side];
                let matches = inbound.matches(self.sides[side].addresses(cohort.first), self.meter);
                inbound.behind(&matches, prefixes, &mut reached, self.meter);
            }
            reached
        }));
        rows.iter_mut().for_each(|row| std::mem::swap(&mut row.from, &mut row.to));
        rows
    }

    /// Returns the difference as rows that have the networks as their sources.
    fn network_rows(&self, both: [Networks; 2]) -> Vec<Row> {
        let mut rows = Vec::new();
        for (direction, side) in [(Direction::Gained, 1), (Direction::Lost, 0)] {
            let engine = &self.sides[side].input.engine;
            for (networks, services) in both[side].without(&both[1 - side], engine, self.meter) {
                let from = Group { networks, ..Group::default() };
                rows.push(Row {
                    direction,
                    from,
                    to: Group::default(),
                    services,
                    owners: Owners::Any,
                });
            }
        }
        rows
    }
}

/// Returns one row for all sources with the same change. Those without a condition come last, and join
/// the row for other owners if there is one.
fn merged_rows(found: BTreeMap<(Option<Owners>, Changes), Vec<CohortNo>>) -> Vec<Row> {
    let mut merged: BTreeMap<(Direction, Services, Owners), Vec<CohortNo>> = BTreeMap::new();
    for ((condition, changes), numbers) in found.into_iter().rev() {
        for (direction, services) in changes.iter() {
            let key = |owners| (*direction, services.clone(), owners);
            let fallback =
                if merged.contains_key(&key(Owners::Other)) { Owners::Other } else { Owners::Any };
            merged.entry(key(condition.unwrap_or(fallback))).or_default().extend(&numbers);
        }
    }
    let rows = merged.into_iter().map(|((direction, services, owners), mut cohorts)| {
        cohorts.sort_unstable();
        let from = Group { cohorts, ..Group::default() };
        Row { direction, from, to: Group::default(), services, owners }
    });
    rows.collect()
}

/// Test of single sources against the netmaps of one destination.
struct Probe<'a> {
    sides: &'a [Side; 2],
    id: NodeId,
    peers: [Vec<NodeId>; 2],
    inbound: &'a [Inbound; 2],
    meter: &'a Meter,
    known: BTreeMap<[Matches; 2], Changes>,
}

impl Probe<'_> {
    fn changes(&mut self, source: NodeId) -> Changes {
        let (sides, inbound, id, meter) = (self.sides, self.inbound, self.id, self.meter);
        let matches = SIDES.map(|side| {
            match source == id || self.peers[side].binary_search(&source).is_ok() {
                true => inbound[side].matches(sides[side].addresses(source), meter),
                false => Matches::default(),
            }
        });
        let changes = self.known.entry(matches).or_insert_with_key(|matches| {
            let [old, new] = SIDES
                .map(|side| Allowed::of(&sides[side], id, &inbound[side], &matches[side], meter));
            let all = [
                (Direction::Gained, new.usable.beyond(&old.usable)),
                (Direction::Lost, old.usable.lost_in(&new.usable)),
                (Direction::DormantGained, new.dormant(new.logins.beyond(&old.logins))),
                (Direction::DormantLost, old.dormant(old.logins.lost_in(&new.logins))),
            ];
            all.into_iter().filter_map(|(direction, left)| Some((direction, left?))).collect()
        });
        meter.add(
            PROBE_STEPS + changes.iter().map(|(_, services)| services.ranges()).sum::<usize>(),
        );
        Rc::clone(changes)
    }
}

/// What one source may do at one destination.
#[derive(Default)]
struct Allowed {
    usable: Services,
    /// SSH users, whether or not they are usable.
    logins: Services,
}

impl Allowed {
    fn of(side: &Side, id: NodeId, inbound: &Inbound, matches: &Matches, meter: &Meter) -> Self {
        if !side.is_usable(id) {
            return Self::default();
        }
        let mut usable = inbound.on_node(matches, side.addresses(id), meter);
        let logins = inbound.logins(matches, meter);
        if side.input.runs_ssh(id) && usable.allows(TCP, SSH_PORT) {
            usable = Services::union_of([&usable, &logins]);
        }
        Self { usable, logins }
    }

    /// Returns those of `logins` that are not usable.
    fn dormant(&self, logins: Option<Services>) -> Option<Services> {
        logins?.beyond(&self.usable)
    }
}
