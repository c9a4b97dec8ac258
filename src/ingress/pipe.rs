//! Copy of the bytes of one connection, in both directions.

use std::io;
use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, sink, split};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::metrics::{Metrics, Refusal};
use crate::usage::Slot;

/// Time after which a connection without traffic is closed. Its client or node may have vanished.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Time for which a client may still send after its node has closed. Closing a socket with unread
/// bytes resets it, and the client would lose the end of the response.
const LINGER: Duration = Duration::from_secs(5);
/// Sizes of the buffer of one direction. It grows while reads fill it, so idle connections are small.
const BUFFER_BYTES_MIN: usize = 4 * 1024;
const BUFFER_BYTES_MAX: usize = 64 * 1024;

/// Connection that is passed to a node.
pub(crate) struct Pipe<'a> {
    slot: Slot<'a>,
    metrics: &'a Metrics,
    active_at: Mutex<Instant>,
}

impl<'a> Pipe<'a> {
    pub(crate) fn new(slot: Slot<'a>, metrics: &'a Metrics) -> Self {
        Self { slot, metrics, active_at: Mutex::new(Instant::now()) }
    }

    /// Sends `first` to the node, and copies until both sides have closed. An error of either side
    /// counts as its end.
    pub(crate) async fn run(
        &self,
        first: &[u8],
        client: impl AsyncRead + AsyncWrite,
        node: impl AsyncRead + AsyncWrite,
    ) -> Result<(), Refusal> {
        let (from_client, mut to_client) = split(client);
        let (mut from_node, mut to_node) = split(node);
        let mut from_client = first.chain(from_client);
        let Metrics { received, sent, .. } = self.metrics;
        let mut inbound = pin!(async {
            if self.copy(&mut from_client, &mut to_node, received).await.is_err() {
                let _ = to_node.shutdown().await;
                let _ = self.copy(&mut from_client, &mut sink(), received).await;
            }
        });
        let mut outbound = pin!(self.copy(&mut from_node, &mut to_client, sent));
        let both = async {
            tokio::select! {
                () = &mut inbound => drop(outbound.await),
                _ = &mut outbound => drop(timeout(LINGER, inbound).await),
            }
        };
        tokio::select! {
            () = both => Ok(()),
            () = self.idle() => Err(Refusal::Idle),
        }
    }

    async fn copy(
        &self,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        counter: &Counter,
    ) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES_MIN];
        loop {
            let len = from.read(&mut buffer).await?;
            if len == 0 {
                return to.shutdown().await;
            }
            let now = Instant::now();
            let wait = self.slot.charge(len, now);
            *self.active_at.lock() = now + wait;
            if !wait.is_zero() {
                self.metrics.delays.inc();
                sleep(wait).await;
            }
            counter.inc_by(len as u64);
            to.write_all(&buffer[..len]).await?;
            if len == buffer.len() && len < BUFFER_BYTES_MAX {
                buffer.resize(len * 2, 0);
            }
        }
    }

    /// Resolves when neither direction has had traffic for [`IDLE_TIMEOUT`].
    async fn idle(&self) {
        loop {
            let deadline = *self.active_at.lock() + IDLE_TIMEOUT;
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use tokio::io::duplex;

    use super::*;
    use crate::tests::args;
    use crate::usage::Usage;

    fn pipe<'a>(usage: &'a Usage, metrics: &'a Metrics) -> Pipe<'a> {
        let source = IpAddr::from([192, 0, 2, 1]).into();
        Pipe::new(usage.admit(source, "node").unwrap(), metrics)
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_arrives_complete_and_at_the_allowed_rate_after_the_node_has_closed() {
        let usage = Usage::new(args("--source-rate 8").limits);
        let metrics = Metrics::default();
        let ((mut client, outer), (inner, mut node)) = (duplex(100_000), duplex(100_000));
        let response = vec![7; 3_000_000];
        let serve = async {
            assert_eq!(node.read_u16().await.unwrap(), 0x0102);
            node.write_all(&response).await.unwrap();
            drop(node);
        };
        let fetch = async {
            let start = Instant::now();
            let mut body = Vec::new();
            client.read_to_end(&mut body).await.unwrap();
            client.write_all(b"late").await.unwrap();
            (body, start.elapsed())
        };
        let pipe = pipe(&usage, &metrics);
        let (ended, (), (body, time)) = tokio::join!(pipe.run(&[1, 2], outer, inner), serve, fetch);
        assert!(ended.is_ok() && body == response);
        assert!((2900..3100).contains(&time.as_millis()), "{time:?}");
        assert_eq!(metrics.sent.get(), 3_000_000);
    }

    #[tokio::test(start_paused = true)]
    async fn traffic_in_one_direction_postpones_the_idle_timeout() {
        let usage = Usage::new(args("").limits);
        let metrics = Metrics::default();
        let ((_client, outer), (inner, mut node)) = (duplex(100), duplex(100));
        let start = Instant::now();
        let write = async {
            sleep(IDLE_TIMEOUT / 2).await;
            node.write_u8(1).await.unwrap();
        };
        let pipe = pipe(&usage, &metrics);
        let (ended, ()) = tokio::join!(pipe.run(&[], outer, inner), write);
        assert_eq!(ended, Err(Refusal::Idle));
        assert_eq!(start.elapsed().as_secs(), IDLE_TIMEOUT.as_secs() * 3 / 2);
    }
}
