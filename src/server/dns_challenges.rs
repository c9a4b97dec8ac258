//! Starts the parts that publish the challenges for certificates of nodes, and the names
//! with Funnel.

use std::sync::Arc;

use hydrascale_acme::dns_challenge::{
    FunnelNames, FunnelPublisher, NameServer, Provider, Publisher, Rfc2136,
};
use hydrascale_cluster::Cluster;
use hydrascale_config::{Config, DnsProviderConfig};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::clock::now;
use tokio::task::JoinSet;

/// Starts the name server and the cleanup. Without a configured provider there is no publisher, but
/// the cleanup still deletes the challenges and alarms of an earlier one.
pub(super) fn spawn(
    config: &Config,
    name_server: Option<NameServer>,
    cluster: &Cluster,
    streams: MapStreams,
    tasks: &mut JoinSet<()>,
) -> Option<Arc<Publisher>> {
    let publisher = Arc::new(Publisher::new(
        cluster.clone(),
        &config.dns.base_domain,
        provider(config),
    ));
    let funnel = FunnelNames {
        base_domain: config.dns.base_domain.clone(),
        addresses: config.funnel_addresses.clone(),
        basis_at: Arc::new(move |index| {
            let streams = streams.clone();
            Box::pin(async move { streams.basis_at(index).await })
        }),
    };
    let metrics = publisher.metrics().clone();
    if let Some(server) = name_server {
        server.spawn(cluster.clone(), funnel, metrics, tasks);
    } else if let Some(provider) = provider(config) {
        tasks.spawn(FunnelPublisher::new(cluster.clone(), funnel, provider, metrics).run());
    }
    let cleanup = Arc::clone(&publisher);
    tasks.spawn(async move { cleanup.run_cleanup(now).await });
    config.dns.certificates.then_some(publisher)
}

/// Returns the name servers outside the cluster, if they are configured.
pub(super) fn provider(config: &Config) -> Option<Box<dyn Provider>> {
    match config.dns_provider.as_ref() {
        Some(DnsProviderConfig::Rfc2136(server)) => {
            Some(Box::new(Rfc2136::new(server.clone(), now)))
        }
        Some(DnsProviderConfig::Builtin(_)) | None => None,
    }
}
