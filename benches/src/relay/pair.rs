//! Two clients of a relay, of which one sends packets to the other.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hydrascale_kit::derp::frame::{Frame, Frames, RECV_PACKET, SEND_PACKET};
use hydrascale_kit::derp::{self, Node, Scheme, Target, Transport};
use tokio::time::timeout;

use super::packets::Packets;

/// Time without progress after which a server counts as failed.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);

/// Connections and packets of a pair.
pub(super) struct Pair {
    sender: Frames<Box<dyn Transport>>,
    receiver: Frames<Box<dyn Transport>>,
    destination: [u8; 32],
    /// Frame type and key with which a packet arrives.
    expected: (u8, [u8; 32]),
    packets: Packets,
}

/// Packets that arrived or were lost.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Latency of each packet that arrived.
    pub(super) latencies: Vec<Duration>,
    pub(super) lost: u64,
}

impl Pair {
    /// Connects a sender and a receiver. `dial` opens a connection to `target`.
    pub(super) async fn connect(
        target: Target,
        [sender, receiver]: &[Node; 2],
        window: usize,
        mut dial: impl AsyncFnMut() -> Result<Box<dyn Transport>>,
    ) -> Result<Self> {
        let mut open = async |node| match target.scheme {
            Scheme::Http | Scheme::Https => derp::open(dial().await?, target.address, node).await,
            Scheme::Proxy => Ok(Frames::new(dial().await?)),
        };
        Ok(Self {
            sender: unless_silent(open(sender)).await?,
            receiver: unless_silent(open(receiver)).await?,
            destination: receiver.key(),
            expected: match target.scheme {
                Scheme::Http | Scheme::Https => (RECV_PACKET, sender.key()),
                Scheme::Proxy => (SEND_PACKET, receiver.key()),
            },
            packets: Packets::new(window, &mut rand::rng()),
        })
    }

    /// Keeps the window full until `end`, and then waits for the packets in flight.
    pub(super) async fn run(&mut self, end: Instant) -> Result<Tally> {
        let mut tally = Tally::default();
        unless_silent(self.fill_window()).await?;
        while !self.packets.is_empty() {
            unless_silent(self.receive(&mut tally)).await?;
            if Instant::now() < end {
                unless_silent(self.fill_window()).await?;
            }
        }
        Ok(tally)
    }

    async fn fill_window(&mut self) -> Result<()> {
        while self.packets.has_room() {
            let (number, body) = self.packets.send(Instant::now());
            let parts = [&self.destination[..], &number, body];
            self.sender.send(SEND_PACKET, &parts).await?;
        }
        Ok(())
    }

    /// Waits for a packet, and checks it and all that were read with it. Skips other frames.
    async fn receive(&mut self, tally: &mut Tally) -> Result<()> {
        let before = tally.latencies.len();
        while tally.latencies.len() == before {
            let first = self.receiver.receive().await?;
            let now = Instant::now();
            self.check(&first, now, tally)?;
            while let Some(frame) = self.receiver.buffered()? {
                self.check(&frame, now, tally)?;
            }
        }
        Ok(())
    }

    fn check(&mut self, frame: &Frame, now: Instant, tally: &mut Tally) -> Result<()> {
        let (kind, key) = &self.expected;
        if frame.kind != *kind {
            return Ok(());
        }
        let packet =
            frame.payload.strip_prefix(key).context("packet has the key of another node")?;
        let arrival = self.packets.receive(packet, now)?;
        tally.latencies.push(arrival.latency);
        tally.lost += arrival.lost;
        Ok(())
    }
}

async fn unless_silent<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    let outcome = timeout(SILENCE_LIMIT, step).await.ok();
    outcome.with_context(|| format!("no response from the server within {SILENCE_LIMIT:?}"))?
}
