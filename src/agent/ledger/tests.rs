use std::collections::VecDeque;

use hydrascale_types::uploads::{FLOWS_MAX, Flow};
use proptest::prelude::*;

use super::Sighting::{Created, Destroyed, Listed};
use super::*;

const OWN: [u8; 4] = [100, 64, 0, 1];
const PEER: [u8; 4] = [100, 64, 0, 2];
const IN_SUBNET: [u8; 4] = [10, 1, 0, 5];
const INTERNET: [u8; 4] = [203, 0, 113, 5];

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_unix_ms(1000 * seconds)
}

fn view() -> View {
    View {
        has_tun: true,
        addresses: vec![OWN.into()],
        routes: ["10.1.0.0/16".parse().unwrap()].into(),
        is_exit_node: true,
        ..View::default()
    }
}

fn ledger() -> Ledger {
    Ledger::new(view(), Counted::default(), at(0))
}

fn entry(id: u32, source: [u8; 4], destination: [u8; 4]) -> Entry {
    let (source, destination) = (source.into(), destination.into());
    Entry { id, source, source_port: 40_000, destination, protocol: 6, port: 443, bytes: None }
}

fn with_bytes(entry: Entry, sent: u64, received: u64) -> Entry {
    Entry { bytes: Some(Bytes(sent, received)), ..entry }
}

/// Closes the period, and returns the destination, connections and bytes of each flow.
fn close(ledger: &mut Ledger) -> Vec<(Option<IpAddr>, u64, Bytes)> {
    let flows = ledger.close(at(60)).into_iter().flat_map(|report| report.flows);
    flows
        .map(|flow| (flow.destination, flow.connections, Bytes(flow.sent, flow.received)))
        .collect()
}

#[test]
fn only_connections_from_peers_are_reported() {
    let mut ledger = ledger();
    ledger.set_view(View { is_exit_node: false, ..view() });
    for (id, (source, destination)) in (0..).zip([
        (PEER, OWN),
        (PEER, IN_SUBNET),
        (PEER, INTERNET),
        (OWN, PEER),
        (OWN, OWN),
        (IN_SUBNET, OWN),
        ([100; 4], OWN),
    ]) {
        ledger.observe(Created, &entry(id, source, destination), None, at(1));
    }
    let expected = [IN_SUBNET, OWN].map(|address| (Some(address.into()), 1, Bytes(0, 0)));
    assert_eq!(close(&mut ledger), expected);
}

#[test]
fn internet_destinations_are_named_only_while_the_setting_is_on() {
    let mut ledger = ledger();
    let connect = |ledger: &mut Ledger, id: u8| {
        let entry = entry(id.into(), PEER, [203, 0, 113, id]);
        ledger.observe(Destroyed, &with_bytes(entry, 10, 20), Some(2), at(1));
    };
    connect(&mut ledger, 1);
    connect(&mut ledger, 2);
    let flows = ledger.close(at(2)).remove(0).flows;
    assert!(matches!(flows[..], [Flow { destination: None, protocol: 0, port: 0, sent: 20, .. }]));

    ledger.set_names_internet(true);
    connect(&mut ledger, 5);
    assert_eq!(close(&mut ledger), [(Some(INTERNET.into()), 1, Bytes(10, 20))]);

    connect(&mut ledger, 6);
    ledger.set_names_internet(false);
    connect(&mut ledger, 7);
    assert_eq!(close(&mut ledger), [(None, 2, Bytes(20, 40))]);
}

#[test]
fn a_report_claims_only_what_was_visible_all_the_time() {
    let mut ledger = ledger();
    let routes = ["10.2.0.0/16".parse().unwrap()].into();
    ledger.set_view(View { hidden_ports: [22].into(), routes, ..view() });
    ledger.set_view(view());
    ledger.lose();
    let changed = ledger.close(at(60)).remove(0);
    assert!(changed.has_losses && changed.hidden_ports == [22] && changed.routes.is_empty());
    let next = ledger.close(at(120)).remove(0);
    assert!(!next.has_losses && next.hidden_ports.is_empty() && next.routes.len() == 1);
}

