//! Full maps and deltas of the test tailnet, and a model of the client that merges them.

#![allow(clippy::unwrap_used, clippy::new_without_default, reason = "fixtures of tests")]

pub mod backend;
pub mod client;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_state::testing::Tailnet;
use hydrascale_types::tailcfg::{self, MapResponse};
use hydrascale_types::{NodeId, Timestamp};

use super::{Delta, DeltaFrames, DeltaPlan, Encoding, FullMapBuilder, NetmapConfig, NetmapInput};
use crate::dns::DnsConfig;

/// Returns the frame with the full map of a viewer.
pub fn full_map_frame(
    input: &Arc<NetmapInput>,
    config: &NetmapConfig,
    viewer: NodeId,
    now: Timestamp,
    encoding: Encoding,
) -> Bytes {
    let builder = FullMapBuilder::new(Arc::clone(input), now);
    let viewer = input.state.node(viewer).unwrap();
    let (message, peers) = builder.message(config, viewer);
    let pages = builder
        .pages(viewer, &peers, encoding)
        .into_iter()
        .map(|(page, _)| builder.page(config, viewer.id, &page));
    FullMapBuilder::frame(&message, pages.collect(), encoding)
}

/// Returns the full map of a viewer, after encoding and decoding it.
pub fn full_map(
    input: &Arc<NetmapInput>,
    config: &NetmapConfig,
    viewer: NodeId,
    now: Timestamp,
    encoding: Encoding,
) -> MapResponse {
    let payload = full_map_frame(input, config, viewer, now, encoding)[4..].to_vec();
    let json = match encoding {
        Encoding::Raw => payload,
        Encoding::Zstd => zstd::stream::decode_all(&*payload).unwrap(),
    };
    tailcfg::decode(&json).unwrap()
}

/// Returns the frames that a viewer gets for a change.
pub fn frames_for(net: &Netmaps, delta: &Delta, viewer: NodeId, encoding: Encoding) -> DeltaFrames {
    let viewer = delta.netmap_input().state.node(viewer).unwrap();
    let plan = delta.plan(viewer.id);
    let shared = |part: &DeltaPlan| delta.frame(&net.config, part, encoding);
    delta.frames_for(&net.config, viewer, &plan, encoding, shared).0
}

/// Returns the configuration of the tailnet `net.example.com`.
pub fn config() -> NetmapConfig {
    NetmapConfig {
        tailnet_name: "net.example.com".to_owned(),
        dns: DnsConfig {
            magic_dns: true,
            base_domain: "net.example.com".to_owned(),
            extra_records_in_state: true,
            ..DnsConfig::default()
        },
        ..NetmapConfig::default()
    }
}

/// Test tailnet with the deltas of its commands.
pub struct Netmaps {
    /// Settings of the netmaps.
    pub config: NetmapConfig,
    tailnet: Tailnet,
    input: Arc<NetmapInput>,
}

impl Netmaps {
    /// Creates the users alice and bob, without nodes.
    pub fn new() -> Self {
        let start = "2026-11-21T02:00:00Z".parse().unwrap();
        let users = Tailnet::builder().at(start).user("alice").user("bob");
        Self::of(users.build())
    }

    /// Follows a tailnet from its present state.
    pub fn of(tailnet: Tailnet) -> Self {
        let mut netmaps =
            Self { config: config(), tailnet, input: Arc::new(NetmapInput::of(0, Arc::default())) };
        netmaps.take_delta();
        netmaps
    }

    /// Returns the changes since the last call.
    pub fn take_delta(&mut self) -> Delta {
        let state = Arc::new(self.state.clone());
        let change = self.take_change();
        let (next, change) = self.input.follow(self.index, state, change);
        let before = std::mem::replace(&mut self.input, Arc::new(next));
        Delta::new(before, self.netmap_input(), change, self.now)
    }

    /// Returns the input after the last delta.
    pub fn netmap_input(&self) -> Arc<NetmapInput> {
        Arc::clone(&self.input)
    }
}

impl Deref for Netmaps {
    type Target = Tailnet;

    fn deref(&self) -> &Tailnet {
        &self.tailnet
    }
}

impl DerefMut for Netmaps {
    fn deref_mut(&mut self) -> &mut Tailnet {
        &mut self.tailnet
    }
}
