//! Delta with the messages that several viewers share.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_netmap::{
    Audience, Delta, DeltaFrames, DeltaPlan, Encoding, Group, NetmapConfig, NetmapInput,
};
use hydrascale_state::Node;
use hydrascale_types::NodeId;

use super::once_map::OnceMap;

/// Delta with its encodings, each computed on first use.
#[derive(Debug)]
pub(super) struct SharedDelta {
    delta: Delta,
    audience: Audience,
    /// True if computing the audience exceeded its work limit.
    pub(super) is_over_limit: bool,
    groups: OnceMap<Group, Arc<Common>>,
    /// The values of `groups` by plan: many groups have equal plans.
    commons: OnceMap<DeltaPlan, Arc<Common>>,
}

/// Encodings for all viewers with the same plan.
#[derive(Debug)]
struct Common {
    plan: DeltaPlan,
    /// `None` if there is nothing to send.
    frames: OnceMap<Encoding, Option<Bytes>>,
}

impl SharedDelta {
    /// Computes the audience, which can take as long as the delta.
    pub(super) fn new(delta: Delta) -> Self {
        let meter = Audience::meter();
        let audience = delta.audience_within(&meter);
        Self {
            audience,
            is_over_limit: meter.is_exceeded(),
            delta,
            groups: OnceMap::default(),
            commons: OnceMap::default(),
        }
    }

    /// Returns the input after the change.
    pub(super) const fn netmap_input(&self) -> &Arc<NetmapInput> {
        self.delta.netmap_input()
    }

    pub(super) const fn delta(&self) -> &Delta {
        &self.delta
    }

    pub(super) const fn audience(&self) -> &Audience {
        &self.audience
    }

    /// Returns true if several clients have started or stopped using one node.
    pub(super) const fn changes_duplicates(&self) -> bool {
        self.delta.changes_duplicates()
    }

    /// Returns true if the viewer may have another user, or a changed one.
    pub(super) fn may_change_user_of(&self, viewer: NodeId) -> bool {
        self.delta.may_change_user_of(viewer)
    }

    /// Returns true if computing the viewer's message takes so long that it would delay other
    /// tasks.
    pub(super) fn is_heavy_for(&self, viewer: NodeId, encoding: Encoding) -> bool {
        let made = || {
            let common = self.groups.get(&self.delta.group(viewer));
            common.is_some_and(|common| {
                common.plan.is_too_long() || common.frames.get(&encoding).is_some()
            })
        };
        self.delta.may_change_own_results_of(viewer)
            || self.delta.may_encode_peers_for(viewer)
            || (self.delta.is_heavy_for(viewer) && !made())
    }

    /// Returns the frames for a viewer if they are the same for its whole group, which needs no
    /// lookup of its node.
    pub(super) fn shared_frames(
        &self,
        config: &NetmapConfig,
        viewer: NodeId,
        encoding: Encoding,
    ) -> Option<DeltaFrames> {
        self.delta.is_shared_with(viewer).then(|| {
            let common = self.common(viewer);
            let make = || self.delta.frame(config, &common.plan, encoding);
            DeltaFrames::of(common.frames.get_or_make(encoding, make))
        })
    }

    /// Returns the result of [`Delta::frames_for`].
    pub(super) fn frames_for(
        &self,
        config: &NetmapConfig,
        viewer: &Node,
        encoding: Encoding,
    ) -> (DeltaFrames, bool) {
        let common = self.common(viewer.id);
        let plan = &common.plan;
        let shared = |part: &DeltaPlan| {
            let of_part = (part != plan).then(|| self.common_of(part.clone()));
            let common = of_part.as_ref().unwrap_or(&common);
            let make = || self.delta.frame(config, part, encoding);
            common.frames.get_or_make(encoding, make)
        };
        self.delta.frames_for(config, viewer, plan, encoding, shared)
    }

    fn common(&self, viewer: NodeId) -> Arc<Common> {
        let make = || self.common_of(self.delta.plan(viewer));
        self.groups.get_or_make(self.delta.group(viewer), make)
    }

