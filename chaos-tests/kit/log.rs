//! Log of a process: its output lines, each with its arrival time.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::runtime::{Builder, Runtime};

use crate::wait;

/// Limit of lines kept in memory per process. A client with debug logging writes some hundred lines
/// per second at most; the file contains all lines.
const LINES_MAX: usize = 500_000;

/// Runtime that reads all logs. The tasks of a load generator must not delay that, because a process
/// may wait while its pipe is full.
static READERS: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_multi_thread().worker_threads(1).build();
    runtime.expect("a test can start a thread")
});

/// One line with its arrival time.
#[derive(Clone, Debug)]
pub struct Line {
    /// Time at which the harness read it.
    pub at: Instant,
    /// Text without the line break.
    pub text: Arc<str>,
}

/// Position in a log, to search only the lines after it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mark(usize);

impl Mark {
    /// Start of the log.
    pub const START: Self = Self(0);
}

/// Growing log. Clones share it.
#[derive(Clone, Debug)]
pub struct Log {
    path: PathBuf,
    lines: Arc<std::sync::Mutex<Vec<Line>>>,
}

impl Log {
    /// Creates a log that is also written to `path`.
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), lines: Arc::default() }
    }

    /// Returns the path of the complete log.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads `stream` to its end in a background task.
    pub fn follow(&self, stream: impl AsyncRead + Unpin + Send + 'static) -> Result<()> {
        let file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&self.path)
            .with_context(|| format!("open log file {}", self.path.display()))?;
        // Asynchronous, so that a disk that stalls for seconds delays only this stream.
        let mut file = BufWriter::new(tokio::fs::File::from_std(file));
        let log = self.clone();
        READERS.spawn(async move {
            let mut reader = BufReader::new(stream);
            let mut line = Vec::new();
            while reader.read_until(b'\n', &mut line).await.is_ok_and(|read| read > 0) {
                let text = String::from_utf8_lossy(&line);
                log.push(text.trim_end().into());
                // An error of the file, such as a full disk, must not fail the test.
                let _ = file.write_all(&line).await;
                line.clear();
                // Lines that arrived together share one write, which costs a thread switch.
                if !reader.buffer().contains(&b'\n') {
                    let _ = file.flush().await;
                }
            }
            let _ = file.flush().await;
        });
        Ok(())
    }

    fn push(&self, text: Arc<str>) {
        let mut lines = self.lock();
        if lines.len() < LINES_MAX {
            lines.push(Line { at: Instant::now(), text });
        }
    }

    /// Returns the position after the newest line.
    pub fn mark(&self) -> Mark {
        Mark(self.lock().len())
    }

    /// Returns the lines after `mark` for which `holds` returns true.
    pub fn lines_since(&self, mark: Mark, holds: impl Fn(&str) -> bool) -> Vec<Line> {
        let lines = self.lock();
        lines.iter().skip(mark.0).filter(|line| holds(&line.text)).cloned().collect()
    }

    /// Waits for a line after `mark` for which `holds` returns true.
    pub async fn wait_for(
        &self,
        what: &str,
        mark: Mark,
        limit: Duration,
        holds: impl Fn(&str) -> bool,
    ) -> Result<Line> {
        let looked = wait::until(what, limit, async || {
            let lines = self.lock();
            lines.iter().skip(mark.0).find(|line| holds(&line.text)).cloned()
        });
        let (line, _) = looked.await.with_context(|| format!("see {}", self.path.display()))?;
        Ok(line)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Line>> {
        self.lines.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
