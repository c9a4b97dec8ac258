//! One simulated client: it registers its node, follows its map stream, and reconnects.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Error, Result, anyhow, bail};
use parking_lot::{Mutex, MutexGuard};
use rand::seq::SliceRandom as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::backoff::Backoff;
use super::message::{Digest, Message};
use super::netmap::Netmap;
use super::{Plan, Traffic};
use crate::limit::{DIAL_LIMIT, SILENCE_LIMIT, within};
use crate::noise::{CAPVER, Connection, MapStream, Overload, Server, StandardNode};

/// Compressed size from which decoding a message takes longer than a handshake, in bytes.
const LARGE_MESSAGE_BYTES: usize = 8 * 1024;

/// Client with its node. The fleet reads its status while its task runs.
pub(super) struct Client {
    plan: Arc<Plan>,
    server_key: [u8; 32],
    number: usize,
    status: Mutex<Status>,
}

/// State of a client.
pub(super) struct Status {
    pub(super) node: StandardNode,
    registered: bool,
    reported: bool,
    /// Connection of the open map stream.
    connection: Option<Connection>,
    /// Netmap of the open map stream.
    pub(super) netmap: Netmap,
    /// Time at which the open map stream delivered its full map.
    pub(super) full_map_at: Option<Instant>,
    /// Time of the last message that was not a keep-alive.
    pub(super) changed_at: Option<Instant>,
    /// Changed endpoints of peers with their time of arrival; `None` while they are not recorded.
    pub(super) arrivals: Option<Vec<(Digest, Instant)>>,
    pub(super) traffic: Traffic,
    /// Reason of the last failed attempt.
    pub(super) failure: Option<String>,
}

/// Refusal of a registration, which another attempt would not change.
#[derive(Debug, thiserror::Error)]
#[error("the server refused the registration: {0}")]
struct Refused(String);

impl Client {
    pub(super) fn new(
        plan: Arc<Plan>,
        server_key: [u8; 32],
        number: usize,
        node: StandardNode,
    ) -> Self {
        let status = Status {
            node,
            registered: false,
            reported: false,
            connection: None,
            netmap: Netmap::default(),
            full_map_at: None,
            changed_at: None,
            arrivals: None,
            traffic: Traffic::default(),
            failure: None,
        };
        Self { plan, server_key, number, status: Mutex::new(status) }
    }

    pub(super) fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    /// Registers the node and reports its endpoints, without a map stream.
    pub(super) async fn register(&self, server: &Server) -> Result<()> {
        let mut backoff = Backoff::new(self.plan.limit);
        loop {
            let attempt = async {
                let mut connection = self.open(server).await?;
                self.register_once(&mut connection).await?;
                self.report_once(connection).await
            };
            match attempt.await {
                Ok(()) => return Ok(()),
                Err(error) => self.retry(&mut backoff, error).await?,
            }
        }
    }

    /// Keeps a map stream open, and releases `turn` at the first full map. That map comes from
    /// `first`; after the loss of a stream the client tries all servers if it `reconnects`.
    pub(super) async fn run(
        &self,
        first: &Server,
        reconnects: bool,
        mut turn: Option<OwnedSemaphorePermit>,
    ) -> Result<Infallible> {
        let mut backoff = Backoff::new(self.plan.limit);
        let mut server = Some(first);
        loop {
            let Err(error) = self.attempt(server, &mut turn).await;
            if self.disconnect() {
                if !reconnects {
                    return Err(error.context(format!("lost the map stream from {first}")));
                }
                (backoff, server) = (Backoff::new(self.plan.limit), None);
            }
            self.retry(&mut backoff, error).await?;
        }
    }

    /// Changes an endpoint and reports it. Returns the new endpoints and the time of the request.
    pub(super) async fn change_endpoint(&self) -> Result<(Digest, Instant)> {
        self.change(StandardNode::change_endpoint).await
    }

    /// Changes the node and reports it. Returns its endpoints and the time of the request.
    pub(super) async fn change(
        &self,
        edit: impl FnOnce(&mut StandardNode),
    ) -> Result<(Digest, Instant)> {
        let (node, connection) = {
            let mut status = self.status();
            edit(&mut status.node);
            (status.node.clone(), status.connection.clone())
        };
        let mut connection = connection.context("the node is not connected")?;
        let sent = Instant::now();
        within(SILENCE_LIMIT, node.report(&mut connection)).await?;
        Ok((Digest::of_set(&node.endpoints()), sent))
    }

    /// Forgets the connection and the netmap. Returns true if the stream had delivered a full map.
    pub(super) fn disconnect(&self) -> bool {
        let mut status = self.status();
        status.connection = None;
        status.netmap = Netmap::default();
        status.full_map_at.take().is_some()
    }

