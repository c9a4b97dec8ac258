//! Records that wait for a log stream. The intake writes a copy for each stream, and the stream
//! deletes it once it has arrived, so neither depends on a clock or on the compaction.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hydrascale_backups::ARCHIVE_SUFFIX;
use hydrascale_peer_proto::archive::v1::{Block, Entries, Flow, Party, Report, Target};
use hydrascale_proto::state::v1::{LogStreamRow, StreamRecords};
use hydrascale_state::State;
use hydrascale_types::Timestamp;
use serde_json::{Value, json};

use crate::key::{Key, QUEUES};
use crate::query::render_recording;
use crate::segment::{address, decode_block, party};
use crate::tailnet::{Objects, age_max};
use crate::{Error, TailnetArchive};

/// Limits of a queue, beyond which its oldest objects give way to a notice of the gap.
const OBJECTS_MAX: usize = 20_000;
const AGE_MAX: Duration = Duration::from_hours(7 * 24);
/// Divisor of the tailnet's quota for the size of a queue.
const QUOTA_SHARE: u64 = 16;
/// Middle of the name of an empty object that stands for dropped ones: `FROM-gap-UNTIL`.
const GAP: &str = "-gap-";

/// The queue of one stream.
pub struct Queue<'a> {
    archive: &'a TailnetArchive,
    dir: String,
}

/// Object in a queue.
#[derive(Clone, Debug)]
pub struct Queued {
    key: String,
    size: u64,
    /// Time at which it was written.
    pub time: Timestamp,
}

/// Record or notice for a stream.
#[derive(Clone, Debug)]
pub struct QueuedRecord {
    /// `connection`, `session` or `gap`.
    pub kind: &'static str,
    /// Text that only repetitions of this record have.
    pub id: String,
    /// Time of the event.
    pub time: Timestamp,
    /// JSON object.
    pub json: Value,
}

fn queue_name(stream: &LogStreamRow) -> String {
    format!("{}-{}", stream.name, stream.created_at_ms)
}

/// Returns true if the stream of an object still exists.
pub(crate) fn is_of_stream(state: &State, key: Key<'_>) -> bool {
    state.log_streams().any(|stream| key.rest.split('/').next() == Some(&queue_name(stream)))
}

impl TailnetArchive {
    /// Returns the queue of a stream.
    pub fn queue(&self, stream: &LogStreamRow) -> Queue<'_> {
        Queue { archive: self, dir: format!("{}/{}", self.dir(QUEUES), queue_name(stream)) }
    }

    /// Copies blocks to the queue of each stream that carries such records.
    pub(crate) async fn enqueue(
        &self,
        records: StreamRecords,
        blocks: &[Block],
    ) -> Result<(), Error> {
        for stream in self.state.log_streams().filter(|stream| stream.records() == records) {
            self.put_blocks(&self.queue(stream).dir, blocks.to_vec()).await?;
        }
        Ok(())
    }

    pub(crate) async fn trim_queues(&self) -> Result<(), Error> {
        for stream in
            self.state.log_streams().filter(|stream| stream.records() != StreamRecords::Audit)
        {
            self.queue(stream).trim().await?;
        }
        Ok(())
    }
}

impl Queue<'_> {
    /// Returns the objects, the oldest first.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub async fn list(&self) -> Result<Vec<Queued>, Error> {
        let objects = self.archive.list(&self.dir).await?.into_iter();
        let queued = objects
            .filter_map(|(key, size)| Some(Queued { time: Key::of(&key).written()?, key, size }));
        Ok(queued.collect())
    }

    /// Returns the records of an object.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub async fn read(&self, queued: &Queued) -> Result<Vec<QueuedRecord>, Error> {
        if let Some(until) = gap_end(queued) {
            return Ok(vec![gap(None, queued.time, until)]);
        }
        let read = self.archive.read(Objects::from([(queued.key.clone(), queued.size)])).await?;
        if read.objects.is_empty() && !read.has_missed {
            return Ok(vec![gap(None, queued.time, queued.time)]);
        }
        let records = read.blocks.iter().map(|block| Ok(records(&decode_block(block)?)));
        Ok(records.collect::<io::Result<Vec<_>>>()?.concat())
    }

    /// Deletes objects whose records have arrived.
    ///
    /// # Errors
    /// The archive cannot be written.
    pub async fn remove(&self, sent: &[Queued]) -> Result<(), Error> {
        self.archive
            .delete(sent.iter().map(|queued| (queued.key.clone(), queued.size)).collect())
            .await
    }

    async fn trim(&self) -> Result<(), Error> {
        let all = self.list().await?;
        let oldest = self.archive.now.saturating_sub(AGE_MAX.min(age_max(&self.archive.state)));
        let mut room = self.archive.quota() / QUOTA_SHARE;
        let fits = |queued: &&Queued| {
            room = room.saturating_sub(queued.size + crate::store::OBJECT_OVERHEAD);
            room > 0 && queued.time >= oldest
        };
        let kept = all.iter().rev().take(OBJECTS_MAX).take_while(fits).count();
        let dropped = &all[..all.len() - kept];
        let (Some(first), Some(last)) =
            (dropped.first(), dropped.iter().rfind(|queued| gap_end(queued).is_none()))
        else {
            return Ok(());
        };
        let [from, until] = [first.time, last.time].map(Timestamp::unix_ms);
        let notice = format!("{}/{from:013}{GAP}{until}{ARCHIVE_SUFFIX}", self.dir);
        self.archive.put(&notice, &[]).await?;
        self.remove(&Vec::from_iter(dropped.iter().filter(|queued| queued.key != notice).cloned()))
            .await
    }
}

