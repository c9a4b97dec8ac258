//! Log streams: their destinations, which apply cannot read, and their positions.

use std::sync::Arc;

use hydrascale_proto::state::v1::{
    AdvanceLogStream, DeleteLogStream, LogCursorRow, LogStreamRow, PutLogStream, RefusalCode,
    StreamRecords,
};

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Entity, State, names, reason};

/// Maximum number of streams. Each can have an alarm.
const STREAMS_MAX: usize = 8;
/// Maximum size of a destination, most of which can be certificates.
const DESTINATION_BYTES_MAX: usize = 64 << 10;

impl State {
    /// Returns the streams in the order of their names.
    pub fn log_streams(&self) -> impl Iterator<Item = &LogStreamRow> {
        self.log_streams.values().map(Arc::as_ref)
    }

    /// Returns the stream with this name.
    pub fn log_stream(&self, name: &str) -> Option<&LogStreamRow> {
        self.log_streams.get(name).map(Arc::as_ref)
    }

    /// Returns the ID of the last audit record that a stream is known to have delivered.
    pub fn log_cursor(&self, name: &str) -> u64 {
        self.log_cursors.get(name).map_or(0, |cursor| cursor.record_id)
    }

    /// Returns true if a stream may have records to deliver. Only the archive knows its queues.
    pub fn has_log_backlog(&self, name: &str) -> bool {
        self.log_stream(name).is_some_and(|row| row.records() != StreamRecords::Audit)
            || self.log_cursor(name) < self.audit.last_id()
    }
}

/// Returns true for a DNS label in lower case, which is safe in paths, alarms and IDs.
pub fn is_stream_name(name: &str) -> bool {
    names::chosen_label(name).is_ok_and(|label| label == name)
}

impl Txn<'_> {
    pub(crate) fn put_log_stream(&mut self, op: &PutLogStream) -> OpResult {
        if !is_stream_name(&op.name) {
            return Err(invalid(reason::stream_name_invalid(format_args!("{:.64}", op.name))));
        }
        names::check_text(&op.summary)?;
        let old = self.state.log_stream(&op.name);
        if op.encrypted_destination.len() > DESTINATION_BYTES_MAX
            || old.is_none() && self.state.log_streams.len() >= STREAMS_MAX
        {
            return Err(invalid(reason::too_many_streams(STREAMS_MAX, DESTINATION_BYTES_MAX)));
        }
        self.put(LogStreamRow {
            name: op.name.clone(),
            encrypted_destination: op.encrypted_destination.to_vec().into(),
            summary: op.summary.clone(),
            created_at_ms: old.map_or_else(|| self.now().unix_ms(), |old| old.created_at_ms),
            start_id: old.map_or_else(|| self.state.audit.last_id(), |old| old.start_id),
            records: old.map_or_else(|| op.records().into(), |old| old.records),
        });
        self.record_creation(&Entity::Stream(op.name.clone()), None);
        Ok(done(0))
    }

    pub(crate) fn delete_log_stream(&mut self, op: &DeleteLogStream) -> OpResult {
        if self.state.log_stream(&op.name).is_none() {
            let reason = reason::stream_not_found(format_args!("{:.64}", op.name));
            return Err(refuse(RefusalCode::NotFound, reason));
        }
        self.delete::<LogCursorRow>(op.name.clone());
        self.delete::<LogStreamRow>(op.name.clone());
        Ok(done(0))
    }

    pub(crate) fn advance_log_stream(&mut self, op: &AdvanceLogStream) -> OpResult {
        let is_same =
            self.state.log_stream(&op.name).is_some_and(|row| row.start_id == op.start_id);
        let record_id = op.record_id.min(self.state.audit.last_id());
        if is_same && record_id > self.state.log_cursor(&op.name) {
            self.put(LogCursorRow { name: op.name.clone(), record_id });
        }
        Ok(done(0))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{AuditEntry, RecordAudit};

    use super::*;
    use crate::testing::Tailnet;

    #[test]
    fn a_position_only_grows_survives_a_new_destination_and_belongs_to_one_stream() {
        let mut net = Tailnet::new();
        let name = || "siem".to_owned();
        let put = || PutLogStream { name: name(), ..PutLogStream::default() };
        let advance = |record_id| AdvanceLogStream { name: name(), start_id: 0, record_id };
        net.ok(put());
        net.ok(RecordAudit { entries: vec![AuditEntry::default(); 3] });
        net.ok(advance(2));
        net.ok(advance(1));
        net.ok(put());
        assert_eq!(net.state.log_cursor("siem"), 2);
        net.ok(DeleteLogStream { name: name() });
        net.ok(put());
        net.ok(advance(3));
        assert_eq!(net.state.log_cursor("siem"), 0);
    }
}