#[test]
fn a_scan_fills_several_reports_without_a_gap() {
    let mut ledger = ledger();
    for port in 0..25_000 {
        ledger.observe(Created, &Entry { port, ..entry(port.into(), PEER, OWN) }, None, at(1));
    }
    assert!(ledger.has_ready_reports());
    let reports = ledger.close(at(1));
    let sizes: Vec<_> = reports.iter().map(|report| report.flows.len()).collect();
    assert_eq!(sizes, [FLOWS_MAX, FLOWS_MAX, 5000]);
    check_periods(&reports);
}

#[test]
fn a_step_of_the_clock_leaves_a_gap() {
    let mut ledger = ledger();
    ledger.skip(at(5), at(9000));
    let periods: Vec<_> =
        ledger.close(at(9060)).iter().map(|report| (report.from, report.until)).collect();
    assert_eq!(periods, [(at(0), at(5)), (at(9000), at(9060))]);
}

#[test]
fn an_adopted_connection_adds_only_its_later_bytes() {
    let mut ledger = ledger();
    let old = entry(1, PEER, OWN);
    ledger.adopt(&with_bytes(old, 100, 100), Some(2));
    ledger.observe(Listed, &with_bytes(old, 100, 100), None, at(1));
    assert_eq!(close(&mut ledger), []);
    ledger.observe(Destroyed, &with_bytes(old, 101, 102), None, at(61));
    assert_eq!(close(&mut ledger), [(Some(OWN.into()), 0, Bytes(1, 2))]);
}

#[test]
fn a_connection_without_counters_is_active_until_it_is_gone() {
    let mut ledger = ledger();
    for connections in [1, 0] {
        ledger.observe(Listed, &entry(1, PEER, OWN), None, at(1));
        ledger.end_dump();
        assert_eq!(close(&mut ledger), [(Some(OWN.into()), connections, Bytes(0, 0))]);
    }
    (0..ABSENCES_MAX).for_each(|_| ledger.end_dump());
    assert_eq!((close(&mut ledger), ledger.connection_count()), (vec![], 0));
}

#[test]
fn peers_are_reported_by_the_growth_of_their_counters() {
    let mut ledger = Ledger::new(View { has_tun: false, ..view() }, Counted::default(), at(0));
    for (total, added) in [(500, None), (500, None), (700, Some(200)), (30, Some(30))] {
        let peer = Peer { node: 2, address: PEER.into(), bytes: Bytes(total, 2 * total) };
        ledger.observe_peers(&[peer], at(1));
        let expected = added.map(|added| (None, 0, Bytes(added, 2 * added)));
        assert_eq!(close(&mut ledger), Vec::from_iter(expected));
    }
    let report = ledger.close(at(70)).remove(0);
    assert!(report.is_per_peer && report.routes.is_empty());
}

fn check_periods(reports: &[Report]) {
    assert!(reports.array_windows().all(|[one, next]| one.until == next.from));
    for report in reports {
        let is_inside =
            |flow: &Flow| [report.from, flow.first, flow.last, report.until].is_sorted();
        assert!(report.from < report.until && report.flows.iter().all(is_inside));
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Opens a connection to this port.
    Open(u16),
    Transfer(prop::sample::Index, u16, u16),
    End(prop::sample::Index),
    /// The address of the peer passes to another node, between two batches.
    NewOwner,
    Drain,
    /// The agent drains its queue before a report; the connections of this many steps race with
    /// the dump.
    Report(usize),
    /// The agent closes a report and stops. One connection starts before it is back.
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..3_u16).prop_map(Step::Open),
        4 => any::<(prop::sample::Index, u16, u16)>()
            .prop_map(|(which, sent, received)| Step::Transfer(which, sent, received)),
        3 => any::<prop::sample::Index>().prop_map(Step::End),
        1 => Just(Step::NewOwner),
        1 => Just(Step::Drain),
        2 => (0..4_usize).prop_map(Step::Report),
        1 => Just(Step::Restart),
    ]
}