    /// Sends the requests in the order of the official client, and then reads the stream.
    async fn attempt(
        &self,
        server: Option<&Server>,
        turn: &mut Option<OwnedSemaphorePermit>,
    ) -> Result<Infallible> {
        let mut connection = match server {
            Some(server) => self.open(server).await?,
            None => self.open_any().await?,
        };
        self.register_once(&mut connection).await?;
        let mut stream = within(SILENCE_LIMIT, self.stream(&mut connection)).await?;
        self.status().connection = Some(connection.clone());
        while self.status().full_map_at.is_none() {
            self.read(&mut stream).await?;
        }
        turn.take();
        let (never, ()) = tokio::try_join!(self.follow(stream), self.keep_reporting(connection))?;
        Ok(never)
    }

    async fn open(&self, server: &Server) -> Result<Connection> {
        let identity = self.node().identity;
        let opening = Connection::open(server, &self.server_key, &identity, CAPVER);
        let opened = within(DIAL_LIMIT, Box::pin(opening)).await;
        opened.with_context(|| format!("connect to {server}"))
    }

    /// Tries the servers in random order until one responds, as a load balancer would.
    async fn open_any(&self) -> Result<Connection> {
        let mut servers: Vec<&Server> = self.plan.servers.iter().collect();
        servers.shuffle(&mut rand::rng());
        let mut opened = Err(anyhow!("no server address given"));
        for server in servers {
            opened = self.open(server).await;
            if opened.as_ref().err().is_none_or(Error::is::<Overload>) {
                break;
            }
        }
        opened
    }

    async fn register_once(&self, connection: &mut Connection) -> Result<()> {
        if self.status().registered {
            return Ok(());
        }
        let node = self.node();
        let key = self.auth_key();
        let answer = within(SILENCE_LIMIT, node.register(connection, key)).await?;
        if !answer.error.is_empty() {
            bail!(Refused(answer.error));
        } else if !answer.authorized {
            bail!(Refused("the node needs a login or an approval".to_owned()));
        }
        self.status().registered = true;
        Ok(())
    }

    async fn stream(&self, connection: &mut Connection) -> Result<MapStream> {
        let node = self.node();
        let reported = self.status().reported;
        if reported { node.stream(connection).await } else { node.first_stream(connection).await }
    }

    async fn report_once(&self, mut connection: Connection) -> Result<()> {
        if !self.status().reported {
            within(SILENCE_LIMIT, self.node().report(&mut connection)).await?;
            self.status().reported = true;
        }
        Ok(())
    }

    /// Repeats a failed report without closing the stream, as the official client does.
    async fn keep_reporting(&self, connection: Connection) -> Result<()> {
        let mut backoff = Backoff::new(self.plan.limit);
        while let Err(error) = self.report_once(connection.clone()).await {
            self.retry(&mut backoff, error.context("report the endpoints")).await?;
        }
        Ok(())
    }

    async fn follow(&self, mut stream: MapStream) -> Result<Infallible> {
        let begin = Instant::now();
        let mut messages = 0_u64;
        loop {
            let last = Instant::now();
            self.read(&mut stream).await.with_context(|| {
                let age = begin.elapsed();
                let silence = last.elapsed();
                format!(
                    "{age:.1?} and {messages} messages after the full map, silent for {silence:.1?}"
                )
            })?;
            messages += 1;
        }
    }

    async fn read(&self, stream: &mut MapStream) -> Result<()> {
        let packed = within(SILENCE_LIMIT, stream.next_packed())
            .await?
            .context("the server ended the stream without an error")?;
        let now = Instant::now();
        if packed.len() >= LARGE_MESSAGE_BYTES {
            wait_for_decoder().await?;
        }
        let message = Message::decode(&packed)?;
        let mut status = self.status();
        status.traffic.messages += 1;
        let bytes = size_of::<u32>() + packed.len();
        status.traffic.bytes += bytes;
        if message.keep_alive {
            return Ok(());
        }
        status.netmap.apply(&message);
        status.changed_at = Some(now);
        if status.full_map_at.is_some() {
            status.traffic.deltas += 1;
        } else if message.node.is_some() {
            status.full_map_at = Some(now);
            status.traffic.full_map_bytes += bytes;
        }
        if let Some(arrivals) = &mut status.arrivals {
            arrivals.extend(message.changed_endpoints().map(|digest| (digest, now)));
        }
        Ok(())
    }

    /// Waits for the next attempt, or returns `error` if there is none.
    async fn retry(&self, backoff: &mut Backoff, error: Error) -> Result<()> {
        if error.is::<Refused>() {
            return Err(error);
        }
        self.status().traffic.retries += 1;
        self.status().traffic.refusals += usize::from(error.is::<Overload>());
        self.status().failure = Some(format!("{error:#}"));
        backoff.wait(error).await
    }

    fn node(&self) -> StandardNode {
        self.status().node.clone()
    }

    fn auth_key(&self) -> &str {
        &self.plan.auth_keys[self.plan.policy.auth_key_of(self.number, self.plan.size)]
    }
}

/// Lets the other tasks run before a large message is decoded. A real client answers pings while
/// others decode their netmaps; here thousands of netmaps would be ahead of its answer.
async fn wait_for_decoder() -> Result<()> {
    static TURNS: Semaphore = Semaphore::const_new(2);
    let _turn = TURNS.acquire().await?;
    tokio::task::yield_now().await;
    Ok(())
}
