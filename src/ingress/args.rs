//! Arguments of `hydrascale ingress`.

use std::net::{AddrParseError, SocketAddr};
use std::num::{NonZeroU16, NonZeroU32, NonZeroUsize, ParseIntError};
use std::path::PathBuf;
use std::str::FromStr;

use hydrascale_sidecar::DEFAULT_SOCKET;
use ipnet::IpNet;
use tracing::level_filters::LevelFilter;

/// Settings of an ingress.
#[derive(Clone, Debug, clap::Args)]
pub struct IngressArgs {
    /// TCP addresses to listen on; append =PORT if clients connect to another port
    #[arg(
        long,
        value_name = "ADDRESS[=PORT]",
        value_delimiter = ',',
        default_value = "0.0.0.0:443,0.0.0.0:8443,0.0.0.0:10000"
    )]
    pub(crate) listen: Vec<Listen>,
    /// Socket of the tailscaled that is the ingress node
    #[arg(long, value_name = "PATH", default_value = DEFAULT_SOCKET)]
    pub(crate) tailscaled_socket: PathBuf,
    /// TCP address for /metrics and /health
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9091")]
    pub(crate) metrics_listen: SocketAddr,
    /// Networks of load balancers that send the PROXY protocol
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    pub(crate) proxy_protocol: Vec<IpNet>,
    #[command(flatten)]
    pub(crate) limits: Limits,
    /// Minimum level of log lines: error, warn, info or debug
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: LevelFilter,
}

/// Limits on the connections that are passed to nodes.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Limits {
    /// Maximum number of open connections
    #[arg(long, value_name = "COUNT", default_value = "10000")]
    pub(crate) connections: NonZeroUsize,
    /// Maximum number of open connections to one node
    #[arg(long, value_name = "COUNT", default_value = "2000")]
    pub(crate) node_connections: NonZeroUsize,
    /// Maximum number of open connections from one public IPv4 address or IPv6 /48 network
    #[arg(long, value_name = "COUNT", default_value = "100")]
    pub(crate) source_connections: NonZeroUsize,
    /// Maximum traffic of one node, both directions together, in Mbit/s
    #[arg(long, value_name = "MBIT", default_value = "1000")]
    pub(crate) node_rate: NonZeroU32,
    /// Maximum traffic of one public IPv4 address or IPv6 /48 network, in Mbit/s
    #[arg(long, value_name = "MBIT", default_value = "200")]
    pub(crate) source_rate: NonZeroU32,
}

/// Address of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listen {
    pub(crate) address: SocketAddr,
    /// Port that clients connect to, and that the policy and the node name.
    pub(crate) public_port: u16,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ListenError {
    #[error("expected an address with a port, such as 0.0.0.0:443 or [::]:443")]
    Address(#[from] AddrParseError),
    #[error("expected a port from 1 to 65535 after =")]
    Port(#[from] ParseIntError),
}

impl FromStr for Listen {
    type Err = ListenError;

    fn from_str(text: &str) -> Result<Self, ListenError> {
        let (address, port) = match text.split_once('=') {
            Some((address, port)) => (address, Some(port.parse::<NonZeroU16>()?)),
            None => (text, None),
        };
        let address: SocketAddr = address.parse()?;
        Ok(Self { address, public_port: port.map_or_else(|| address.port(), NonZeroU16::get) })
    }
}
