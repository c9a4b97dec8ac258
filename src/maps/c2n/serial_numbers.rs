//! Task of the leader that asks nodes for their serial numbers, once for each map stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use hydrascale_cluster::Cluster;
use hydrascale_proto::state::v1::ReportSerialNumbers;
use hydrascale_state::inventories::{SERIAL_BYTES_MAX, SERIAL_NUMBERS_MAX};
use hydrascale_state::{MapStreamNo, Node, State};
use hydrascale_types::NodeId;
use serde_json::Value;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep};

use super::answer::split_answer;
use super::exchange::C2n;

const REQUEST: &str = "GET /posture/identity";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two searches for nodes that are due.
const SCAN_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause before a node without numbers is asked again: a client does not tell when its
/// user allows the request. The pause starts at [`SCAN_PAUSE`], and doubles.
const RETRY_MAX: Duration = Duration::from_mins(5);
/// Maximum number of open requests.
const REQUESTS_MAX: usize = 64;

/// Task that stores the serial numbers of nodes while the setting is on.
pub struct SerialCollector {
    /// Cluster that stores the numbers.
    pub cluster: Cluster,
    /// Transport of the requests.
    pub c2n: Arc<C2n>,
}

/// Last request to a node.
struct Asked {
    stream: MapStreamNo,
    /// Time of the next request and the pause before it, unless the node has sent numbers.
    retry: Option<(Instant, Duration)>,
}

impl SerialCollector {
    /// Collects the numbers while this replica leads.
    pub async fn run(self) {
        self.cluster.while_leading("serial_numbers", || self.collect()).await;
    }

    async fn collect(&self) {
        let mut asked = BTreeMap::new();
        loop {
            let mut changes = self.cluster.subscribe();
            while !is_on(&self.cluster.state()) {
                if matches!(changes.recv().await, Err(RecvError::Closed)) {
                    return;
                }
            }
            drop(changes);
            self.ask_due_nodes(&mut asked).await;
            sleep(SCAN_PAUSE).await;
        }
    }

    async fn ask_due_nodes(&self, asked: &mut BTreeMap<NodeId, Asked>) {
        let state = self.cluster.state();
        let now = Instant::now();
        let open_stream = |id| state.map_stream(id).filter(|stream| state.is_stream_open(stream));
        asked.retain(|id, last| open_stream(*id).is_some_and(|stream| stream.no == last.stream));
        let is_due = |node: &&Arc<Node>| {
            node.is_authorized()
                && asked
                    .get(&node.id)
                    .is_none_or(|last| last.retry.is_some_and(|(at, _)| at <= now))
        };
        let due = Vec::from_iter(
            state
                .nodes()
                .filter(is_due)
                .filter_map(|node| Some((Arc::clone(node), open_stream(node.id)?.no))),
        );
        let mut answers = stream::iter(due)
            .map(|(node, stream)| async move { (node.id, stream, self.ask(&node).await) })
            .buffer_unordered(REQUESTS_MAX)
            .boxed();
        while let Some((id, stream, has_numbers)) = answers.next().await {
            let earlier = asked.get(&id).and_then(|last| last.retry);
            let pause = earlier.map_or(SCAN_PAUSE, |(_, pause)| RETRY_MAX.min(pause * 2));
            asked.insert(
                id,
                Asked { stream, retry: (!has_numbers).then(|| (Instant::now() + pause, pause)) },
            );
        }
    }

    /// Returns true if the node has serial numbers, and they are stored.
    async fn ask(&self, node: &Node) -> bool {
        let answer = self.c2n.ask(node, REQUEST, ANSWER_TIMEOUT).await;
        let Some(report) = answer.ok().and_then(|answer| parse_report(node.id, &answer)) else {
            tracing::debug!(node.id = node.id.0, "no serial numbers from a node");
            return false;
        };
        let has_numbers = !report.numbers.is_empty();
        let is_stored = node.serial_numbers.as_ref().is_some_and(|stored| {
            (&stored.numbers, stored.is_disabled) == (&report.numbers, report.is_disabled)
        });
        (is_stored || self.cluster.propose(report.into()).await.is_ok()) && has_numbers
    }
}

fn is_on(state: &State) -> bool {
    state.settings().is_some_and(|settings| settings.collects_serial_numbers)
}

/// Reads a `tailcfg.C2NPostureIdentityResponse`, without the numbers that cannot be stored.
fn parse_report(node: NodeId, answer: &[u8]) -> Option<ReportSerialNumbers> {
    let (_, body) = split_answer(answer).filter(|(status, _)| *status == 200)?;
    let identity: Value = serde_json::from_slice(body).ok()?;
    let mut numbers = Vec::new();
    for number in identity["SerialNumbers"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::trim)
    {
        let is_valid = (1..=SERIAL_BYTES_MAX).contains(&number.len())
            && number.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if is_valid
            && numbers.len() < SERIAL_NUMBERS_MAX
            && !numbers.iter().any(|known| known == number)
        {
            numbers.push(number.to_owned());
        }
    }
    Some(ReportSerialNumbers {
        node_id: node.0,
        numbers,
        is_disabled: identity["PostureDisabled"] == true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_keeps_each_storable_number_once() {
        let long = "9".repeat(200);
        let body = format!(
            r#"{{"SerialNumbers": [" C02X ", "C02X", "", 7, "a\u0007b", "{long}", "B 1"]}}"#
        );
        let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        assert_eq!(parse_report(NodeId(1), answer.as_bytes()).unwrap().numbers, ["C02X", "B 1"]);
        assert!(parse_report(NodeId(1), b"HTTP/1.1 400 Bad Request\r\n\r\n{}").is_none());
    }
}
