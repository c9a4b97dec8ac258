//! Requests that only announce a commit.
//!
//! Each costs a message, a response and a wake-up on both sides. While entries follow each other
//! closely, the next entry announces the commit instead, unless the follower is waiting for it.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::C;

/// Longest interval between two requests with entries from which a third one is expected.
const SERIES_GAP_MAX: Duration = Duration::from_millis(20);
/// Time for which an announcement then waits for it.
const WAIT_MAX: Duration = Duration::from_millis(4);

type Request = AppendEntriesRequest<C>;

struct Requests<S> {
    input: S,
    /// Highest index that a command or a read of the follower waits for.
    awaited: watch::Receiver<u64>,
    /// Highest commit index that was sent.
    announced: u64,
    entries_sent_at: Option<Instant>,
    is_series: bool,
}

/// Returns `input` without the announcements that a later request replaces.
pub(super) fn merged(
    input: impl Stream<Item = Request> + Unpin,
    awaited: watch::Receiver<u64>,
) -> impl Stream<Item = Request> {
    let requests = Requests {
        input: input.fuse(),
        awaited,
        announced: 0,
        entries_sent_at: None,
        is_series: false,
    };
    stream::unfold(requests, |mut requests| async move { Some((requests.next().await?, requests)) })
}

impl<S: Stream<Item = Request> + Unpin> Requests<S> {
    async fn next(&mut self) -> Option<Request> {
        let mut request = self.input.next().await?;
        if self.is_series && request.entries.is_empty() {
            request = self.replacement(request).await;
        }
        if !request.entries.is_empty() {
            let before = self.entries_sent_at.replace(Instant::now());
            self.is_series = before.is_some_and(|at| at.elapsed() <= SERIES_GAP_MAX);
        }
        self.announced = request.leader_commit.map_or(0, |id| id.index());
        Some(request)
    }

    /// Returns the next request with entries, or else the newest announcement.
    async fn replacement(&mut self, mut request: Request) -> Request {
        let mut timeout = std::pin::pin!(sleep(WAIT_MAX));
        let announced = self.announced;
        while request.entries.is_empty() {
            let is_awaited =
                async { self.awaited.wait_for(|index| *index > announced).await.is_ok() };
            tokio::select! {
                biased;
                later = self.input.next() => match later {
                    Some(later) => request = later,
                    None => break,
                },
                true = is_awaited => break,
                () = &mut timeout => break,
            }
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::mpsc;

    use super::*;
    use crate::testing::append_request;

    #[tokio::test(start_paused = true)]
    async fn an_announcement_waits_only_in_a_series_and_only_while_nobody_needs_it() {
        let (sender, mut receiver) = mpsc::channel(8);
        let awaited = watch::Sender::new(0);
        let input = stream::poll_fn(move |context| receiver.poll_recv(context));
        let mut output = Box::pin(merged(input, awaited.subscribe()));
        let write = |index: u64| {
            let entries = append_request(index - 1, 0, 1);
            let leader_commit = entries.entries.last().map(|entry| entry.log_id);
            let announcement = Request { entries: Vec::new(), leader_commit, ..entries };
            sender.try_send(Request { leader_commit: None, ..entries }).unwrap();
            sender.try_send(announcement).unwrap();
        };
        let mut sent = || {
            let ready = std::iter::from_fn(|| output.next().now_or_never().flatten());
            Vec::from_iter(ready.map(|request| request.entries.len()))
        };
        write(1);
        assert_eq!(sent(), [1, 0], "a single write is announced at once");
        write(2);
        write(3);
        assert_eq!(sent(), [1, 1]);
        awaited.send_replace(3);
        assert_eq!(sent(), [0]);
        awaited.send_replace(0);
        write(4);
        assert_eq!(sent(), [1]);
        sleep(WAIT_MAX * 2).await;
        assert_eq!(sent(), [0]);
    }
}
