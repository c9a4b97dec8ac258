//! Budgets and load balancers of the public listeners.

use std::time::Duration;

use hydrascale_budget::{Budget, Limits};
use hydrascale_cluster::{Busiest, Cluster};
use hydrascale_config::ProxyProtocolConfig;
use hydrascale_net::acceptor::Acceptor;
use hydrascale_net::proxy_protocol::ProxySenders;
use hydrascale_runtime::timers::next_tick;
use hydrascale_types::TailnetId;

use crate::reload::Reloader;

/// Interval at which the credentials of open connections are checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Acceptors by listener. All but the relay's share one budget.
pub(crate) struct Acceptors {
    pub(crate) client: Acceptor,
    pub(crate) grpc: Acceptor,
    /// Port 80, for HTTP-01.
    pub(crate) challenges: Acceptor,
    pub(crate) relay: Acceptor,
}

impl Acceptors {
    pub(crate) fn new(reloader: &mut Reloader, limits: Limits) -> Self {
        let trusted_proxies = reloader.select(|config| config.listeners.trusted_proxies.clone());
        let mut acceptor =
            |budget: &Budget, senders: fn(&ProxyProtocolConfig) -> ProxySenders| Acceptor {
                budget: budget.clone(),
                senders: reloader.select(move |config| senders(&config.listeners.proxy_protocol)),
                trusted_proxies: trusted_proxies.clone(),
            };
        let [client, relay] = ["client", "relay"].map(|name| Budget::new(name, limits));
        Self {
            client: acceptor(&client, |all| all.client.clone()),
            grpc: acceptor(&client, |all| all.grpc.clone()),
            challenges: acceptor(&client, |_| ProxySenders::default()),
            relay: acceptor(&relay, |all| all.relay.clone()),
        }
    }

    /// Returns the task that makes connections anonymous whose credentials are no longer valid. The
    /// relay closes such connections itself. The task also reports the tailnets with the most connections.
    pub(crate) fn watch(&self, cluster: Cluster) -> impl Future<Output = ()> + use<> {
        let client = self.client.budget.clone();
        let relay = self.relay.budget.clone();
        async move {
            let mut checked = 0;
            loop {
                next_tick(RECHECK_INTERVAL).await;
                let index = cluster.applied_index();
                client.recheck(std::mem::replace(&mut checked, index) != index);
                let found = [busiest("connections", &client), busiest("relay_connections", &relay)];
                cluster.set_busiest_at_listeners(found.into_iter().flatten().collect());
            }
        }
    }
}

fn busiest(resource: &'static str, budget: &Budget) -> Option<Busiest> {
    let (tenant, count) = budget.largest_tenant()?;
    Some(Busiest { resource, tailnet: TailnetId(tenant), usage: count as u64 })
}
