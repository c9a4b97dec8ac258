//! Arguments of the commands that start replicas.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

/// Options of commands that may create a new cluster.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct NewTailnetArgs {
    /// Start with an empty tailnet instead of importing headscale's database, and accept settings
    /// that are not supported; no effect on a replica with data
    #[arg(long)]
    pub(super) new_tailnet: bool,
}

/// Options of the demonstration cluster.
#[derive(Clone, Debug, Args)]
pub struct DemoArgs {
    /// Number of replicas, 1 to 7; each is a separate process
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub replicas: u8,
    /// Listen address for clients; connections are distributed over all replicas
    #[arg(long, default_value = "127.0.0.1:8080", value_name = "ADDR")]
    pub listen_addr: SocketAddr,
    /// Folder for the replicas' data [default: a temporary folder, deleted at exit]
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: Option<PathBuf>,
}
