//! Calls from a replica's code to the simulation that runs on this thread.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// The simulation, as far as a replica's code depends on it.
pub trait World: Sync {
    /// Returns a seed for the timeouts of elections.
    fn seed(&self) -> u64;

    /// Returns the time after which blocking work runs.
    fn work_delay(&self) -> Duration;

    /// Returns the duration of half a sync of the log.
    fn disk_delay(&self) -> Duration;

    /// Reports that a replica has given its vote. It must never return to an older one.
    fn promised(&self, replica: u64, vote: Vote);
}

/// Vote of a replica; a newer one is greater.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Vote(
    // The type of `log::codec::Vote`; `log` depends on this module.
    pub(crate) openraft::impls::Vote<openraft::impls::leader_id_adv::LeaderId<u64, u64>>,
);

/// Stream of bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// One end of a connection.
pub type Wire = Box<dyn Stream>;

/// Network interface of one start of a replica.
pub trait Network: Send + Sync {
    /// Connects to another replica; the caller sets the timeout.
    fn connect(&self, to: u64) -> BoxFuture<'_, io::Result<Wire>>;

    /// Waits for a connection, and returns it with the id of the replica at its other end.
    fn accept(&self) -> BoxFuture<'_, Option<(u64, Wire)>>;
}

thread_local! {
    static WORLD: Cell<Option<&'static dyn World>> = const { Cell::new(None) };
    static HOST: RefCell<Option<Arc<dyn Network>>> = const { RefCell::new(None) };
}

/// Starts a simulation on this thread. From now on replicas use tasks instead of threads.
pub fn enter(world: &'static dyn World) {
    WORLD.set(Some(world));
}

/// Returns the simulation of this thread.
pub(crate) fn current() -> Option<&'static dyn World> {
    WORLD.get()
}

/// Selects the simulated host that runs next on this thread. Its sockets use `network`, and its
/// databases are in memory.
pub fn select_host(network: Option<Arc<dyn Network>>) {
    HOST.set(network);
}

/// Returns the network of the simulated host that runs now.
pub(crate) fn host() -> Option<Arc<dyn Network>> {
    HOST.with_borrow(Clone::clone)
}

/// Returns the IP address of a simulated host, whose number must be less than 256.
pub(crate) fn ip_of(host: u64) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, host.to_le_bytes()[0])
}

/// Returns the number of the simulated host at `addr`.
pub(crate) fn host_at(addr: &str) -> io::Result<u64> {
    let parsed: SocketAddrV4 = addr.parse().map_err(io::Error::other)?;
    Ok(parsed.ip().octets()[3].into())
}
