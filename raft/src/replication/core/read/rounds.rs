//! Grouping of reads into overlapping rounds.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::OVERLAP_AFTER;

/// Maximum number of new reads in one round; further reads stay in the queue.
const BATCH_MAX: usize = 4096;
/// Maximum number of rounds in flight: enough to start one every [`OVERLAP_AFTER`] between
/// continents.
const ROUNDS_MAX: usize = 64;

/// Passes batches of requests to `round` until the queue is closed. The requests that a round
/// returns join a later one.
pub(super) async fn run<T, F: Future<Output = Vec<T>>>(
    mut requests: mpsc::Receiver<T>,
    round: impl Fn(Vec<T>) -> F,
) {
    let mut waiting = Vec::new();
    let mut rounds = FuturesUnordered::new();
    let mut next_start = Instant::now();
    loop {
        let can_start = !waiting.is_empty() && rounds.len() < ROUNDS_MAX;
        if can_start && (rounds.is_empty() || next_start <= Instant::now()) {
            rounds.push(round(std::mem::take(&mut waiting)));
            next_start = Instant::now() + OVERLAP_AFTER;
            continue;
        }
        let room = BATCH_MAX.saturating_sub(waiting.len());
        tokio::select! {
            biased;
            Some(failed) = rounds.next() => waiting.extend(failed),
            count = requests.recv_many(&mut waiting, room), if room > 0 => {
                if count == 0 {
                    return;
                }
            }
            () = sleep_until(next_start), if can_start => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_read_does_not_wait_for_a_distant_round() {
        let waits = waits_per_round(Duration::from_millis(230)).await;
        assert_eq!(waits.concat().len(), 1000);
        assert!(waits.concat().iter().all(|wait| wait.as_millis() <= 5), "{waits:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_that_get_no_answer_do_not_pile_up() {
        assert_eq!(waits_per_round(Duration::from_secs(60)).await.len(), 64);
    }

    /// Sends a read every millisecond for a second, and returns how long each waited for its round.
    async fn waits_per_round(round_time: Duration) -> Vec<Vec<Duration>> {
        let (queue, requests) = mpsc::channel(1000);
        let waits = RefCell::new(Vec::new());
        let serving = run(requests, |batch| {
            waits.borrow_mut().push(batch.iter().map(Instant::elapsed).collect());
            async move {
                sleep(round_time).await;
                Vec::new()
            }
        });
        let reading = async move {
            for _ in 0..1000 {
                queue.try_send(Instant::now()).unwrap();
                sleep(Duration::from_millis(1)).await;
            }
            sleep(Duration::from_secs(1)).await;
        };
        tokio::join!(serving, reading);
        waits.into_inner()
    }
}
