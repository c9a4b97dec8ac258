//! Reaction to a failed write or sync of the log: the process exits and nothing is retried.
//!
//! After a failed fsync the page cache may differ from the disk, so a second fsync that succeeds
//! proves nothing. The replica stops, and its next start reads the real contents of the disk.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

use hydrascale_runtime::chain;

/// Exit code for a failed disk (`EX_IOERR` in `sysexits.h`).
pub const EXIT_IO_ERROR: u8 = 74;

/// Hook called once with the failed step and the error's chain; does not return in production.
pub(crate) type IoErrorHook = Arc<dyn Fn(&str, &str) + Send + Sync>;

/// Handler of IO errors, which terminates the process; shared by all code that writes.
#[derive(Clone)]
pub(crate) struct IoErrorHandler {
    failed: Arc<AtomicBool>,
    hook: IoErrorHook,
}

impl fmt::Debug for IoErrorHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IoErrorHandler").field("failed", &self.has_failed()).finish_non_exhaustive()
    }
}

impl IoErrorHandler {
    /// Creates a handler that terminates the process through `hook`.
    pub(crate) fn new(hook: IoErrorHook) -> Self {
        Self { failed: Arc::new(AtomicBool::new(false)), hook }
    }

    /// Returns the hook that terminates the process with [`EXIT_IO_ERROR`].
    pub(crate) fn exit() -> IoErrorHook {
        Arc::new(|_, _| exit_process())
    }

    /// Reports a failed write or sync. If this returns, the caller must return an error.
    pub(crate) fn report(&self, step: &'static str, error: &(dyn Error + 'static)) {
        if self.failed.swap(true, Ordering::SeqCst) {
            return;
        }
        let chain = chain(error);
        tracing::error!(step, error = %chain, "disk failed, stopping replica");
        (self.hook)(step, &chain);
    }

    /// Returns true if an error was reported: nothing may be written or acknowledged any more.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "destructors would write data that the failed disk may have damaged"
)]
fn exit_process() {
    std::process::exit(EXIT_IO_ERROR.into())
}

/// Returns the error of every operation after a disk failure.
pub(crate) fn stopped() -> io::Error {
    io::Error::other("the disk failed earlier; the replica is stopping")
}
