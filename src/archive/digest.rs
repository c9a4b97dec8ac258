//! The digest of a node's reports: the periods that they cover, and the last use of each destination.
//! Both are unions, so the order and repetitions of reports do not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use hydrascale_peer_proto::archive::v1::{Coverage, Entries, Target, Usage, Use};
use hydrascale_types::Timestamp;

use crate::segment::party;

/// Age of the last report at which an agent counts as stopped.
pub(crate) const SILENCE_MAX: Duration = Duration::from_mins(5);
/// Maximum number of uses of one node. Beyond it the oldest are forgotten, which makes their time
/// unknown.
const USES_MAX: usize = 20_000;
/// Maximum number of periods of one node; the oldest are dropped.
const PERIODS_MAX: usize = 100;

/// Person, tagged node, target, destination, protocol and port.
type UseKey = (u64, u64, i32, Bytes, u32, u32);

#[derive(Default)]
pub(crate) struct Digest {
    names: BTreeSet<String>,
    last_report_ms: i64,
    coverage: Vec<Coverage>,
    uses: BTreeMap<UseKey, i64>,
    forgotten_ms: i64,
}

impl Digest {
    /// Adds reports, and an earlier digest.
    pub(crate) fn add(&mut self, entries: &Entries) {
        if let Some(usage) = &entries.usage {
            self.names.extend(usage.names.iter().cloned());
            self.last_report_ms = self.last_report_ms.max(usage.last_report_ms);
            self.coverage.extend_from_slice(&usage.coverage);
            self.forgotten_ms = self.forgotten_ms.max(usage.forgotten_ms);
            usage.uses.iter().cloned().for_each(|seen| self.note_use(seen));
        }
        for report in &entries.reports {
            let (from_ms, until_ms) = (report.from_ms, report.until_ms);
            let own = party(entries, report.reporter);
            self.names.extend(own.tags.iter().chain([&own.node]).cloned());
            self.last_report_ms = self.last_report_ms.max(until_ms);
            if report.view.is_some() {
                self.coverage.push(Coverage { from_ms, until_ms, view: report.view.clone() });
            }
            for flow in report.flows.iter().filter(|flow| flow.target() != Target::Peer) {
                let source = party(entries, flow.source);
                self.note_use(Use {
                    user_id: source.user_id,
                    node_id: if source.user_id == 0 { source.node_id } else { 0 },
                    target: flow.target,
                    destination: if flow.target() == Target::Node {
                        Bytes::new()
                    } else {
                        flow.destination.clone()
                    },
                    protocol: flow.protocol,
                    port: flow.port,
                    last_ms: until_ms - i64::from(flow.last_ms),
                });
            }
        }
    }

    fn note_use(&mut self, seen: Use) {
        let key =
            (seen.user_id, seen.node_id, seen.target, seen.destination, seen.protocol, seen.port);
        let last = self.uses.entry(key).or_default();
        *last = seen.last_ms.max(*last);
    }

    /// Returns what is left after the retention; `None` if the node has not reported since.
    pub(crate) fn finish(self, cutoff: Option<Timestamp>) -> Option<Usage> {
        let cutoff_ms = cutoff.map_or(0, Timestamp::unix_ms);
        let recent = self.uses.into_iter().filter(|(_, last_ms)| *last_ms >= cutoff_ms);
        let mut uses = Vec::from_iter(recent.map(|(key, last_ms)| {
            let (user_id, node_id, target, destination, protocol, port) = key;
            Use { user_id, node_id, target, destination, protocol, port, last_ms }
        }));
        let mut forgotten_ms = self.forgotten_ms;
        if uses.len() > USES_MAX {
            uses.sort_by_key(|seen| std::cmp::Reverse(seen.last_ms));
            forgotten_ms = forgotten_ms.max(uses[USES_MAX].last_ms);
            uses.truncate(USES_MAX);
        }
        (self.last_report_ms >= cutoff_ms).then(|| Usage {
            names: self.names.into_iter().collect(),
            last_report_ms: self.last_report_ms,
            coverage: union(self.coverage, cutoff_ms),
            uses,
            forgotten_ms,
        })
    }
}

/// Joins the periods that touch and have the same view. The result is sorted by their starts.
fn union(mut periods: Vec<Coverage>, cutoff_ms: i64) -> Vec<Coverage> {
    periods.retain(|period| period.until_ms >= cutoff_ms);
    periods.sort_by_key(|period| (period.from_ms, period.until_ms));
    let mut joined: Vec<Coverage> = Vec::new();
    for period in periods {
        match joined
            .last_mut()
            .filter(|last| period.from_ms <= last.until_ms && period.view == last.view)
        {
            Some(last) => last.until_ms = last.until_ms.max(period.until_ms),
            None => joined.push(Coverage { from_ms: period.from_ms.max(cutoff_ms), ..period }),
        }
    }
    joined.split_off(joined.len().saturating_sub(PERIODS_MAX))
}

/// Returns the periods that reach the present without a gap, the newest first.
pub(crate) fn unbroken(usage: &Usage, now: Timestamp) -> impl Iterator<Item = &Coverage> {
    let mut needed_ms = usage.last_report_ms.max(now.saturating_sub(SILENCE_MAX).unix_ms());
    usage.coverage.iter().rev().take_while(move |period| {
        let continues = period.until_ms >= needed_ms;
        needed_ms = period.from_ms;
        continues
    })
}

/// Returns the parts of a period that no report without losses has covered.
pub(crate) fn gaps(usage: &Usage, [since, until]: [Timestamp; 2]) -> Vec<[Timestamp; 2]> {
    let mut covered = since;
    let mut found = Vec::new();
    for period in &usage.coverage {
        let [from, end] = [period.from_ms, period.until_ms].map(Timestamp::from_unix_ms);
        found.extend((covered < from.min(until)).then_some([covered, from.min(until)]));
        covered = covered.max(end);
    }
    let last_report = Timestamp::from_unix_ms(usage.last_report_ms);
    let is_open = covered < last_report.min(until) || until.saturating_since(covered) > SILENCE_MAX;
    found.extend(is_open.then_some([covered, until]));
    found
}
