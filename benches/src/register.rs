//! Registrations of new nodes.
//!
//! A Noise connection has one machine key, and a second registration with that key updates the same
//! node. So each new node needs its own connection.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::limit::{DIAL_LIMIT, SILENCE_LIMIT, within};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use crate::closed_loop::{Rate, closed_loop};

/// Number of concurrent handshakes of [`Registrations::connect`].
const HANDSHAKES: usize = 64;
/// Wait time until the server has processed the start of the last connections.
const SETTLE: Duration = Duration::from_millis(300);

/// Load test that registers new nodes in a closed loop.
#[derive(Clone, Debug)]
pub struct Registrations {
    /// Addresses of the replicas. Node `n` uses the one at `n` modulo their number.
    pub servers: Vec<SocketAddr>,
    /// Reusable pre-auth key.
    pub auth_key: String,
    /// Number of requests in flight.
    pub clients: usize,
    /// Number of nodes.
    pub count: usize,
    /// Seed of the nodes' keys. Each run on the same cluster needs another one.
    pub seed: u64,
}

/// Nodes whose connections are open. They stay open until this value is dropped.
pub struct Connected {
    clients: usize,
    nodes: Vec<(Connection, Registration)>,
}

/// Node that is not registered yet.
struct NewNode {
    server: SocketAddr,
    identity: Identity,
    registration: Registration,
}

impl Registrations {
    /// Returns the node keys of all nodes.
    pub fn node_keys(&self) -> impl Iterator<Item = String> {
        self.nodes().map(|node| node.identity.node_key())
    }

    /// Registers all nodes, each over a connection that is opened just before and closed after.
    pub async fn run(&self) -> Result<Rate> {
        let key = &self.server_key().await?;
        let requests = self.nodes().map(|node| async move {
            let (mut connection, registration) = node.connect(key).await?;
            register(&mut connection, &registration).await
        });
        closed_loop(self.clients, requests).await
    }

    /// Opens the connections of all nodes, so that a measurement does not include handshakes.
    pub async fn connect(&self) -> Result<Connected> {
        let key = self.server_key().await?;
        let handshakes = stream::iter(self.nodes()).map(|node| node.connect(&key));
        let nodes = handshakes.buffered(HANDSHAKES).try_collect().await?;
        tokio::time::sleep(SETTLE).await;
        Ok(Connected { clients: self.clients, nodes })
    }

    async fn server_key(&self) -> Result<[u8; 32]> {
        let first = *self.servers.first().context("no server address given")?;
        let key = within(DIAL_LIMIT, fetch_server_key(first)).await;
        key.with_context(|| format!("no control server at {first}"))
    }

    fn nodes(&self) -> impl Iterator<Item = NewNode> {
        let mut random = StdRng::seed_from_u64(self.seed);
        let servers = self.servers.iter().cycle().take(self.count);
        servers.enumerate().map(move |(number, server)| NewNode {
            server: *server,
            identity: Identity::generate(&mut random),
            registration: Registration {
                auth_key: self.auth_key.clone(),
                hostname: format!("load-{:x}-{number}", self.seed),
                ..Registration::default()
            },
        })
    }
}

impl Connected {
    /// Registers all nodes.
    pub async fn register(&mut self) -> Result<Rate> {
        let nodes = self.nodes.iter_mut();
        let requests = nodes.map(|(connection, registration)| register(connection, registration));
        closed_loop(self.clients, requests).await
    }
}

impl NewNode {
    async fn connect(self, key: &[u8; 32]) -> Result<(Connection, Registration)> {
        let connection =
            within(DIAL_LIMIT, Connection::open(self.server, key, &self.identity, CAPVER)).await?;
        Ok((connection, self.registration))
    }
}

async fn register(connection: &mut Connection, registration: &Registration) -> Result<()> {
    let answer = within(SILENCE_LIMIT, connection.register(registration)).await?;
    ensure!(answer.authorized, "registration refused: {}", answer.error);
    Ok(())
}
