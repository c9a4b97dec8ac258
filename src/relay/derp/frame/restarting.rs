//! `Restarting`: announces a restart of the relay. Official clients decode and ignore it.

use std::time::Duration;

use bytes::{BufMut, Bytes};

use super::{FrameType, Header};

/// `Restarting` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Restarting {
    /// Delay before the client reconnects; whole milliseconds, at most 49 days.
    pub(crate) reconnect_in: Duration,
    /// Period in which the client retries; whole milliseconds, at most 49 days.
    pub(crate) try_for: Duration,
}

impl Restarting {
    /// Encodes the frame.
    pub(crate) fn encode(self) -> Bytes {
        let mut frame = Header::start(FrameType::Restarting, 8);
        for duration in [self.reconnect_in, self.try_for] {
            frame.put_u32(u32::try_from(duration.as_millis()).unwrap_or(u32::MAX));
        }
        frame.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_matches_the_official_clients_vector() {
        let frame = Restarting {
            reconnect_in: Duration::from_millis(1),
            try_for: Duration::from_millis(2),
        };
        assert_eq!(&frame.encode()[..], &[0x15, 0, 0, 0, 8, 0, 0, 0, 1, 0, 0, 0, 2]);
    }
}
