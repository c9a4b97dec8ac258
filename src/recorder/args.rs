//! Arguments of `hydrascale recorder`.

use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use hydrascale_sidecar::DEFAULT_SOCKET;
use hydrascale_types::parse_prometheus_duration;
use tracing::level_filters::LevelFilter;

/// Settings of a recorder.
#[derive(Clone, Debug, clap::Args)]
pub struct RecorderArgs {
    /// TCP addresses to listen on, instead of port 80 of this node's addresses in the tailnet
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub(crate) listen: Vec<SocketAddr>,
    /// Socket of the tailscaled that is the recorder node
    #[arg(long, value_name = "PATH", default_value = DEFAULT_SOCKET)]
    pub(crate) tailscaled_socket: PathBuf,
    /// TCP address for /metrics and /health
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9092")]
    pub(crate) metrics_listen: SocketAddr,
    /// Directory for recordings that are not in the archive yet
    #[arg(long, value_name = "DIR", default_value = "/var/lib/hydrascale-recorder")]
    pub(crate) spool_dir: PathBuf,
    /// Maximum size of these recordings, in MiB
    #[arg(long, value_name = "MIB", default_value = "4096")]
    pub(crate) spool_size: NonZeroU32,
    /// Maximum number of open sessions
    #[arg(long, value_name = "COUNT", default_value = "4000")]
    pub(crate) sessions: NonZeroUsize,
    /// Maximum number of open sessions from one server [default: a quarter of --sessions]
    #[arg(long, value_name = "COUNT")]
    pub(crate) server_sessions: Option<NonZeroUsize>,
    /// Time for which a stop waits for open sessions; a second signal interrupts them at once
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = parse_prometheus_duration)]
    pub(crate) drain_timeout: Duration,
    /// Minimum level of log lines: error, warn, info or debug
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: LevelFilter,
}

impl RecorderArgs {
    pub(crate) fn sessions_per_sender(&self) -> usize {
        self.server_sessions.map_or_else(|| self.sessions.get().div_ceil(4), NonZeroUsize::get)
    }
}
