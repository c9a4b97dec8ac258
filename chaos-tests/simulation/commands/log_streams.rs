//! Log streams.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::StreamRecords::{Audit, Connections, Sessions};

use super::draw::{Draw, Drawn, Needs};

impl Draw<'_> {
    pub(super) fn put_log_stream(&self) -> Drawn<v1::PutLogStream> {
        Ok(v1::PutLogStream {
            name: self.or_unknown(self.one_of(["siem", "archive"])),
            encrypted_destination: self.bytes(),
            summary: self.text(&["splunk at siem.example.com", "s3 bucket logs"]),
            records: self.one_of([Audit, Audit, Connections, Sessions]).into(),
        })
    }

    fn log_stream(&self) -> Drawn<&v1::LogStreamRow> {
        self.pick(self.state.log_streams()).ok_or(Needs("PutLogStream"))
    }

    pub(super) fn delete_log_stream(&self) -> Drawn<v1::DeleteLogStream> {
        Ok(v1::DeleteLogStream { name: self.or_unknown(&self.log_stream()?.name) })
    }

    pub(super) fn advance_log_stream(&self) -> Drawn<v1::AdvanceLogStream> {
        let (stream, last) = (self.log_stream()?, self.state.audit_log().last_id());
        Ok(v1::AdvanceLogStream {
            name: self.or_unknown(&stream.name),
            start_id: stream.start_id,
            record_id: self.one_of([last / 2, last, last, last + 1]),
        })
    }
}
