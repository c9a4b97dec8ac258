//! Finds the addresses to which clients can move during an outage of this replica.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::Config;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_netmap::Alternatives;
use hydrascale_runtime::timers::next_tick;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Interval at which the replica checks for an outage.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of DNS lookups during an outage.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of DNS lookups at other times. The resolver may be unreachable during an outage.
const IDLE_LOOKUP_INTERVAL: Duration = Duration::from_mins(10);

/// Starts the tasks that maintain [`Cluster::alternatives`].
pub(super) fn spawn(config: &Config, cluster: Cluster, tasks: &mut JoinSet<()>) {
    let netmap = config.netmap();
    let records = Reloadable::default();
    tasks.spawn(resolve(config.server_url.host().to_owned(), cluster.clone(), records.clone()));
    tasks.spawn(async move {
        let id = cluster.replica_id();
        let find = || Alternatives::find(&cluster.state(), &netmap, id, &records.get(), is_local);
        loop {
            next_tick(CHECK_INTERVAL).await;
            let has_outage = cluster.refuses_requests() || !cluster.has_caught_up();
            cluster.alternatives().set(has_outage.then(find).flatten());
        }
    });
}

/// Keeps the last known addresses of `host` in `records`.
async fn resolve(host: String, cluster: Cluster, records: Reloadable<Vec<IpAddr>>) {
    loop {
        match lookup_host((host.as_str(), 0)).await {
            Ok(found) => records.replace(found.map(|addr| addr.ip()).collect()),
            Err(error) => tracing::debug!(host, %error, "cannot resolve the host of server_url"),
        }
        let due = Instant::now() + IDLE_LOOKUP_INTERVAL;
        next_tick(LOOKUP_INTERVAL).await;
        while !cluster.refuses_requests() && Instant::now() < due {
            next_tick(LOOKUP_INTERVAL).await;
        }
    }
}

fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}
