//! Threads that serve admitted clients.
//!
//! A packet that arrives alone costs a wake-up and three system calls, several times as much as its
//! encryption. A thread that runs out of work again and again therefore pauses briefly, and then
//! handles the packets of that time together. It stops pausing if that collects too few packets,
//! as with a sender that waits for each answer. It needs a runtime of its own, because the pause
//! would delay all other tasks.

use std::cell::RefCell;
use std::io;
use std::num::NonZeroUsize;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};

use super::limits::{BATCH_PACKETS_MIN, CORES_PER_THREAD, POLL_INTERVAL_MIN, SKIPPED_PAUSES_MAX};

thread_local! {
    static PACE: RefCell<Pace> = RefCell::default();
}

/// Owner of the threads. Dropping it stops them and their tasks, without waiting.
pub(crate) struct ForwardingThreads(Option<Runtime>);

impl ForwardingThreads {
    /// Starts the threads, and returns them with the handle for their tasks and sockets.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub(crate) fn start() -> io::Result<(Self, Handle)> {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let runtime = Builder::new_multi_thread()
            .worker_threads(cores.div_ceil(CORES_PER_THREAD))
            .thread_name("relay")
            .on_thread_park(pause_if_busy)
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        Ok((Self(Some(runtime)), handle))
    }
}

impl Drop for ForwardingThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Counts a packet that this thread has received from a client.
pub(crate) fn count_packet() {
    PACE.with_borrow_mut(|pace| pace.packets = pace.packets.saturating_add(1));
}

/// Runs when the thread has no task left, before it waits for sockets.
fn pause_if_busy() {
    PACE.with_borrow_mut(|pace| {
        let elapsed = pace.last_poll.map_or(Duration::MAX, |at| at.elapsed());
        if let Some(pause) = pace.pause_after(elapsed) {
            thread::sleep(pause);
        }
        pace.last_poll = Some(Instant::now());
    });
}

/// Recent work of one thread.
#[derive(Default)]
struct Pace {
    /// Time at which the thread last started to wait for sockets.
    last_poll: Option<Instant>,
    /// Number of packets since then.
    packets: usize,
    /// True if the thread paused before that poll.
    has_paused: bool,
    /// Number of pauses that were to be skipped after the last one, and the rest of that number.
    backoff: u32,
    to_skip: u32,
}

impl Pace {
    /// Returns the pause of a thread that has waited and worked for `elapsed` since its last poll.
    fn pause_after(&mut self, elapsed: Duration) -> Option<Duration> {
        if std::mem::take(&mut self.packets) >= BATCH_PACKETS_MIN {
            (self.backoff, self.to_skip) = (0, 0);
        } else if self.has_paused {
            self.to_skip = self.backoff;
            self.backoff = SKIPPED_PAUSES_MAX.min(self.backoff * 4 + 1);
        }
        let pause = POLL_INTERVAL_MIN.checked_sub(elapsed);
        self.has_paused = pause.is_some() && self.to_skip == 0;
        self.to_skip = self.to_skip.saturating_sub(pause.is_some().into());
        pause.filter(|_| self.has_paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of pauses in 10,000 short turns, if a pause collects that many packets.
    fn pauses(pace: &mut Pace, collected: usize) -> usize {
        let pauses = |_: &u32| {
            pace.packets = if pace.has_paused { collected } else { 1 };
            pace.pause_after(POLL_INTERVAL_MIN / 5).is_some()
        };
        (0..10_000).filter(pauses).count()
    }

    #[test]
    fn only_a_thread_with_frequent_work_pauses() {
        let fifth = POLL_INTERVAL_MIN / 5;
        assert_eq!(Pace::default().pause_after(fifth), Some(4 * fifth));
        assert_eq!(Pace::default().pause_after(Duration::from_millis(1)), None);
    }

    #[test]
    fn single_packets_are_not_delayed_and_pauses_resume_with_more_traffic() {
        let mut pace = Pace::default();
        assert!(pauses(&mut pace, 1) < 20);
        assert!(pauses(&mut pace, BATCH_PACKETS_MIN) > 8000);
    }

    #[tokio::test]
    async fn dropping_the_threads_inside_a_runtime_stops_their_tasks() {
        let (threads, handle) = ForwardingThreads::start().unwrap();
        let task = handle.spawn(std::future::pending::<()>());
        drop(threads);
        assert!(task.await.unwrap_err().is_cancelled());
    }
}
