//! Constant field of all log lines: the id of this process's replica.
//!
//! The formatters add it, because a span that all tasks share would have to be passed to each of
//! them.

use std::fmt;
use std::sync::OnceLock;

use hydrascale_types::ReplicaId;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::registry::LookupSpan;

/// Id of this process's replica, once it is known.
pub(super) static REPLICA_ID: OnceLock<ReplicaId> = OnceLock::new();

/// Sets the replica id of all further log lines. Later calls have no effect.
pub fn set_replica_id(id: ReplicaId) {
    let _ = REPLICA_ID.set(id);
}

/// Timer of text lines, which writes the replica id after the time.
pub(super) struct TimeAndReplicaId(pub(super) &'static OnceLock<ReplicaId>);

impl FormatTime for TimeAndReplicaId {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        SystemTime.format_time(writer)?;
        match self.0.get() {
            Some(id) => write!(writer, " replica.id={}", id.0),
            None => Ok(()),
        }
    }
}

/// Format of JSON lines, which adds the replica id to the object of `format`.
pub(super) struct JsonWithReplicaId<F> {
    pub(super) format: F,
    pub(super) id: &'static OnceLock<ReplicaId>,
}

impl<S, N, F> FormatEvent<S, N> for JsonWithReplicaId<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.format.format_event(context, Writer::new(&mut line), event)?;
        match (self.id.get(), line.strip_suffix("}\n")) {
            (Some(id), Some(object)) => writeln!(writer, r#"{object},"replica.id":{}}}"#, id.0),
            (None, _) | (_, None) => writer.write_str(&line),
        }
    }
}
