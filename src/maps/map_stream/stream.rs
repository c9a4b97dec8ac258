//! State machine of one map stream, without IO: computes the messages for a node from changes.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_netmap::{
    DeltaFrames, Encoding, NetmapConfig, NetmapInput, encode, encode_removal, logout_message,
    rebuild_message,
};
use hydrascale_state::{Node, State};
use hydrascale_types::tailcfg::{ControlDialPlan, MapResponse, PingRequest, TkaInfo};
use hydrascale_types::{NodeId, NodeKey, Release, Timestamp};

use super::duplicates;
use super::full_maps::SharedFullMap;
use super::notices::Notices;
use super::service_state::ServiceState;
use super::shared_delta::SharedDelta;

/// Map request of a client (`tailcfg.MapRequest`).
#[derive(Clone, Debug)]
pub struct StreamRequest {
    /// Node, identified by its keys.
    pub node_id: NodeId,
    /// Single map or stream.
    pub kind: MapKind,
    /// True if messages are compressed (`tailcfg.MapRequest.Compress`).
    pub zstd: bool,
    /// Capability version of the client.
    pub capver: u16,
    /// Release of the client. The stored Hostinfo may still have the one before an update.
    pub release: Option<Release>,
    /// True if the replica could not confirm that it was up to date when the request arrived.
    pub stale: bool,
    /// Number of the client's process (`state::Processes::number`).
    pub process: u64,
}

/// Number of messages that a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MapKind {
    /// One full map.
    Once,
    /// A full map and all later changes of it.
    Stream,
    /// One full map without peers, after which the client disables its outdated Tailnet Lock. It
    /// joins the current lock with its next request.
    Unlock,
}

/// State of a stream: its version, and the service state last reported to the client.
#[derive(Clone, Debug)]
pub(super) struct MapStream {
    request: StreamRequest,
    /// Key of the node when the stream started; the stream ends when the node gets another one.
    node_key: Option<NodeKey>,
    /// [`NetmapInput::version`] of the last message. No later change has concerned the client,
    /// apart from those in its queue.
    sent_version: u64,
    /// State in which the node was found; `None` after the first full map.
    found: Option<Arc<State>>,
    /// Input of the client's netmap, so that no list of sent peers is needed. `None` while the
    /// stream waits for a change, because it would keep an old state in memory.
    input: Option<Arc<NetmapInput>>,
    service: ServiceState,
    /// True if the last full map was for an expired node, which gets no deltas.
    is_expired: bool,
    /// True if the client has a wider packet filter than the one that it has stored.
    has_unstored_filter: bool,
    /// True if several clients run with the keys of the node.
    is_duplicated: bool,
    /// True if the client shows the warning about that.
    shows_duplicate: bool,
    /// Messages for the user that are due, and those that the client shows.
    notices: Notices,
    shown_notices: Notices,
    /// Time from which the node gets the warning about the expiry of its key.
    warn_at: Option<Timestamp>,
    /// True if the node has Funnel on. Its messages then also depend on the policy and the ingresses.
    has_funnel: bool,
    /// True until the client of a restored node has got [`Self::reconnect_relay`].
    needs_relay_reconnect: bool,
}

/// Next action of the driver.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Send this frame.
    Send(Bytes),
    /// Send these frames.
    SendEach(Vec<Bytes>),
    /// Send a full map, preceded by this frame.
    SendFullMap(Option<Bytes>),
    /// Send nothing.
    Idle,
    /// The node was deleted: send this frame and end the stream.
    SendLast(Bytes),
    /// Send this dial plan, and make the client dial again.
    HandOff(Bytes),
    /// The node has another key: end the stream.
    End,
}

impl Step {
    /// Returns the number of bytes to send.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Send(frame) | Self::SendLast(frame) | Self::HandOff(frame) => frame.len(),
            Self::SendEach(frames) => frames.iter().map(Bytes::len).sum(),
            Self::SendFullMap(first) => first.as_ref().map_or(0, Bytes::len),
            Self::Idle | Self::End => 0,
        }
    }
}

impl MapStream {
    /// Creates the stream of a node that `found` contains.
    pub(super) fn new(request: StreamRequest, found: Arc<State>) -> Self {
        let node = found.node(request.node_id);
        let node_key = node.map(|node| node.node_key);
        let needs_relay_reconnect = request.kind == MapKind::Stream
            && node.is_some_and(|node| found.is_newly_restored(node));
        Self {
            request,
            node_key,
            sent_version: 0,
            found: Some(found),
            input: None,
            service: ServiceState::Normal,
            is_expired: false,
            has_unstored_filter: false,
            is_duplicated: false,
            shows_duplicate: false,
            notices: Notices::default(),
            shown_notices: Notices::default(),
            warn_at: None,
            has_funnel: false,
            needs_relay_reconnect,
        }
    }

    pub(super) const fn request(&self) -> &StreamRequest {
        &self.request
    }

    pub(super) const fn encoding(&self) -> Encoding {
        if self.request.zstd { Encoding::Zstd } else { Encoding::Raw }
    }

