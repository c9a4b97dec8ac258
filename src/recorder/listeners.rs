//! Listeners that follow the addresses of `tailscaled`, and the health of its node.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hydrascale_sidecar::{NotRunning, RequestError, check_running};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use crate::http;
use crate::server::Recorder;

/// Port to which SSH servers send their sessions.
const PORT: u16 = 80;

/// Fields of `ipnstate.Status`. Go writes an empty list as null.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Status {
    backend_state: String,
    #[serde(rename = "TUN", default)]
    has_tun: bool,
    #[serde(rename = "TailscaleIPs")]
    addresses: Option<Vec<IpAddr>>,
    #[serde(rename = "Self")]
    own: Option<Node>,
}

#[derive(Deserialize)]
struct Node {
    #[serde(rename = "Tags")]
    tags: Option<Vec<String>>,
}

/// Reason why no server can reach the recorder.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreachable {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    NotRunning(#[from] NotRunning),
    #[error("this node needs a tag that the policy names as a recorder")]
    NoTag,
    #[error("cannot listen on {0}: {1}; run as root, or with the capability CAP_NET_BIND_SERVICE")]
    Denied(SocketAddr, io::Error),
    #[error("cannot listen on {0}: {1}; free the address, because servers send only to port 80")]
    Listen(SocketAddr, io::Error),
}

/// Open listeners. Dropping one leaves its connections open.
pub(crate) struct Listeners {
    recorder: Arc<Recorder>,
    /// True if `--listen` has named the addresses.
    is_fixed: bool,
    open: HashMap<SocketAddr, AbortOnDropHandle<()>>,
}

impl Listeners {
    /// Serves `fixed`. If that is empty, [`Self::follow`] chooses the addresses.
    pub(crate) fn new(recorder: Arc<Recorder>, fixed: Vec<(SocketAddr, TcpListener)>) -> Self {
        let mut listeners = Self { recorder, is_fixed: !fixed.is_empty(), open: HashMap::new() };
        for (address, listener) in fixed {
            listeners.serve(address, listener);
        }
        listeners
    }

    /// Adapts the listeners to the status of `tailscaled`. While that is not running, they stay.
    pub(crate) async fn follow(&mut self) -> Result<(), Unreachable> {
        let status: Status = self.recorder.tailscaled.get("status?peers=false").await?;
        check_running(&status.backend_state)?;
        if !self.is_fixed {
            self.listen_on(&addresses(&status)).await?;
        }
        if self.recorder.tailscaled.is_locked_out().await? {
            return Err(NotRunning::LockedOut.into());
        }
        let tags = status.own.and_then(|own| own.tags).unwrap_or_default();
        if tags.is_empty() { Err(Unreachable::NoTag) } else { Ok(()) }
    }

    async fn listen_on(&mut self, addresses: &[SocketAddr]) -> Result<(), Unreachable> {
        self.open.retain(|address, _| addresses.contains(address));
        let mut failures = Vec::new();
        for &address in addresses {
            if !self.open.contains_key(&address) {
                match TcpListener::bind(address).await {
                    Ok(listener) => self.serve(address, listener),
                    Err(error) => failures.push((address, error)),
                }
            }
        }
        // A host without IPv6 still has such an address in the status.
        let is_unused = |address: &SocketAddr, error: &io::Error| {
            address.is_ipv6() && error.kind() != io::ErrorKind::AddrInUse && !self.open.is_empty()
        };
        match failures.into_iter().find(|(address, error)| !is_unused(address, error)) {
            Some((address, error)) if error.kind() == io::ErrorKind::PermissionDenied => {
                Err(Unreachable::Denied(address, error))
            }
            Some((address, error)) => Err(Unreachable::Listen(address, error)),
            None => Ok(()),
        }
    }

    fn serve(&mut self, address: SocketAddr, listener: TcpListener) {
        tracing::info!(%address, "listening for sessions");
        let task = tokio::spawn(http::accept(Arc::clone(&self.recorder), listener));
        self.open.insert(address, AbortOnDropHandle::new(task));
    }
}

/// Returns the addresses at which connections from the tailnet arrive.
fn addresses(status: &Status) -> Vec<SocketAddr> {
    match status.has_tun {
        true => status.addresses.iter().flatten().map(|ip| SocketAddr::new(*ip, PORT)).collect(),
        // In userspace mode, tailscaled forwards both families to this address.
        false => vec![(Ipv4Addr::LOCALHOST, PORT).into()],
    }
}
