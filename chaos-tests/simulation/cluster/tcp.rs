//! The timing of TCP on a narrow or lossy route: slow start, congestion avoidance and retransmission.

use std::collections::VecDeque;
use std::time::Duration;

use super::world::{passed, random};

const PACKET_BYTES: usize = 1_400;
/// Bytes that travel as one segment: more than any broken MTU, and few enough to share a link fairly.
const BURST_BYTES: usize = 4 * PACKET_BYTES;

/// Defaults of Linux.
const WINDOW_INITIAL: usize = 10 * PACKET_BYTES;
const WINDOW_MIN: usize = 2 * PACKET_BYTES;
const SEND_BUFFER_MIN: usize = 64 << 10;
const RETRANSMISSION_TIMEOUT_MIN: Duration = Duration::from_millis(200);

/// Conditions from one site to another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) round_trip: Duration,
    pub(super) jitter_ms: u64,
    pub(super) mbit: u64,
    /// Longest time for which one connection fills the queue of the link.
    pub(super) queue: Duration,
    pub(super) loss_per_mille: u64,
}

impl Route {
    /// Returns the usual duration of a long transfer. With loss, the window is about
    /// `1 / sqrt(loss)` packets (Mathis et al., 1997).
    pub(super) fn transfer_time(&self, bytes: usize) -> Duration {
        let windows = (bytes / PACKET_BYTES) as f64 * (self.loss_per_mille as f64 / 1e3).sqrt();
        self.sending_time(bytes).max(self.round_trip.mul_f64(windows))
    }

    fn sending_time(&self, bytes: usize) -> Duration {
        Duration::from_micros(bytes as u64 * 8 / self.mbit)
    }

    fn loses(&self, packets: usize) -> bool {
        random(0..1_000) < self.loss_per_mille * packets as u64
    }
}

/// Sending state of one end of a connection.
pub(super) struct Flow {
    window: usize,
    in_flight: usize,
    /// Acknowledgements on their way, each with its arrival and its number of bytes.
    acknowledgements: VecDeque<(Duration, usize)>,
    /// Time at which the last segment has left the queue of the link.
    departed_at: Duration,
    /// End of the recovery from the last loss; `None` during slow start.
    recovered_at: Option<Duration>,
}

impl Default for Flow {
    fn default() -> Self {
        Self {
            window: WINDOW_INITIAL,
            in_flight: 0,
            acknowledgements: VecDeque::new(),
            departed_at: Duration::ZERO,
            recovered_at: None,
        }
    }
}

impl Flow {
    /// Returns the number of unsent bytes from which writes block.
    pub(super) fn send_buffer(&self) -> usize {
        self.window.max(SEND_BUFFER_MIN)
    }

    /// Sends a part of the `unsent` bytes on a link that is busy until `free_at`, unless the window
    /// or the queue is full. Returns the size of the part, and the time of its last transmission.
    pub(super) fn send(
        &mut self,
        unsent: usize,
        route: &Route,
        free_at: &mut Duration,
    ) -> Option<(usize, Duration)> {
        self.receive_acknowledgements();
        if self.in_flight >= self.window || self.departed_at > passed() + route.queue {
            return None;
        }
        let bytes = unsent.min(BURST_BYTES);
        self.in_flight += bytes;
        *free_at = passed().max(*free_at) + route.sending_time(bytes);
        self.departed_at = *free_at;
        let stall = match route.loses(bytes.div_ceil(PACKET_BYTES)) {
            true => self.retransmit(route, bytes == unsent),
            false => Duration::ZERO,
        };
        Some((bytes, self.departed_at + stall))
    }

    /// Records that the receiver has got `bytes`.
    pub(super) fn delivered(&mut self, bytes: usize, route: &Route) {
        self.acknowledgements.push_back((passed() + route.round_trip / 2, bytes));
    }

    fn receive_acknowledgements(&mut self) {
        let is_window_used = self.in_flight * 2 >= self.window;
        while let Some(&(arrival, bytes)) = self.acknowledgements.front()
            && arrival <= passed()
        {
            self.acknowledgements.pop_front();
            self.in_flight = self.in_flight.saturating_sub(bytes);
            if is_window_used {
                self.window +=
                    self.recovered_at.map_or(bytes, |_| bytes * PACKET_BYTES / self.window);
            }
        }
    }

    /// Returns the delay of a lost packet. Later packets reveal the loss after a round trip, but the
    /// last packet of a message waits for a timeout.
    fn retransmit(&mut self, route: &Route, is_last: bool) -> Duration {
        let mut timeout = route.round_trip + RETRANSMISSION_TIMEOUT_MIN;
        let mut stall = if is_last { timeout } else { route.round_trip };
        while route.loses(1) {
            stall += timeout;
            timeout *= 2;
        }
        if self.recovered_at < Some(passed()) {
            self.window = (self.window * 7 / 10).max(WINDOW_MIN);
            self.recovered_at = Some(passed() + stall);
        }
        stall
    }
}