fn gap_end(queued: &Queued) -> Option<Timestamp> {
    let end = queued.key.rsplit('/').next()?.split_once(GAP)?.1.strip_suffix(ARCHIVE_SUFFIX)?;
    end.parse().ok().map(Timestamp::from_unix_ms)
}

/// Returns the notice that records of one node, or of all, may be missing.
fn gap(node: Option<u64>, start: Timestamp, end: Timestamp) -> QueuedRecord {
    let id = format!("gap-{}-{}-{}", node.unwrap_or(0), start.unix_ms(), end.unix_ms());
    let node_id = node.map(|id| id.to_string());
    let json = json!({"notice": "gap", "id": id, "nodeId": node_id, "start": start, "end": end, "time": end});
    QueuedRecord { kind: "gap", id, time: end, json }
}

fn records(entries: &Entries) -> Vec<QueuedRecord> {
    let mut all = Vec::new();
    for report in &entries.reports {
        let [start, end] = [report.from_ms, report.until_ms].map(Timestamp::from_unix_ms);
        let node = party(entries, report.reporter).node_id;
        all.extend(report.view.is_none().then(|| gap(Some(node), start, end)));
        all.extend(
            report
                .flows
                .iter()
                .enumerate()
                .map(|(number, flow)| connection(entries, report, number, flow)),
        );
    }
    all.extend(entries.recordings.iter().map(|stored| {
        // A stream is no place for what only the scope `recordings` may read.
        let recording = render_recording(stored, false);
        QueuedRecord {
            kind: "session",
            id: recording.id.clone(),
            time: recording.ended,
            json: json!(recording),
        }
    }));
    all
}

/// The names of the fields are those of Tailscale's flow logs, where they have the same meaning.
fn connection(entries: &Entries, report: &Report, number: usize, flow: &Flow) -> QueuedRecord {
    let reporter = party(entries, report.reporter);
    let id = format!("{}-{:016x}-{number}", reporter.node_id, report.id);
    let [start, end] = [flow.first_ms, flow.last_ms]
        .map(|ms| Timestamp::from_unix_ms(report.until_ms - i64::from(ms)));
    let node = |party: &Party| {
        (party.node_id != 0).then(|| json!({"nodeId": party.node_id.to_string(), "name": party.node, "user": party.user, "tags": party.tags}))
    };
    let endpoint = |bytes: &[u8], port: u32| {
        address(bytes).map(|ip| SocketAddr::new(ip, port.try_into().unwrap_or(0)))
    };
    let json = json!({
        "id": id,
        "nodeId": reporter.node_id.to_string(),
        "logged": Timestamp::from_unix_ms(report.until_ms),
        "start": start,
        "end": end,
        "traffic": match flow.target() {
            Target::Node => "virtual",
            Target::Subnet => "subnet",
            Target::Internet => "exit",
            Target::Peer => "peer",
        },
        "proto": flow.protocol,
        "src": endpoint(&flow.source_address, 0),
        "dst": endpoint(&flow.destination, flow.port),
        "connections": flow.connections,
        "txBytes": flow.sent,
        "rxBytes": flow.received,
        "srcNode": node(party(entries, flow.source)),
        "dstNode": node(reporter),
    });
    QueuedRecord { kind: "connection", id, time: end, json }
}
