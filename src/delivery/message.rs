//! Records, and notices about missing ones, in the form that every receiver gets.

use hydrascale_api_types::audit::{AuditRecord, AuditResult};
use hydrascale_archive::QueuedRecord;
use hydrascale_state::State;
use hydrascale_types::Timestamp;
use serde_json::json;

/// Maximum size of a batch. Splunk Cloud has the lowest limit: 1 MB, including its own fields.
const BATCH_BYTES_MAX: usize = 700_000;
/// Facility 13, "log audit", in a priority value of syslog.
const FACILITY: u8 = 13 << 3;
const WARNING: u8 = 4;
const NOTICE: u8 = 5;

/// Record or notice.
#[derive(Clone, Debug)]
pub(super) struct Message {
    /// `audit`, `connection`, `session`, or the kind of a notice.
    pub(super) kind: &'static str,
    /// Position of a feed that has sent the message; the time, unless it is of the audit log.
    pub(super) id: u64,
    /// Text that only repetitions of this message have; the hash of a record.
    pub(super) key: String,
    pub(super) time: Timestamp,
    is_warning: bool,
    /// JSON object on one line.
    pub(super) json: String,
}

impl Message {
    fn of_record(id: u64, record: AuditRecord) -> Self {
        Self {
            kind: "audit",
            id,
            time: record.time,
            is_warning: record.result == AuditResult::Refused,
            json: serde_json::to_string(&record).unwrap_or_default(),
            key: record.hash,
        }
    }

    pub(super) fn of_queued(QueuedRecord { kind, id: key, time, json }: QueuedRecord) -> Self {
        let id = time.unix_ms().unsigned_abs();
        Self { kind, id, key, time, is_warning: kind == "gap", json: json.to_string() }
    }

    /// Returns the notice that checks a receiver.
    pub(super) fn test(time: Timestamp) -> Self {
        let json = json!({"notice": "test", "time": time}).to_string();
        let key = format!("test-{}", time.unix_ms());
        Self { kind: "test", id: 0, key, time, is_warning: false, json }
    }

    /// Returns the notice that stands for this message if the receiver rejects it.
    pub(super) fn rejected(&self) -> Self {
        let Self { id, key, time, .. } = self;
        let notice = json!({"notice": "rejected", "id": id.to_string(), "hash": key, "time": time});
        let key = format!("rejected-{key}");
        Self { kind: "rejected", key, is_warning: true, json: notice.to_string(), ..*self }
    }

    /// Returns the notice that the records between `after` and `next` are missing, if any are.
    fn gap(after: u64, next: &AuditRecord) -> Option<Self> {
        let id = next.previous_id();
        let missing = id.checked_sub(after).filter(|count| *count > 0)?;
        let notice = json!({
            "notice": "gap",
            "after": after.to_string(),
            "before": next.id,
            "missing": missing,
            "time": next.time,
        });
        let (key, json) = (format!("gap-{after}-{}", next.hash), notice.to_string());
        Some(Self { kind: "gap", id, key, time: next.time, is_warning: true, json })
    }

    /// Returns the message in the format of RFC 5424.
    pub(super) fn syslog_line(&self, host: &str) -> String {
        let Self { kind, time, json, .. } = self;
        let priority = FACILITY | if self.is_warning { WARNING } else { NOTICE };
        let host = if host.is_empty() { "-" } else { host };
        format!("<{priority}>1 {time} {host} hydrascale - {kind} - {json}")
    }

    /// Returns the line with its length in front, as TCP and TLS need it (RFC 6587, RFC 5425).
    pub(super) fn syslog_frame(&self, host: &str) -> String {
        let line = self.syslog_line(host);
        format!("{} {line}", line.len())
    }
}

/// Returns the next messages after `position`. Missing records up to `start_id` are not a gap.
pub(super) fn read(state: &State, position: u64, start_id: u64, count_max: usize) -> Vec<Message> {
    let mut last = position;
    let all = state.audit_log().after(position).flat_map(|row| {
        let record = AuditRecord::new(row);
        let gap = Message::gap(std::mem::replace(&mut last, row.id).max(start_id), &record);
        gap.into_iter().chain([Message::of_record(row.id, record)])
    });
    batch(all, count_max)
}

/// Returns as many messages as fit into a request.
pub(super) fn batch(all: impl Iterator<Item = Message>, count_max: usize) -> Vec<Message> {
    let mut bytes = 0;
    let fits = |message: &Message| {
        let is_first = bytes == 0;
        bytes += message.json.len();
        is_first || bytes <= BATCH_BYTES_MAX
    };
    all.take(count_max).take_while(fits).collect()
}

/// Returns the last records up to `position`, the newest first.
pub(super) fn before(state: &State, position: u64, count_max: usize) -> Vec<Message> {
    let rows = state.audit_log().before(position.saturating_add(1)).take(count_max);
    rows.map(|row| Message::of_record(row.id, AuditRecord::new(row))).collect()
}
