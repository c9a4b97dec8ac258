//! Sending half of a client connection.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};

use hydrascale_net::write_progress::WriteProgress;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::{Duration, Instant, Sleep, sleep, timeout};

use super::batch::Batch;
use crate::derp::client::Client;
use crate::derp::close_reason::CloseReason;
use crate::derp::frame::Restarting;
use crate::derp::limits::{
    BATCHES_PER_TURN, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_JITTER, RESTART_RECONNECT_IN,
    RESTART_TRY_FOR, WRITE_STALL_TIMEOUT,
};
use crate::derp::metrics::RelayMetrics;

/// Writes the frames of the client's queue, and a keep-alive when nothing else was written for a
/// while.
pub(super) struct Writer<'a, W> {
    io: &'a mut W,
    progress: WriteProgress,
    client: &'a Client,
    metrics: &'a RelayMetrics,
    batch: Batch,
    keep_alive_after: Duration,
    last_write: Instant,
}

impl<'a, W: AsyncWrite + Unpin> Writer<'a, W> {
    /// Creates a writer with a randomized keep-alive interval.
    pub(super) fn new(
        io: &'a mut W,
        progress: WriteProgress,
        client: &'a Client,
        metrics: &'a RelayMetrics,
    ) -> Self {
        Self {
            io,
            progress,
            client,
            metrics,
            batch: Batch::default(),
            keep_alive_after: KEEP_ALIVE_INTERVAL + KEEP_ALIVE_JITTER.mul_f64(rand::random()),
            last_write: Instant::now(),
        }
    }

    /// Runs until the connection must close.
    pub(super) async fn run(mut self) -> CloseReason {
        let reason = self.run_until_closed().await.unwrap_or_else(|failure| failure);
        if reason == CloseReason::WriteStalled {
            self.metrics.write_timeouts.inc();
        }
        reason
    }

    async fn run_until_closed(&mut self) -> Result<CloseReason, CloseReason> {
        let mut timer = pin!(sleep(self.keep_alive_after));
        let mut batches = 0;
        loop {
            self.client.queue.take(&mut self.batch, Instant::now());
            match self.batch.closing() {
                Some(CloseReason::Draining) => return self.send_restarting().await,
                Some(reason) => return Ok(reason),
                None => {}
            }
            if self.batch.is_written() {
                self.flush().await?;
                self.idle(timer.as_mut()).await;
                batches = 0;
                continue;
            }
            self.write_batch().await?;
            batches += 1;
            if batches % BATCHES_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits for frames to write. Queues a keep-alive when none arrive in time. `timer` is reset
    /// only after it has fired, not after every write.
    async fn idle(&mut self, mut timer: Pin<&mut Sleep>) {
        let due = self.last_write + self.keep_alive_after;
        loop {
            if timer.is_elapsed() {
                timer.as_mut().reset(due);
            }
            tokio::select! {
                biased;
                () = self.client.queue.changed() => return,
                () = timer.as_mut() => {}
            }
            if timer.deadline() >= due {
                self.client.queue.shrink();
                self.batch.shrink();
                return self.client.queue.push_keep_alive();
            }
        }
    }

    async fn write_batch(&mut self) -> Result<(), CloseReason> {
        while !self.batch.is_written() {
            let slices = self.batch.slices();
            let written =
                with_stall_timeout(&self.progress, self.io.write_vectored(&slices)).await?;
            drop(slices);
            if written == 0 {
                return Err(CloseReason::Io(io::ErrorKind::WriteZero));
            }
            self.batch.advance(written);
        }
        self.last_write = Instant::now();
        self.batch.finish(self.metrics);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), CloseReason> {
        with_stall_timeout(&self.progress, self.io.flush()).await
    }

    /// Writes the queued frames and a `Restarting` frame.
    async fn send_restarting(&mut self) -> Result<CloseReason, CloseReason> {
        self.batch.push_restarting(Restarting {
            reconnect_in: RESTART_RECONNECT_IN,
            try_for: RESTART_TRY_FOR,
        });
        self.write_batch().await?;
        self.flush().await?;
        Ok(CloseReason::Draining)
    }
}

impl<W> Drop for Writer<'_, W> {
    /// Counts frames that were taken from the queue but perhaps not written as lost: the writer can
    /// be dropped at any await.
    fn drop(&mut self) {
        self.batch.fail(self.metrics);
    }
}

/// Runs a write to completion, as long as the transport makes progress.
async fn with_stall_timeout<T>(
    progress: &WriteProgress,
    write: impl Future<Output = io::Result<T>>,
) -> Result<T, CloseReason> {
    let mut write = pin!(write);
    loop {
        let before = progress.bytes();
        match timeout(WRITE_STALL_TIMEOUT, write.as_mut()).await {
            Ok(result) => return result.map_err(|error| CloseReason::Io(error.kind())),
            Err(_) if progress.bytes() == before => return Err(CloseReason::WriteStalled),
            Err(_) => {}
        }
    }
}