    /// Returns the full map, preceded by the removal of the peers that it no longer has.
    pub(super) fn full_map(&mut self, shared: &SharedFullMap, service: ServiceState) -> Step {
        let builder = shared.builder();
        let config = shared.config();
        let input = &builder.input;
        let Some(viewer) = self.viewer(&input.state) else {
            return self.end(config, &input.state, builder.now);
        };
        let is_expired = builder.is_expired(viewer);
        let (mut message, mut peers) = if is_expired {
            (builder.expired_message(config, viewer), Vec::new())
        } else {
            builder.message(config, viewer)
        };
        if self.request.kind == MapKind::Unlock {
            message.tka_info = Some(TkaInfo::DISABLED);
            peers.clear();
        }
        // A full map removes no peers from the client's event bus, and an empty one none at all.
        let mut removed = self.sent_peers();
        removed.retain(|id| peers.binary_search_by_key(id, |peer| peer.id).is_err());
        self.is_duplicated = input.state.is_duplicated(viewer.id);
        self.update_notices(config, input, builder.now);
        let has_notices = self.notices != Notices::default();
        let has_own = self.is_duplicated || has_notices || self.has_new_warnings();
        if service.warns() || self.service.warns() || has_own {
            self.announce(service, &mut message);
        }
        self.needs_relay_reconnect &= !is_expired;
        if self.needs_relay_reconnect
            && let Some(regions) = message.derp_map.as_mut().and_then(|map| map.regions.as_mut())
        {
            for region in regions.values_mut() {
                region.region_name.push_str(" (reconnecting)");
            }
        }
        (self.service, self.is_expired) = (service, is_expired);
        self.sent_version = input.version();
        self.input = Some(Arc::clone(input));
        (self.found, self.has_unstored_filter) = (None, false);
        let full_map = shared.frame(viewer, &message, &peers, self.encoding());
        match encode_removal(removed, self.encoding()) {
            Some(removal) => Step::SendEach(vec![removal, full_map]),
            None => Step::Send(full_map),
        }
    }

    /// Returns the version of the last message.
    pub(super) const fn sent_version(&self) -> u64 {
        self.sent_version
    }

    /// Returns true if the client has received a full map.
    pub(super) const fn is_established(&self) -> bool {
        self.found.is_none()
    }

    /// Drops the input, when the client has all changes that concern it.
    pub(super) fn rest(&mut self) {
        self.input = None;
    }

    /// Continues at the input before the next change that concerns the client.
    pub(super) fn resume(&mut self, before: &Arc<NetmapInput>) {
        self.input.get_or_insert_with(|| Arc::clone(before));
    }

    /// Returns true if the client needs [`Self::store_filter`].
    pub(super) const fn has_unstored_filter(&self) -> bool {
        self.has_unstored_filter
    }

    /// Returns the message that makes the client store its packet filter.
    pub(super) fn store_filter(&mut self) -> Step {
        self.has_unstored_filter = false;
        Step::Send(encode(&rebuild_message(), self.encoding()))
    }

    /// Returns true if the client needs [`Self::reconnect_relay`].
    pub(super) const fn needs_relay_reconnect(&self) -> bool {
        self.needs_relay_reconnect
    }

    /// Returns the message that gives the regions their usual names again. The official client
    /// leaves its home relay when its node is deleted, and connects again only if the definition of
    /// the region changes (`magicsock.Conn.SetDERPMap`).
    pub(super) fn reconnect_relay(&mut self, input: &NetmapInput) -> Step {
        self.needs_relay_reconnect = false;
        let message = MapResponse { derp_map: Some(input.derp_map()), ..MapResponse::default() };
        Step::Send(encode(&message, self.encoding()))
    }

    /// Returns true if computing the step for a delta takes long.
    pub(super) fn is_heavy(&self, delta: &SharedDelta) -> bool {
        !self.is_expired && delta.is_heavy_for(self.request.node_id, self.encoding())
    }

    /// Returns the step that a delta requires.
    pub(super) fn delta(
        &mut self,
        config: &NetmapConfig,
        delta: &SharedDelta,
        now: Timestamp,
    ) -> Step {
        let input = delta.netmap_input();
        let Some((frames, has_unstored_filter)) = self.frames(config, delta, now) else {
            return self.end(config, &input.state, now);
        };
        let step = match frames {
            DeltaFrames::Empty => Step::Idle,
            DeltaFrames::Frames(frames) => Step::Send(frames),
            DeltaFrames::Pieces(pieces) => Step::SendEach(pieces),
            // `sent_version` does not change: the full map advances it.
            DeltaFrames::FullMap(first) => return Step::SendFullMap(first),
        };
        self.sent_version = input.version();
        self.input = Some(Arc::clone(input));
        self.has_unstored_filter |= has_unstored_filter;
        if self.has_funnel || delta.may_change_user_of(self.request.node_id) {
            self.update_notices(config, input, now);
        }
        if delta.changes_duplicates() {
            self.is_duplicated = input.state.is_duplicated(self.request.node_id);
        }
        step
    }

