//! Arguments of the commands that start replicas.

use clap::Args;

/// Options of commands that may create a new cluster.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct NewTailnetArgs {
    /// Start with an empty tailnet instead of importing headscale's database, and accept settings
    /// that are not supported; no effect on a replica with data
    #[arg(long)]
    pub(super) new_tailnet: bool,
}
