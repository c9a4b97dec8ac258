//! Access control of the relay by the node tables, and the removal of clients that lost access.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use hydrascale_cluster::{AppliedChange, Cluster};
use hydrascale_proto::state::v1::Quota;
use hydrascale_relay::derp::{Admission, DenyReason, RelayHandle, TailnetShare, Verdict};
use hydrascale_runtime::timers::ticks;
use hydrascale_state::{Change, Locator, State};
use hydrascale_types::{NodeKey, TailnetId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

/// Time limit for reading the latest state from the leader, because the node may have registered
/// with another replica just before. A client waits 10 s for its whole handshake.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which expired keys are checked, because no change announces an expiry while there is
/// no leader.
const EVICTION_INTERVAL: Duration = Duration::from_secs(10);

/// Admission of the nodes of all tailnets.
pub(crate) struct NodeAdmission {
    cluster: Cluster,
    verify_clients: bool,
    shares: Mutex<BTreeMap<TailnetId, Weak<TailnetShare>>>,
}

impl Admission for NodeAdmission {
    fn admit(&self, key: NodeKey, _source: IpAddr) -> BoxFuture<'_, Verdict> {
        async move {
            if self.is_open() {
                return Verdict::Allow;
            }
            if self.cluster.halted().is_some() {
                return Verdict::Deny(DenyReason::UnknownNode);
            }
            let verdict = self.verdict(&key);
            if verdict == Verdict::Allow {
                return verdict;
            }
            // The node may have registered or logged in through another replica just before.
            match timeout(CATCH_UP_TIMEOUT, self.cluster.linearizable()).await {
                Ok(Ok(_)) => self.verdict(&key),
                Ok(Err(_)) | Err(_) => verdict,
            }
        }
        .boxed()
    }

    /// A node that has just been removed belongs to no tailnet until its connection is closed.
    fn share(&self, key: &NodeKey) -> Option<Arc<TailnetShare>> {
        let Some(state) = self.tailnet_of(key) else {
            return (!self.is_open()).then(|| Arc::new(TailnetShare::new(TailnetId(u64::MAX))));
        };
        let quota = state.quota(Quota::RelayedBytesPerSecond)?;
        let mut shares = self.shares.lock();
        let share = shares
            .get(&state.id())
            .and_then(Weak::upgrade)
            .unwrap_or_else(|| Arc::new(TailnetShare::new(state.id())));
        share.set_quota(quota);
        shares.insert(state.id(), Arc::downgrade(&share));
        Some(share)
    }
}

impl NodeAdmission {
    pub(crate) fn new(cluster: Cluster, verify_clients: bool) -> Self {
        Self { cluster, verify_clients, shares: Mutex::default() }
    }

    /// Closes the connections of nodes that were removed or have lost their access.
    pub(crate) async fn evict(self: Arc<Self>, relay: RelayHandle) {
        let mut first = self.cluster.subscribe();
        let mut additional = self.cluster.subscribe_additional();
        let mut ticks = ticks(EVICTION_INTERVAL);
        loop {
            let received = tokio::select! {
                received = first.recv() => received,
                received = additional.recv() => received,
                _ = ticks.tick() => {
                    self.evict_all(&relay);
                    continue;
                }
            };
            match received.as_ref().map(|applied| (&applied.state, &applied.change)) {
                Err(RecvError::Closed) => return,
                _ if self.is_open() => {}
                Ok((state, AppliedChange::Change(change))) => {
                    evict_changed(state, change, &relay, self.cluster.now())
                }
                Ok((_, AppliedChange::Reset)) | Err(RecvError::Lagged(_)) => self.evict_all(&relay),
            }
        }
    }

    /// Checks all connections, and the quotas of their tailnets.
    fn evict_all(&self, relay: &RelayHandle) {
        let all = self.cluster.tailnets();
        let now = self.cluster.now();
        if !self.is_open() {
            relay.close_unless(|key, id| {
                all.get(id).is_some_and(|state| verdict_for(state, key, now) == Verdict::Allow)
            });
        }
        self.shares.lock().retain(|id, share| {
            let quota = all.get(*id).and_then(|state| state.quota(Quota::RelayedBytesPerSecond));
            share.upgrade().zip(quota).map(|(share, quota)| share.set_quota(quota)).is_some()
        });
    }

    /// `verify_clients: false` has no effect with several tailnets, which the relay must keep apart.
    fn is_open(&self) -> bool {
        !self.verify_clients && self.cluster.tailnets().is_single()
    }

    fn tailnet_of(&self, key: &NodeKey) -> Option<Arc<State>> {
        self.cluster.tailnets().holders(&Locator::Node(*key)).next().cloned()
    }