    /// Returns true if the warning about the node key is due. The timer for keep-alives expires every
    /// minute, so the warning needs none of its own.
    pub(super) fn is_key_warning_due(&self, now: Timestamp) -> bool {
        self.warn_at.is_some_and(|at| at <= now)
    }

    /// Computes the messages for the user.
    pub(super) fn update_notices(
        &mut self,
        config: &NetmapConfig,
        input: &NetmapInput,
        now: Timestamp,
    ) {
        let node = input.state.node(self.request.node_id);
        self.has_funnel = node.is_some_and(|node| node.hostinfo.ingress_enabled);
        let request = &self.request;
        (self.notices, self.warn_at) =
            Notices::of(config, input, request.node_id, request.release, now);
    }

    /// Returns the frames of a delta, and true if the client does not store their packet filter;
    /// `None` if the node was deleted or has another key.
    fn frames(
        &self,
        config: &NetmapConfig,
        delta: &SharedDelta,
        now: Timestamp,
    ) -> Option<(DeltaFrames, bool)> {
        // Every change of a node's expiry is a change of that node, so these frames have none.
        if !self.is_expired
            && let Some(shared) = delta.shared_frames(config, self.request.node_id, self.encoding())
        {
            return Some((shared, false));
        }
        let state = &delta.netmap_input().state;
        let viewer = self.viewer(state)?;
        Some(match (self.is_expired, viewer.is_expired(state.effective_now(now))) {
            (false, false) => delta.frames_for(config, viewer, self.encoding()),
            (true, true) => (DeltaFrames::Empty, false),
            (false, true) | (true, false) => (DeltaFrames::FullMap(None), false),
        })
    }

    /// Returns the message that reports a new service state to the client, if it needs one.
    pub(super) fn service(&mut self, service: ServiceState) -> Step {
        let warned = std::mem::replace(&mut self.service, service).warns();
        if service.warns() == warned {
            return Step::Idle;
        }
        self.warnings()
    }

    /// Returns true if the client needs [`Self::warnings`] after a delta.
    pub(super) fn has_new_warnings(&self) -> bool {
        self.is_duplicated != self.shows_duplicate || self.notices != self.shown_notices
    }

    /// Returns the message with the current warnings.
    pub(super) fn warnings(&mut self) -> Step {
        let mut message = MapResponse::default();
        self.announce(self.service, &mut message);
        Step::Send(encode(&message, self.encoding()))
    }

    /// Adds all warnings to a message: old clients replace the whole list.
    fn announce(&mut self, service: ServiceState, message: &mut MapResponse) {
        service.announce(message, self.request.capver);
        let showed = std::mem::replace(&mut self.shows_duplicate, self.is_duplicated);
        if showed || self.is_duplicated {
            duplicates::announce(self.is_duplicated, message, self.request.capver);
        }
        let shown = std::mem::replace(&mut self.shown_notices, self.notices.clone());
        self.notices.announce(&shown, message, self.request.capver);
        // Client 1.80 shows only the last entry of the list.
        if let Some(health) = message.health.as_mut().filter(|health| health.len() > 1) {
            *health = vec![health.join(" ")];
        }
    }

    /// Returns the message with a request to the client. It is a keep-alive, so that the client does
    /// not process its netmap again.
    pub(super) fn request_frame(&self, request: PingRequest) -> Bytes {
        let message =
            MapResponse { keep_alive: true, ping_request: Some(request), ..MapResponse::default() };
        encode(&message, self.encoding())
    }

    /// Returns the message with a dial plan. It is a keep-alive, so it may precede the full map.
    pub(super) fn dial_plan_frame(&self, plan: ControlDialPlan) -> Bytes {
        let message = MapResponse {
            keep_alive: true,
            control_dial_plan: Some(plan),
            ..MapResponse::default()
        };
        encode(&message, self.encoding())
    }

    /// Ends a stream whose node was deleted or has another key. The deletion is reported even
    /// before the first map: clients treat an answer without a message as a fault, and retry.
    fn end(&self, config: &NetmapConfig, state: &State, now: Timestamp) -> Step {
        let id = self.request.node_id;
        let sent = self.input.as_ref().map(|input| &input.state);
        let before = sent.or(self.found.as_ref());
        match before.and_then(|before| Some((before, before.node(id)?))) {
            Some((before, node)) if state.node(id).is_none() => {
                let message = logout_message(config, before, node, now);
                Step::SendLast(encode(&message, self.encoding()))
            }
            Some(_) | None => Step::End,
        }
    }

    /// Returns the peers that the client has.
    fn sent_peers(&self) -> Vec<NodeId> {
        let id = self.request.node_id;
        let input = self.input.iter().filter(|_| !self.is_expired);
        let peers = input.flat_map(|input| input.engine.peers(id));
        peers.collect()
    }

    /// Returns the node if it still has the key of this stream.
    fn viewer<'a>(&self, state: &'a State) -> Option<&'a Node> {
        state
            .node(self.request.node_id)
            .map(|node| &**node)
            .filter(|node| Some(node.node_key) == self.node_key)
    }
}
