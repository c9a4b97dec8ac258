//! The real client port, map streams and API of a simulated replica.

use std::sync::Arc;

use axum::Router;
use hydrascale_api::ApiState;
use hydrascale_archive::Archive;
use hydrascale_cluster::Cluster;
use hydrascale_config::PolicyMode;
use hydrascale_control::in_memory::{self, Identity};
use hydrascale_control::{Control, ControlMetrics, ControlOptions};
use hydrascale_delivery::WebhookOptions;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::acceptor::Acceptor;
use hydrascale_net::clock::Clock;
use hydrascale_net::version::VersionInfo;
use hydrascale_netmap::{NetmapConfig, testing};
use hydrascale_runtime::tasks::joined;
use tokio::io::{DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::cluster::world;

/// Number of connections that wait while their replica is frozen.
const BACKLOG: usize = 256;
/// Bytes in flight in each direction of a connection.
const BUFFER: usize = 16 * 1024;

/// Entry points of a running replica.
#[derive(Clone)]
pub(crate) struct Services {
    connections: mpsc::Sender<(DuplexStream, Identity)>,
    pub(crate) api: Router,
    pub(crate) archive: Archive,
}

impl Services {
    /// Starts the services on the host of a replica; they end with `tasks`.
    pub(crate) fn start(cluster: &Cluster, tasks: &mut JoinSet<()>) -> Self {
        let streams = MapStreams::new(cluster.clone(), config().into(), cluster.clock());
        let mode = PolicyMode::Database.into();
        let webhooks = WebhookOptions::for_tests();
        let api = ApiState::remote(cluster, &streams, mode, &webhooks);
        let options = ControlOptions {
            clock: Clock::new(cluster.clock()),
            ..ControlOptions::new("https://net.example.com", VersionInfo::default())
        };
        let metrics = ControlMetrics::default();
        let control = Control::new(cluster.clone(), streams.clone(), options, metrics);
        let (connections, backlog) = mpsc::channel(BACKLOG);
        tasks.spawn(async move {
            let fault = tokio::select! {
                biased;
                fault = streams.ended() => fault,
                fault = control.ended() => fault,
                () = accept(&control, backlog) => return,
            };
            world::violation(fault);
        });
        Self { connections, archive: api.archive.clone(), api: hydrascale_api::router(api) }
    }

    /// Opens a connection to the client port; `None` if it is refused.
    pub(super) fn connect(&self, identity: Identity) -> Option<DuplexStream> {
        let (near, far) = duplex(BUFFER);
        self.connections.try_send((far, identity)).ok()?;
        Some(near)
    }
}

async fn accept(control: &Control, mut backlog: mpsc::Receiver<(DuplexStream, Identity)>) {
    let acceptor = Arc::new(Acceptor::default());
    let mut sessions = JoinSet::new();
    while let Some((io, identity)) = backlog.recv().await {
        let control = control.clone();
        let acceptor = Arc::clone(&acceptor);
        sessions.spawn(async move { in_memory::serve(control, &acceptor, io, identity).await });
        while let Some(ended) = sessions.try_join_next() {
            joined(ended);
        }
    }
}

/// Returns the configuration of the netmaps of all replicas.
pub(crate) fn config() -> NetmapConfig {
    let mut config = testing::config();
    config.dns.certificates = true;
    config.replicas_serve_server_url = true;
    config.lists_replicas = true;
    config
}
