//! Wakers that spare the task of a session needless work for each delta.
//!
//! A request that queues data wakes the connection, and thereby its own task. The task polls the
//! connection next in any case, so that wake-up would only make it run a second time. And each poll of
//! the connection also tries to read, through TLS down to the socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Forwards the wake-ups of a connection to its task, except those just before a poll.
pub(crate) struct Wakeups {
    shared: Arc<Shared>,
    waker: Waker,
}

#[derive(Default)]
struct Shared {
    task: AtomicWaker,
    suppressed: AtomicBool,
}

impl Wakeups {
    pub(crate) fn new() -> Self {
        let shared = Arc::<Shared>::default();
        let waker = Waker::from(Arc::clone(&shared));
        Self { shared, waker }
    }

    /// Drops wake-ups until the next [`Self::poll`], which must follow before the task waits.
    pub(crate) fn suppress(&self) {
        self.shared.suppressed.store(true, Ordering::SeqCst);
    }

    /// Polls the connection. Wake-ups from now on reach the task of `cx`.
    pub(crate) fn poll<T>(&self, cx: &Context<'_>, poll: impl FnOnce(&mut Context<'_>) -> T) -> T {
        self.shared.task.register(cx.waker());
        // Also a read, so that the poll sees what a dropped wake-up has announced.
        self.shared.suppressed.swap(false, Ordering::SeqCst);
        poll(&mut Context::from_waker(&self.waker))
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Also a write, with which the read in `poll` synchronises.
        if !self.suppressed.fetch_or(false, Ordering::SeqCst) {
            self.task.wake();
        }
    }
}

/// Polls a reader that has had no data only after it has announced some.
#[derive(Debug)]
pub(crate) struct ReadWakeups {
    shared: Arc<Announced>,
    waker: Waker,
}

#[derive(Debug, Default)]
struct Announced {
    task: AtomicWaker,
    /// True if the reader was pending, and has not used its waker since.
    is_waiting: AtomicBool,
}

impl ReadWakeups {
    pub(crate) fn new() -> Self {
        let shared = Arc::<Announced>::default();
        let waker = Waker::from(Arc::clone(&shared));
        Self { shared, waker }
    }

    /// Polls the reader if it can be ready. All of its polls must use this function.
    pub(crate) fn poll<T>(
        &self,
        cx: &Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.shared.task.register(cx.waker());
        if self.shared.is_waiting.swap(true, Ordering::SeqCst) {
            return Poll::Pending;
        }
        let polled = poll(&mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.shared.is_waiting.store(false, Ordering::SeqCst);
        }
        polled
    }
}

impl Wake for Announced {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_waiting.store(false, Ordering::SeqCst);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_pending_reader_is_polled_again_only_after_it_has_woken_the_task() {
        let task = Arc::<Task>::default();
        let waker = Waker::from(Arc::clone(&task));
        let cx = Context::from_waker(&waker);
        let wakeups = ReadWakeups::new();
        let mut reader = None;
        let wait = |cx: &mut Context<'_>| {
            reader = Some(cx.waker().clone());
            Poll::<()>::Pending
        };
        assert!(wakeups.poll(&cx, wait).is_pending());
        assert!(wakeups.poll(&cx, |_| Poll::Ready(())).is_pending());
        reader.unwrap().wake();
        assert_eq!(task.0.load(Ordering::Relaxed), 1);
        for _ in 0..2 {
            assert!(wakeups.poll(&cx, |_| Poll::Ready(())).is_ready());
        }
    }

    #[test]
    fn only_wake_ups_before_a_promised_poll_are_dropped() {
        let task = Arc::<Task>::default();
        let waker = Waker::from(Arc::clone(&task));
        let cx = Context::from_waker(&waker);
        let wakeups = Wakeups::new();
        let connection = wakeups.poll(&cx, |cx| cx.waker().clone());
        wakeups.suppress();
        connection.wake_by_ref();
        assert_eq!(task.0.load(Ordering::Relaxed), 0);
        wakeups.poll(&cx, |_| ());
        connection.wake();
        assert_eq!(task.0.load(Ordering::Relaxed), 1);
    }
}
