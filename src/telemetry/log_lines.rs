//! Log lines for tests.

use std::fs;

use tempfile::NamedTempFile;
use tracing::Dispatch;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::Registry;

/// Lines that the current thread logs at the default level during the lifetime of this value.
pub struct LogLines {
    file: NamedTempFile,
    _subscriber: DefaultGuard,
    /// With a single subscriber, another test could disable the spans for this one.
    _second: Dispatch,
}

impl LogLines {
    /// Starts to collect lines.
    pub fn collect() -> Self {
        let file = NamedTempFile::new().unwrap();
        let subscriber =
            tracing_subscriber::fmt().with_ansi(false).with_writer(file.reopen().unwrap()).finish();
        Self {
            file,
            _second: Dispatch::new(Registry::default()),
            _subscriber: tracing::subscriber::set_default(subscriber),
        }
    }

    /// Returns the lines so far.
    pub fn text(&self) -> String {
        fs::read_to_string(&self.file).unwrap()
    }
}
