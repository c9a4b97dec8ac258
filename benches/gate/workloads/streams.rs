//! Map streams whose frames are collected in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use hydrascale_cluster::Cluster;
use hydrascale_maps::map_stream::{FrameSink, MapKind, MapStreams, SinkError, StreamRequest};
use hydrascale_netmap::NetmapConfig;
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{MapResponse, decode};
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, interval_at, sleep, timeout};

use super::log::NOW;
use super::tailnet::{CAPVER, Tailnet};

/// Maximum number of frames that wait for [`Streams::receive`]; more than there are streams.
const FRAMES_MAX: usize = 4096;
/// Interval between steps, in which every change reaches the streams. All steps together must be
/// shorter than the keep-alive interval.
const STEP: Duration = Duration::from_secs(2);
/// Delay of all steps, so that no section coincides with the replica's periodic tasks.
const STEP_OFFSET: Duration = Duration::from_millis(210);

/// Frames with the numbers of the nodes that have received them.
#[derive(Default)]
pub(super) struct Frames(Vec<(usize, Bytes)>);

impl Frames {
    /// Returns the size of all frames, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|(_, frame)| frame.len()).sum()
    }

    /// Returns the numbers of the nodes that have received a frame.
    pub(super) fn receivers(&self) -> BTreeSet<usize> {
        self.0.iter().map(|(number, _)| *number).collect()
    }

    /// Checks that exactly these nodes have received one frame each, for whose messages `is_right`
    /// is true.
    pub(super) fn check(
        &self,
        receivers: &[usize],
        is_right: impl Fn(&[MapResponse]) -> bool,
    ) -> Result<()> {
        let mut numbers: Vec<usize> = self.0.iter().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        ensure!(
            numbers == receivers,
            "nodes {numbers:?} have received a frame, expected {receivers:?}"
        );
        // Decoding is slow under valgrind, and most frames are equal.
        let distinct: BTreeMap<_, _> = self.0.iter().map(|(to, frame)| (frame, to)).collect();
        for (frame, number) in distinct {
            let messages = messages(frame)?;
            ensure!(is_right(&messages), "node {number} has received {messages:?}");
        }
        Ok(())
    }
}

fn messages(mut frame: &[u8]) -> Result<Vec<MapResponse>> {
    let mut messages = Vec::new();
    while !frame.is_empty() {
        let len = frame.try_get_u32_le()? as usize;
        let payload = frame.split_off(..len).context("incomplete message")?;
        messages.push(decode(&zstd::decode_all(payload)?)?);
    }
    Ok(messages)
}

/// Client that accepts every frame at once.
struct Sink {
    number: usize,
    frames: mpsc::Sender<(usize, Bytes)>,
}

impl FrameSink for Sink {
    async fn send(&mut self, frame: Bytes) -> Result<(), SinkError> {
        let sent = self.frames.try_send((self.number, frame));
        sent.map_err(|_| SinkError::Closed)
    }

    async fn closed(&mut self) {
        std::future::pending().await
    }
}

/// Map streams of a replica. They end with the runtime.
pub(super) struct Streams {
    cluster: Cluster,
    server: MapStreams,
    sender: mpsc::Sender<(usize, Bytes)>,
    receiver: mpsc::Receiver<(usize, Bytes)>,
    steps: Interval,
}

impl Streams {
    /// Opens a stream for every node, and waits for the full maps.
    pub(super) async fn of_all(tailnet: &Tailnet) -> Result<Self> {
        let mut streams = Self::new(&tailnet.cluster);
        for (number, id) in tailnet.nodes.iter().enumerate() {
            streams.request(number, *id, MapKind::Stream);
        }
        let mut frames = streams.receive(tailnet.nodes.len()).await?;
        streams.settle(&mut frames).await;
        Ok(streams)
    }

    fn new(cluster: &Cluster) -> Self {
        let (sender, receiver) = mpsc::channel(FRAMES_MAX);
        Self {
            cluster: cluster.clone(),
            server: MapStreams::new(cluster.clone(), NetmapConfig::default().into(), || NOW),
            sender,
            receiver,
            steps: interval_at(Instant::now() + STEP + STEP_OFFSET, STEP),
        }
    }

    /// Starts a map request of a node.
    pub(super) fn request(&self, number: usize, node_id: NodeId, kind: MapKind) {
        let request = StreamRequest {
            node_id,
            kind,
            zstd: true,
            capver: CAPVER,
            stale: false,
            release: None,
            process: 0,
        };
        let server = self.server.clone();
        let state = self.cluster.state();
        let frames = self.sender.clone();
        let mut sink = Sink { number, frames };
        tokio::spawn(async move { server.serve(request, state, &mut sink).await });
    }

    /// Returns how often a change has woken a stream.
    pub(super) fn woken(&self) -> u64 {
        self.server.metrics().woken()
    }

    /// Waits for `count` frames, and then until all tasks are idle.
    pub(super) async fn receive(&mut self, count: usize) -> Result<Frames> {
        let mut frames = Vec::with_capacity(count);
        while frames.len() < count {
            let more = timeout(STEP, self.receiver.recv_many(&mut frames, count)).await;
            more.with_context(|| format!("received {} of {count} frames", frames.len()))?;
        }
        // The paused clock advances only when all tasks are idle.
        sleep(Duration::from_millis(1)).await;
        Ok(Frames(frames))
    }

    /// Waits for the next step, and adds the frames that were not received yet.
    pub(super) async fn settle(&mut self, frames: &mut Frames) {
        self.steps.tick().await;
        while let Ok(frame) = self.receiver.try_recv() {
            frames.0.push(frame);
        }
    }
}