    fn common_of(&self, plan: DeltaPlan) -> Arc<Common> {
        self.commons
            .get_or_make(plan.clone(), || Arc::new(Common { plan, frames: OnceMap::default() }))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_netmap::testing::Netmaps;
    use hydrascale_proto::state::v1 as pb;
    use hydrascale_state::testing::endpoints;

    use super::*;

    /// Two nodes of alice and two of bob: all see each other, and each user's nodes have full
    /// access to each other.
    const OWN: &str = r#"{"acls": [
        {"action": "accept", "src": ["*"], "dst": ["*:22"]},
        {"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self:*"]},
    ]}"#;

    fn tailnet() -> Netmaps {
        let mut net = Netmaps::new();
        for (device, user) in [(1, "alice"), (2, "alice"), (3, "bob"), (4, "bob")] {
            net.join(device, device + 10, user).unwrap();
        }
        net.set_policy(OWN);
        net.take_delta();
        net
    }

    fn moved(net: &mut Netmaps) -> SharedDelta {
        let update =
            pb::UpdateNode { endpoints: Some(endpoints(&["192.0.2.1:1"])), ..Default::default() };
        net.update(NodeId(2), update);
        SharedDelta::new(net.take_delta())
    }

    fn frame(net: &Netmaps, delta: &SharedDelta, viewer: u64, encoding: Encoding) -> Bytes {
        let viewer = delta.netmap_input().state.node(NodeId(viewer)).unwrap();
        match delta.frames_for(&net.config, viewer, encoding).0 {
            DeltaFrames::Frames(frame) => frame,
            other @ (DeltaFrames::Empty | DeltaFrames::Pieces(_) | DeltaFrames::FullMap(_)) => {
                panic!("expected a frame, got {other:?}")
            }
        }
    }

    #[test]
    fn a_patch_is_encoded_once_for_all_but_the_node_that_it_is_about() {
        let mut net = tailnet();
        let delta = moved(&mut net);
        let own = delta.netmap_input().state.node(NodeId(2)).unwrap();
        assert_eq!(delta.frames_for(&net.config, own, Encoding::Zstd).0, DeltaFrames::Empty);
        let frames = [1, 3, 4].map(|id| frame(&net, &delta, id, Encoding::Zstd));
        assert!(frames.iter().all(|frame| frame.as_ptr() == frames[0].as_ptr()));
        let raw = frame(&net, &delta, 1, Encoding::Raw);
        assert_eq!(
            &raw[4..],
            br#"{"PeersChangedPatch":[{"NodeID":2,"Endpoints":["192.0.2.1:1"]}]}"#
        );
    }

    #[test]
    fn owners_who_are_told_the_same_share_one_encoding() {
        let mut net = tailnet();
        let delta = moved(&mut net);
        for viewer in [1, 3, 4] {
            frame(&net, &delta, viewer, Encoding::Raw);
        }
        assert_eq!((delta.groups.len(), delta.commons.len()), (1, 1));
    }

    #[test]
    fn only_what_the_policy_changes_is_heavy_and_only_until_it_is_made() {
        let mut net = tailnet();
        for device in 100..170 {
            net.join(device, device, "alice").unwrap();
        }
        net.take_delta();
        let light = moved(&mut net);
        assert!(!light.is_heavy_for(NodeId(1), Encoding::Raw));
        // Another node of bob: all nodes see it, and bob's nodes admit it.
        net.join(5, 15, "bob").unwrap();
        let heavy = SharedDelta::new(net.take_delta());
        assert!(heavy.is_heavy_for(NodeId(1), Encoding::Raw));
        let viewer = heavy.netmap_input().state.node(NodeId(1)).unwrap();
        heavy.frames_for(&net.config, viewer, Encoding::Raw);
        let own = heavy.delta.may_change_own_results_of(NodeId(2));
        assert_eq!(heavy.is_heavy_for(NodeId(2), Encoding::Raw), own);
        assert!(heavy.is_heavy_for(NodeId(3), Encoding::Raw), "has a new filter");
    }

    #[test]
    fn viewers_with_few_peers_do_not_queue_for_a_revocation() {
        let mut net = tailnet();
        net.delete(NodeId(4));
        let delta = SharedDelta::new(net.take_delta());
        assert!(!delta.is_heavy_for(NodeId(1), Encoding::Raw));
    }
}
