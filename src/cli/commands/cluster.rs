//! The `cluster` commands that change the members of a running cluster or show its status.

mod conflicts;
mod draining;
mod follow;
mod history;
mod keys;
mod members;
mod removal;
mod reset_time;
mod status;
mod tokens;
mod upgrade;

use clap::Subcommand;
use hydrascale_api_types::cluster::GET_CLUSTER_DIGEST;

pub use self::follow::FollowArgs;
pub use self::keys::RotateCertificatesArgs;
pub use self::members::{MemberArgs, TransferArgs};
pub use self::removal::{RemoveArgs, ReplaceArgs, WaitArgs};
pub use self::reset_time::ResetTimeArgs;
pub use self::tokens::JoinTokenCommand;
pub use self::upgrade::{CheckArgs, UpgradeCommand};
use super::status::StatusArgs;
use crate::context::Context;

/// The `cluster` commands that call the API.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Manage join tokens for new replicas
    #[command(subcommand)]
    JoinToken(JoinTokenCommand),
    /// Promote a non-voting replica to voter once it has caught up
    Promote(MemberArgs),
    /// Demote a voter to non-voting; it continues to serve clients and relay traffic
    Demote {
        /// Replica to demote
        #[command(flatten)]
        member: MemberArgs,
        /// Let the replica take the vote of a voter that has been dead for cluster.spare_after
        #[arg(long)]
        spare: bool,
    },
    /// Replace a replica that has failed or is being retired
    Replace(ReplaceArgs),
    /// Remove a replica permanently; a live one is drained first
    Remove(RemoveArgs),
    /// Drain the replica of this host and remove it permanently
    Leave(WaitArgs),
    /// Move a replica's clients to other replicas and accept no new ones
    Drain(MemberArgs),
    /// Let a drained replica accept clients again
    Undrain(MemberArgs),
    /// Transfer leadership to another replica
    TransferLeader(TransferArgs),
    /// Seal the cluster's secrets with the first key of the key files, which all replicas must have
    RotateSealingKey {
        /// Store the secrets unsealed instead
        #[arg(long)]
        unseal: bool,
    },
    /// Replace the key that signs the identity tokens of nodes
    RotateTokenKey {
        /// Stop publishing the old key now instead of in an hour
        #[arg(long)]
        revoke: bool,
    },
    /// Renew the certificates of replicas now; they are also renewed automatically before they
    /// expire
    RotateCertificates(RotateCertificatesArgs),
    /// Replace the certificate authority of the replicas
    RotateCa(FollowArgs),
    /// Set the cluster time to the clocks of the replicas, after a clock jump or if it is ahead
    ResetTime(ResetTimeArgs),
    /// Show, check and finalize the upgrade of all replicas to a new version
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Show the status of the cluster and its replicas
    Status(StatusArgs),
    /// Show the leaders, outages and relayed traffic of the last hour
    History,
    /// List other clusters under this URL, and the changes that only this cluster has
    Conflicts,
    /// Choose the cluster that serves this URL; also lets a cluster that has yielded serve again
    Keep {
        /// ID of the cluster to keep; by default this cluster
        #[arg(value_name = "CLUSTER")]
        survivor: Option<String>,
    },
    /// Print a hash of the state, equal on replicas that have applied the same changes
    Digest,
}

/// Runs a command of this group.
pub async fn run(command: ClusterCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        ClusterCommand::JoinToken(command) => tokens::run(command, context).await,
        ClusterCommand::Promote(args) => members::promote(args, context).await,
        ClusterCommand::Demote { member, spare } => members::demote(member, spare, context).await,
        ClusterCommand::Replace(args) => removal::replace(args, context).await,
        ClusterCommand::Remove(args) => removal::remove(args, context).await,
        ClusterCommand::Leave(args) => removal::leave(args, context).await,
        ClusterCommand::Drain(args) => draining::drain(args, context).await,
        ClusterCommand::Undrain(args) => members::undrain(args, context).await,
        ClusterCommand::TransferLeader(args) => members::transfer(args, context).await,
        ClusterCommand::RotateSealingKey { unseal } => {
            keys::rotate_sealing_key(unseal, context).await
        }
        ClusterCommand::RotateTokenKey { revoke } => keys::rotate_token_key(revoke, context).await,
        ClusterCommand::RotateCertificates(args) => keys::rotate_certificates(args, context).await,
        ClusterCommand::RotateCa(args) => keys::rotate_authority(args, context).await,
        ClusterCommand::ResetTime(args) => reset_time::reset_time(args, context).await,
        ClusterCommand::Upgrade(command) => upgrade::run(command, context).await,
        ClusterCommand::Status(args) => status::status(args, context).await,
        ClusterCommand::History => history::history(context).await,
        ClusterCommand::Conflicts => conflicts::list(context).await,
        ClusterCommand::Keep { survivor } => conflicts::keep(survivor, context).await,
        ClusterCommand::Digest => {
            let digest = context.api()?.call(GET_CLUSTER_DIGEST.call([])).await?;
            context.out.result(&digest.digest, &digest)
        }
    }
}