/// Connections and bytes by source node and port.
type Totals = BTreeMap<(Option<u64>, u16), [u64; 3]>;

/// A kernel, an agent that calls the ledger in the order of the collector, and the true totals.
struct Host {
    table: Vec<(Entry, u64)>,
    queue: VecDeque<(Sighting, Entry)>,
    next_id: u32,
    owner: u64,
    seconds: i64,
    ledger: Ledger,
    reports: Vec<Report>,
    truth: Totals,
}

impl Host {
    fn traffic(&mut self, step: Step) {
        match step {
            Step::Open(port) => {
                self.next_id += 1;
                let entry = Entry { port, ..entry(self.next_id, PEER, OWN) };
                self.queue.push_back((Created, entry));
                self.table.push((with_bytes(entry, 0, 0), self.owner));
                self.truth.entry((Some(self.owner), port)).or_default()[0] += 1;
            }
            Step::Transfer(which, sent, received) if !self.table.is_empty() => {
                let (entry, owner) = which.get_mut(&mut self.table);
                let bytes = entry.bytes.as_mut().unwrap();
                *bytes = Bytes(bytes.0 + u64::from(sent), bytes.1 + u64::from(received));
                let totals = self.truth.get_mut(&(Some(*owner), entry.port)).unwrap();
                totals[1] += u64::from(sent);
                totals[2] += u64::from(received);
            }
            Step::End(which) if !self.table.is_empty() => {
                let (entry, _) = self.table.remove(which.index(self.table.len()));
                self.queue.push_back((Destroyed, entry));
            }
            Step::Transfer(..) | Step::End(_) => {}
            Step::NewOwner | Step::Drain | Step::Report(_) | Step::Restart => {}
        }
    }

    fn drain(&mut self) {
        self.seconds += 1;
        for (sighting, entry) in self.queue.drain(..) {
            self.ledger.observe(sighting, &entry, Some(self.owner), at(self.seconds));
        }
    }

    fn dump(&mut self) {
        for (entry, _) in &self.table {
            self.ledger.observe(Listed, entry, Some(self.owner), at(self.seconds));
        }
        self.ledger.end_dump();
    }

    fn report(&mut self, racing: impl Iterator<Item = Step>) {
        self.drain();
        racing.for_each(|step| self.traffic(step));
        self.dump();
        self.reports.extend(self.ledger.close(at(self.seconds)));
    }

    fn restart(&mut self) {
        self.report([].into_iter());
        let saved = serde_json::to_vec(self.ledger.counted()).unwrap();
        let counted = serde_json::from_slice(&saved).unwrap();
        self.ledger = Ledger::new(view(), counted, self.ledger.from());
        self.traffic(Step::Open(0));
        self.queue.clear();
        self.dump();
    }
}

proptest! {
    #[test]
    fn each_connection_and_byte_counts_once_for_its_owner(
        steps in prop::collection::vec(step(), 0..120),
    ) {
        let mut host = Host {
            table: Vec::new(),
            queue: VecDeque::new(),
            next_id: 0,
            owner: 1,
            seconds: 0,
            ledger: ledger(),
            reports: Vec::new(),
            truth: Totals::new(),
        };
        let mut steps = steps.into_iter();
        while let Some(step) = steps.next() {
            match step {
                Step::Open(_) | Step::Transfer(..) | Step::End(_) => host.traffic(step),
                Step::NewOwner => {
                    host.drain();
                    host.owner += 1;
                }
                Step::Drain => host.drain(),
                Step::Report(racing) => host.report(steps.by_ref().take(racing)),
                Step::Restart => host.restart(),
            }
        }
        host.report(steps);
        check_periods(&host.reports);
        let mut reported = Totals::new();
        for flow in host.reports.iter().flat_map(|report| &report.flows) {
            let totals = reported.entry((flow.source_node, flow.port)).or_default();
            *totals = [totals[0] + flow.connections, totals[1] + flow.sent, totals[2] + flow.received];
        }
        prop_assert_eq!(reported, host.truth);
        prop_assert_eq!(host.ledger.connection_count(), host.table.len());
    }
}
