//! Output of log lines from a thread of its own. A slow reader, such as a busy journal, would
//! otherwise stop every thread that logs, and the heartbeats with them.

use std::io::Write;
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::MakeWriterExt;

/// Maximum number of lines that wait for the reader: some seconds of a storm, in about 4 MiB.
const QUEUED_LINES_MAX: usize = 16 * 1024;
/// Time for which a stopping replica waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Module whose lines are written directly, because it stops the process without a flush.
const EXITING_MODULE: &str = "hydrascale_raft::fatal";

static DROPPED: OnceLock<ErrorCounter> = OnceLock::new();

/// Returns the number of log lines that were dropped because their reader was too slow.
pub fn dropped_log_lines() -> usize {
    DROPPED.get().map_or(0, ErrorCounter::dropped_lines)
}

/// Returns a writer that queues its lines, and a guard that writes the rest when it is dropped.
pub(super) fn queued<W: Write + Send + 'static>(
    output: impl Fn() -> W + Send + Sync + 'static,
) -> (impl for<'a> MakeWriter<'a> + Send + Sync + 'static, Flush) {
    let builder = NonBlockingBuilder::default().buffered_lines_limit(QUEUED_LINES_MAX);
    let (queue, guard) = builder.thread_name("log").finish(output());
    DROPPED.get_or_init(|| queue.error_counter());
    let direct = output.with_filter(|event| event.target() == EXITING_MODULE);
    (direct.or_else(queue), Flush(Some(guard)))
}

/// Guard that writes the queued lines when it is dropped.
pub(super) struct Flush(Option<WorkerGuard>);

impl Drop for Flush {
    fn drop(&mut self) {
        // With a full queue the library prints a message, possibly to the pipe that is not read.
        let guard = self.0.take();
        let (done, is_done) = mpsc::sync_channel::<()>(0);
        if thread::Builder::new().spawn(move || drop((guard, done))).is_ok() {
            let _ = is_done.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_is_not_read_does_not_stop_the_replica() {
        let (unread, pipe) = std::io::pipe().unwrap();
        let (writer, _guard) = queued(move || pipe.try_clone().unwrap());
        let subscriber = tracing_subscriber::fmt().with_writer(writer).finish();
        let _default = tracing::subscriber::set_default(subscriber);
        for line in 0..3 * QUEUED_LINES_MAX {
            tracing::error!(line, "nobody reads this");
        }
        assert!(dropped_log_lines() >= QUEUED_LINES_MAX);
        drop(unread);
    }
}