    fn verdict(&self, key: &NodeKey) -> Verdict {
        let verdict = |state: Arc<State>| verdict_for(&state, key, self.cluster.now());
        self.tailnet_of(key).map_or(Verdict::Deny(DenyReason::UnknownNode), verdict)
    }
}

fn verdict_for(state: &State, key: &NodeKey, now: Timestamp) -> Verdict {
    match state.node_by_node_key(key) {
        None => Verdict::Deny(DenyReason::UnknownNode),
        Some(node) if node.is_expired(state.effective_now(now)) => {
            Verdict::Deny(DenyReason::Expired)
        }
        Some(node) if !node.is_authorized() => Verdict::Deny(DenyReason::Unauthorized),
        Some(_) => Verdict::Allow,
    }
}

/// Closes the connections of the keys whose access a change has revoked.
fn evict_changed(state: &State, change: &Change, relay: &RelayHandle, now: Timestamp) {
    let nodes = change.nodes.iter().filter(|(_, node)| node.expiry);
    let keys = nodes.filter_map(|(id, _)| Some(&state.node(*id)?.node_key));
    for key in keys.chain(&change.retired_node_keys) {
        if verdict_for(state, key, now) != Verdict::Allow {
            relay.close_node(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_api::testing::TestTailnet;
    use hydrascale_net::clock::now;
    use hydrascale_proto::state::v1 as pb;
    use hydrascale_relay::derp::testing::TestRelay;
    use hydrascale_state::testing::{Tailnet, login};
    use hydrascale_types::NodeId;
    use serde_json::json;
    use tokio::task::JoinSet;

    use super::*;
    use crate::relay::tests::connect;

    #[test]
    fn a_node_of_a_suspended_user_loses_its_relay() {
        let mut net = Tailnet::builder().user("alice").nodes(1).build();
        let node = NodeId(1);
        let key = net.state.node(node).unwrap().node_key;
        net.suspend(1, true);
        let verdict = verdict_for(&net.state, &key, net.now);
        assert_eq!(verdict, Verdict::Deny(DenyReason::Unauthorized));
    }

    #[tokio::test]
    async fn a_suspension_closes_an_open_connection_before_the_next_periodic_check() {
        let tailnet = TestTailnet::new().await;
        let relay = TestRelay::start(|_| Verdict::Allow);
        let (key, closed) = connect(&relay).await;
        let (_, stranger_closed) = connect(&relay).await;
        let auth_id = format!("hskey-authreq-{:024}", 1);
        let login =
            pb::StartLogin { node_key: key.as_bytes().to_vec().into(), ..login(&auth_id, 1, 1) };
        let approval = pb::ApproveLogin {
            auth_id,
            user_id: 1,
            method: pb::RegisterMethod::Cli.into(),
            ..Default::default()
        };
        tailnet.user("alice").await;
        tailnet.propose(login).await;
        tailnet.propose(approval).await;
        let mut tasks = JoinSet::new();
        let admission = Arc::new(NodeAdmission::new(tailnet.cluster.clone(), true));
        tasks.spawn(admission.evict(relay.handle.clone()));
        // The first periodic check closes only the connection of the unknown node.
        stranger_closed.await;
        assert_eq!(verdict_for(&tailnet.cluster.state(), &key, now()), Verdict::Allow);
        tailnet.ok("POST", "/user/1/suspend", json!({})).await;
        timeout(EVICTION_INTERVAL / 2, closed).await.unwrap();
    }

    #[test]
    fn a_node_whose_expiry_was_announced_loses_its_relay_on_a_clock_that_is_behind() {
        let mut net = Tailnet::builder().user("alice").nodes(1).build();
        let node = NodeId(1);
        let key = net.state.node(node).unwrap().node_key;
        net.expire(node, Some(1000));
        net.tick_after(1000);
        let behind = net.now.saturating_sub(Duration::from_millis(50));
        let verdict = verdict_for(&net.state, &key, behind);
        assert_eq!(verdict, Verdict::Deny(DenyReason::Expired));
    }

    #[test]
    fn a_node_whose_expiry_was_not_announced_loses_its_relay_by_the_local_clock() {
        let mut net = Tailnet::builder().user("alice").nodes(1).build();
        let node = NodeId(1);
        let key = net.state.node(node).unwrap().node_key;
        net.expire(node, Some(1000));
        let later = net.now.saturating_add(Duration::from_millis(1000));
        assert_eq!(verdict_for(&net.state, &key, net.now), Verdict::Allow);
        let verdict = verdict_for(&net.state, &key, later);
        assert_eq!(verdict, Verdict::Deny(DenyReason::Expired));
    }
}
