//! TCP proxy for one link, which can simulate network faults.
//!
//! Each direction has its own mode, so a link can forward requests and block responses. Blocked
//! data is not lost: as with TCP on a real link, it is delivered when the link works again, if both
//! ends are still connected.

mod flow;

use std::{convert::Infallible, net::SocketAddr};

use anyhow::{Context as _, Result};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

pub use flow::{Flow, Latency, Modes};
use flow::{ResetConnection, forward_direction};

/// Listening proxy. Its connections are closed when it is dropped.
pub struct Proxy {
    address: SocketAddr,
    modes: watch::Sender<Modes>,
    _task: JoinSet<()>,
}

impl Proxy {
    /// Listens on `address` and forwards all connections to `target`, without faults at first.
    pub async fn start(address: SocketAddr, target: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("proxy cannot listen on {address}"))?;
        Self::with_listener(listener, target)
    }

    /// Like [`Self::start`], with an open listener.
    pub(super) fn with_listener(listener: TcpListener, target: SocketAddr) -> Result<Self> {
        let address = listener.local_addr()?;
        let (modes, receiver) = watch::channel(Modes::default());
        let mut task = JoinSet::new();
        task.spawn(serve(listener, target, receiver));
        Ok(Self { address, modes, _task: task })
    }

    /// Returns the listening address.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the modes of the link, also for open connections.
    pub fn set(&self, modes: Modes) {
        self.modes.send_replace(modes);
    }

    /// Returns the current modes.
    pub fn modes(&self) -> Modes {
        *self.modes.borrow()
    }
}

async fn serve(listener: TcpListener, target: SocketAddr, modes: watch::Receiver<Modes>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((client, _)) = accepted {
                    connections.spawn(forward(client, target, modes.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Forwards one connection until its end.
async fn forward(mut client: TcpStream, target: SocketAddr, mut modes: watch::Receiver<Modes>) {
    let connecting = async {
        // An error means that the proxy was dropped, and this task is about to be cancelled.
        modes.wait_for(Modes::connects).await.map_err(|_| ResetConnection)?;
        let server = TcpStream::connect(target).await?;
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        Ok::<_, ResetConnection>(server)
    };
    let Ok(mut server) = connecting.await else {
        reset(client);
        return;
    };
    let ended = {
        let (client_read, client_write) = client.split();
        let (server_read, server_write) = server.split();
        let requests =
            forward_direction(client_read, server_write, modes.clone(), |modes| modes.to_target);
        let responses =
            forward_direction(server_read, client_write, modes.clone(), |modes| modes.from_target);
        tokio::select! {
            ended = async { tokio::try_join!(requests, responses) } => ended.map(drop),
            Err(broken) = until_reset(&mut modes) => Err(broken),
        }
    };
    if ended.is_err() {
        reset(client);
        reset(server);
    }
}

async fn until_reset(modes: &mut watch::Receiver<Modes>) -> Result<Infallible, ResetConnection> {
    // Ends when the link is to be reset or the proxy was dropped.
    let _ = modes.wait_for(|modes| modes.reset).await;
    Err(ResetConnection)
}

/// Closes a connection with a TCP reset.
fn reset(stream: TcpStream) {
    // Fails if the connection is already closed.
    let _ = stream.set_zero_linger();
    drop(stream);
}

#[cfg(test)]
mod tests;
