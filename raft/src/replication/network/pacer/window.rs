//! Limit of the bytes that one connection has sent and the receiver has not confirmed.

use std::time::{Duration, Instant};

/// Smallest piece of a large message. Shorter data is not a bulk transfer.
pub(crate) const PIECE_BYTES_MIN: usize = 4 << 10;
/// Largest piece: half a second at 1 Mbit/s, should a fast link become that slow.
const PIECE_BYTES_MAX: usize = 64 << 10;
/// Number of pieces in a full window, so that the link stays busy while one is confirmed.
const PIECES: usize = 4;

const LIMIT_MIN: usize = PIECES * PIECE_BYTES_MIN;
/// Limit on a link of unknown speed: a quarter of a second at 1 Mbit/s.
const LIMIT_INITIAL: usize = 32 << 10;
/// HTTP/2 allows a stream no more than this.
const LIMIT_MAX: usize = 1 << 20;
/// Time after which an unused limit no longer describes the link.
const LIMIT_LIFETIME: Duration = Duration::from_secs(2);

/// Round trip, including all queues, that a transfer may cause. Two consecutive heartbeats must fit
/// into the leader's lease.
const ROUND_TRIP_TARGET: Duration = Duration::from_millis(400);

/// Allows as many unconfirmed bytes as the link delivers in [`ROUND_TRIP_TARGET`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct SendWindow {
    limit: usize,
    /// Bytes whose receipt is outstanding.
    in_flight: usize,
    /// Bytes sent since the last request for a receipt.
    uncovered: usize,
    shortest_round_trip: Option<Duration>,
    /// Last time that half of the limit was in use.
    used_at: Option<Instant>,
    /// Last time that data had to wait.
    pub(crate) full_at: Option<Instant>,
    /// Last time that a piece of a large message was confirmed.
    pub(crate) advanced_at: Option<Instant>,
}

/// Permission to send the start of a message.
#[derive(Debug)]
pub(super) struct Piece {
    pub(super) bytes: usize,
    /// Receipt to request after these bytes.
    pub(super) receipt: Option<Receipt>,
}

/// Outstanding confirmation of sent bytes.
#[derive(Debug)]
pub(super) struct Receipt {
    bytes: usize,
    /// All bytes that must arrive before the receipt does.
    in_flight: usize,
    is_bulk: bool,
    sent_at: Instant,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            limit: LIMIT_INITIAL,
            in_flight: 0,
            uncovered: 0,
            shortest_round_trip: None,
            used_at: None,
            full_at: None,
            advanced_at: None,
        }
    }
}

impl SendWindow {
    /// Returns the part of `wanted` bytes that may be sent now; `None` if the window is full.
    pub(super) fn try_send(&mut self, wanted: usize, now: Instant) -> Option<Piece> {
        if self.in_flight >= self.limit / 2 {
            self.used_at = Some(now);
        } else if self.used_at.is_none_or(|at| now.saturating_duration_since(at) > LIMIT_LIFETIME) {
            self.limit = LIMIT_INITIAL;
            // The end of the last transfer has arrived, and would make the link seem faster.
            self.uncovered = self.uncovered.min(LIMIT_INITIAL / PIECES);
        }
        if self.is_full() {
            self.full_at = Some(now);
            return None;
        }
        let piece_bytes = (self.limit / PIECES).min(PIECE_BYTES_MAX);
        let bytes = wanted.min(piece_bytes);
        self.uncovered += bytes;
        let receipt = (self.uncovered >= piece_bytes).then(|| {
            self.in_flight += self.uncovered;
            Receipt {
                bytes: std::mem::take(&mut self.uncovered),
                in_flight: self.in_flight,
                is_bulk: bytes >= PIECE_BYTES_MIN,
                sent_at: now,
            }
        });
        Some(Piece { bytes, receipt })
    }

