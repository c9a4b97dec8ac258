//! Progress display for long operations: on a terminal, after the first second, a line that is
//! rewritten every second. Results go to another stream.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, interval_at};

/// Delay before the first line, and interval between updates.
const DISPLAY_INTERVAL: Duration = Duration::from_secs(1);
const BAR_COLUMNS: usize = 30;

/// Progress display on a terminal, or none.
pub struct Progress<'a>(Option<&'a mut dyn Write>);

impl<'a> Progress<'a> {
    pub(super) const fn new(terminal: Option<&'a mut dyn Write>) -> Self {
        Self(terminal)
    }

    /// Waits for `work`. Displays its name `name`, the bytes in `count` and the elapsed time.
    pub async fn run<T>(
        self,
        name: &str,
        count: &Count,
        work: impl Future<Output = T> + Unpin,
    ) -> T {
        self.run_and_end(name, count, work, |_| "\n".to_owned()).await
    }

    /// Like [`Self::run`], for a step that any command may take. It leaves no line behind.
    pub(crate) async fn wait<T>(self, name: &str, work: impl Future<Output = T> + Unpin) -> T {
        let erase = |columns| format!("\r{}\r", " ".repeat(columns));
        self.run_and_end(name, &Count::default(), work, erase).await
    }

    /// `end` gets the length of the last line, and returns the text that follows it.
    async fn run_and_end<T>(
        self,
        name: &str,
        count: &Count,
        mut work: impl Future<Output = T> + Unpin,
        end: fn(usize) -> String,
    ) -> T {
        let Some(err) = self.0 else {
            return work.await;
        };
        let begun = Instant::now();
        let mut ticks = interval_at(begun + DISPLAY_INTERVAL, DISPLAY_INTERVAL);
        let mut shown = Shown { err, columns: None, end };
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done,
                _ = ticks.tick() => {
                    let line = line(name, count.bytes(), begun.elapsed());
                    shown.columns = Some(line.len());
                    display(shown.err, &format!("\r{line}"));
                }
            }
        }
    }

    /// Draws a bar over the previous one.
    pub(crate) fn bar(self, done: usize, total: usize, noun: &str) {
        if let Some(err) = self.0 {
            let filled = "#".repeat(BAR_COLUMNS * done / total.max(1));
            display(err, &format!("\r[{filled:-<BAR_COLUMNS$}] {done} of {total} {noun}"));
        }
    }

    /// Ends the line of a bar.
    pub(crate) fn end_bar(self) {
        self.0.into_iter().for_each(|err| display(err, "\n"));
    }

    /// Like [`Self::run`], for blocking work, which runs on a separate thread.
    ///
    /// # Errors
    /// The work panicked.
    pub async fn run_blocking<T: Send + 'static>(
        self,
        name: &str,
        work: impl FnOnce(&Count) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let count = Count::default();
        let counted = count.clone();
        self.run(name, &count, spawn_blocking(move || work(&counted))).await
    }
}

/// Line on the terminal. It is also ended if the work is cancelled.
struct Shown<'a> {
    err: &'a mut dyn Write,
    columns: Option<usize>,
    end: fn(usize) -> String,
}

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        if let Some(columns) = self.columns {
            display(self.err, &(self.end)(columns));
        }
    }
}

fn display(err: &mut dyn Write, text: &str) {
    // A closed terminal needs no progress.
    let _ = err.write_all(text.as_bytes()).and_then(|()| err.flush());
}

fn line(name: &str, bytes: u64, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs();
    match bytes {
        0 => format!("{name}: {seconds} s"),
        bytes => format!("{name}: {} MiB, {seconds} s", bytes >> 20),
    }
}

/// Counter of processed bytes, shared by its clones.
#[derive(Clone, Debug, Default)]
pub struct Count(Arc<AtomicU64>);

impl Count {
    /// Wraps a reader or writer to count its bytes.
    pub fn of<T>(&self, inner: T) -> Counted<T> {
        Counted { inner, count: self.clone() }
    }

    fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// A reader or writer whose bytes are counted.
pub struct Counted<T> {
    inner: T,
    count: Count,
}

impl<T: Read> Read for Counted<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.inner.read(buffer)?;
        self.count.add(bytes);
        Ok(bytes)
    }
}

impl<T: Write> Write for Counted<T> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let bytes = self.inner.write(buffer)?;
        self.count.add(bytes);
        Ok(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Returns the display of an operation that copies 3 MiB and then sleeps for `takes`.
    async fn display_of(takes: Duration) -> String {
        let mut err = Vec::new();
        let count = Count::default();
        let work = Box::pin(async {
            io::copy(&mut count.of(io::repeat(0).take(3 << 20)), &mut io::sink()).unwrap();
            sleep(takes).await;
            7
        });
        let progress = Progress::new(Some(&mut err));
        assert_eq!(progress.run("copying", &count, work).await, 7);
        String::from_utf8(err).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn only_what_takes_more_than_a_second_is_told() {
        assert_eq!(display_of(Duration::from_millis(900)).await, "");
        assert_eq!(
            display_of(Duration::from_millis(2500)).await,
            "\rcopying: 3 MiB, 1 s\rcopying: 3 MiB, 2 s\n"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_line_of_a_wait_is_erased_also_if_it_is_cancelled() {
        for [work, limit] in [[1500, 1800], [1800, 1500]] {
            let mut err = Vec::new();
            let work = Box::pin(sleep(Duration::from_millis(work)));
            let waiting = Progress::new(Some(&mut err)).wait("wait", work);
            let _ = tokio::time::timeout(Duration::from_millis(limit), waiting).await;
            assert_eq!(err, b"\rwait: 1 s\r         \r");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_terminal_work_runs_without_a_display() {
        let work = Box::pin(sleep(Duration::from_secs(3)));
        Progress::new(None).run("waiting", &Count::default(), work).await;
        let done = Progress::new(None).run_blocking("counting", |count| {
            count.of(io::sink()).write_all(b"four").unwrap();
            count.bytes()
        });
        assert_eq!(done.await.unwrap(), 4);
    }

    #[test]
    fn a_bar_fills_in_proportion() {
        let mut err = Vec::new();
        Progress::new(Some(&mut err)).bar(1, 3, "nodes");
        assert_eq!(err, b"\r[##########--------------------] 1 of 3 nodes");
    }

    #[test]
    fn a_line_without_bytes_names_the_time_alone() {
        assert_eq!(line("asking", 0, Duration::from_secs(4)), "asking: 4 s");
    }
}
