//! Detects a dead connection of another replica without pings of our own. The other replica pings
//! each of its connections, so a working one is never silent for long.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hydrascale_connections::Interceptor;
use hydrascale_runtime::timers::next_tick;
use tokio::io::{AsyncRead, ReadBuf};

/// Number of whole periods without bytes after which a connection is dead. They are counted, so
/// that a freeze of this process is only one of them.
const SILENT_PERIODS_MAX: u32 = 6;

/// Number of ticks since the last bytes of a connection.
#[derive(Default)]
pub(super) struct Silence(AtomicU32);

impl Silence {
    /// Resolves when the connection is dead.
    pub(super) async fn wait(&self, period: Duration) {
        loop {
            next_tick(period).await;
            if self.0.fetch_add(1, Ordering::Relaxed) >= SILENT_PERIODS_MAX {
                return;
            }
        }
    }
}

impl Interceptor for &Silence {
    fn poll_read(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(io).poll_read(cx, buffer);
        if read.is_ready() {
            self.0.store(0, Ordering::Relaxed);
        }
        read
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_connections::Intercepted;
    use tokio::io::{AsyncReadExt, repeat};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_dead_only_after_several_periods_without_bytes() {
        let silence = Silence::default();
        let period = Duration::from_secs(1);
        let mut connection = Intercepted::new(repeat(0), &silence);
        for _ in 0..3 {
            assert!(timeout(6 * period, silence.wait(period)).await.is_err());
            connection.read_u8().await.unwrap();
        }
        assert!(timeout(8 * period, silence.wait(period)).await.is_ok());
    }
}