    /// Records the arrival of a receipt, and adapts the limit to the rate that it shows.
    pub(super) fn confirm(&mut self, receipt: &Receipt, now: Instant) {
        self.in_flight -= receipt.bytes;
        if receipt.is_bulk {
            self.advanced_at = Some(now);
        }
        let took = now.saturating_duration_since(receipt.sent_at);
        let shortest = self.shortest_round_trip.map_or(took, |before| before.min(took));
        self.shortest_round_trip = Some(shortest);
        let target = ROUND_TRIP_TARGET.max(shortest.saturating_add(shortest / 2));
        let fitting = (receipt.in_flight as f64 * target.div_duration_f64(took).min(2.0)) as usize;
        let limit = match took <= target {
            true => self.limit.max(fitting),
            // Shrinks gradually, because a lost segment also delays receipts.
            false => fitting.clamp(self.limit - self.limit / 8, self.limit),
        };
        self.limit = limit.clamp(LIMIT_MIN, LIMIT_MAX);
    }

    /// Records that a receipt will not arrive. The next connection may take another path.
    pub(super) fn abandon(&mut self, receipt: &Receipt) {
        self.in_flight -= receipt.bytes;
        self.limit = LIMIT_MIN;
        self.shortest_round_trip = None;
    }

    /// Returns true if further data must wait.
    pub(crate) fn is_full(&self) -> bool {
        self.in_flight >= self.limit
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn a_transfer_fills_the_link_but_not_its_queue() {
        for (mbit, round_trip_ms) in [(1, 1), (1, 230), (10, 80), (10, 200), (10, 250)] {
            let mut link = Link::new(mbit, round_trip_ms);
            let took = link.transfer(30 * link.bytes_per_second);
            assert!(took < Duration::from_secs(33), "{took:?} on {link:?}");
            assert!(link.longest_round_trip < Duration::from_millis(600), "{link:?}");
        }
    }

    #[test]
    fn a_link_longer_than_the_target_is_still_filled() {
        let mut link = Link::new(10, 600);
        assert!(link.transfer(60 * link.bytes_per_second) < Duration::from_secs(70));
    }

    #[test]
    fn a_link_that_became_slow_during_a_pause_is_not_flooded() {
        let mut link = Link::new(1000, 80);
        link.transfer(20 << 20);
        link.now += Duration::from_secs(3);
        link.bytes_per_second = 125_000;
        link.transfer(1 << 20);
        assert!(link.longest_round_trip < Duration::from_millis(600), "{link:?}");
    }

    #[test]
    fn small_messages_need_few_receipts_and_are_no_transfer() {
        let mut window = SendWindow::default();
        let now = Instant::now();
        let receipts: Vec<_> =
            (0..100).filter_map(|_| window.try_send(200, now).unwrap().receipt).collect();
        assert_eq!(receipts.len(), 2);
        window.confirm(&receipts[0], now);
        assert_eq!(window.advanced_at, None);
    }

    /// A bottleneck with an unlimited queue.
    #[derive(Debug)]
    struct Link {
        window: SendWindow,
        bytes_per_second: usize,
        round_trip: Duration,
        longest_round_trip: Duration,
        now: Instant,
    }

    impl Link {
        fn new(mbit: usize, round_trip_ms: u64) -> Self {
            Self {
                window: SendWindow::default(),
                bytes_per_second: mbit * 125_000,
                round_trip: Duration::from_millis(round_trip_ms),
                longest_round_trip: Duration::ZERO,
                now: Instant::now(),
            }
        }

        fn transfer(&mut self, mut bytes: usize) -> Duration {
            let began = self.now;
            let mut free_at = began;
            let mut receipts = VecDeque::new();
            loop {
                while bytes > 0
                    && let Some(piece) = self.window.try_send(bytes, self.now)
                {
                    bytes -= piece.bytes;
                    let seconds = piece.bytes as f64 / self.bytes_per_second as f64;
                    free_at = free_at.max(self.now) + Duration::from_secs_f64(seconds);
                    receipts
                        .extend(piece.receipt.map(|receipt| (free_at + self.round_trip, receipt)));
                }
                let Some((at, receipt)) = receipts.pop_front() else {
                    return self.now - began;
                };
                self.now = at;
                self.longest_round_trip = self.longest_round_trip.max(at - receipt.sent_at);
                self.window.confirm(&receipt, at);
            }
        }
    }
}
