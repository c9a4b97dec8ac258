//! The `cluster` commands: create a cluster, change its members, show its status.

mod draining;
mod follow;
mod keys;
mod members;
mod recover;
mod removal;
mod reset_time;
mod status;
mod tokens;
mod upgrade;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use hydrascale_config::ClusterConfig;
use hydrascale_raft::{JoinToken, Replica};

use self::follow::FollowArgs;
use self::keys::RotateCertificatesArgs;
use self::members::{MemberArgs, TransferArgs};
use self::recover::RecoverArgs;
use self::removal::{RemoveArgs, ReplaceArgs, WaitArgs};
use self::reset_time::ResetTimeArgs;
use self::tokens::JoinTokenCommand;
use self::upgrade::UpgradeCommand;
use super::args::NewTailnetArgs;
use super::context::Context;
use super::data_owner::check_data_owner;
use super::value::Value;
use crate::server::{check_init, check_providers, decline_import, raft_config};

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Create a new cluster with this host as its first replica
    Init(NewTailnetArgs),
    /// Join this host to an existing cluster as a new replica
    Join(JoinArgs),
    /// Manage the tokens with which new replicas join
    #[command(subcommand)]
    JoinToken(JoinTokenCommand),
    /// Promote a non-voting replica to voter once it has caught up
    Promote(MemberArgs),
    /// Demote a voter to non-voting; it continues to serve clients and relay traffic
    Demote(MemberArgs),
    /// Replace a replica that is dead or is to be removed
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
    /// Create a new cluster from this stopped replica after a permanent loss of quorum
    Recover(RecoverArgs),
    /// Set the cluster time to the clocks of the replicas, after a leap or if it is ahead
    ResetTime(ResetTimeArgs),
    /// Show, check and finalize the upgrade of all replicas to a new version
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Show the status of the cluster and its replicas
    Status,
    /// Print a hash of the state, equal on replicas that have applied the same changes
    Digest,
}

#[derive(Debug, Args)]
pub(super) struct JoinArgs {
    /// Join token, created by `cluster join-token create`
    #[arg(required_unless_present = "token_file")]
    token: Option<String>,
    /// File that contains the join token
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    token_file: Option<PathBuf>,
    /// Join as a permanent non-voting replica: it serves clients and relays traffic, and no write
    /// waits for it
    #[arg(long)]
    non_voting: bool,
}

pub(super) async fn run(
    command: ClusterCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Init(args) => init(args.new_tailnet, context).await,
        ClusterCommand::Join(args) => join(args, context).await,
        ClusterCommand::JoinToken(command) => tokens::run(command, context).await,
        ClusterCommand::Promote(args) => members::promote(args, context).await,
        ClusterCommand::Demote(args) => members::demote(args, context).await,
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
        ClusterCommand::Recover(args) => recover::recover(args, context).await,
        ClusterCommand::ResetTime(args) => reset_time::reset_time(args, context).await,
        ClusterCommand::Upgrade(command) => upgrade::run(command, context).await,
        ClusterCommand::Status => status::status(context).await,
        ClusterCommand::Digest => {
            let digest = context.api()?.get("/cluster/digest").await?;
            context.out.result(&digest.text("digest"), &digest)
        }
    }
}

async fn init(new_tailnet: bool, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut config = context.config()?;
    config.new_tailnet = new_tailnet;
    check_data_owner(&config.cluster.data_dir)?;
    for warning in check_init(&config)? {
        context.out.note(&format!("warning: {warning}"));
    }
    check_providers(&config).await?;
    let cluster_id = Replica::init_cluster(&raft_config(&config.cluster)?)?;
    if new_tailnet {
        decline_import(&config)?;
    }
    print_created(context, &config.cluster, &cluster_id, "1", "Created")
}

async fn join(args: JoinArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let text = match (&args.token, &args.token_file) {
        (Some(token), _) => token.clone(),
        (None, Some(path)) => read_token(path)?,
        (None, None) => anyhow::bail!("no join token given: use TOKEN or --token-file FILE"),
    };
    let token: JoinToken = text.parse()?;
    let config = context.config()?.cluster;
    check_data_owner(&config.data_dir)?;
    context.out.note(&format!(
        "joining cluster {} through {}",
        token.cluster_id(),
        token.addrs().join(", ")
    ));
    let mut raft = raft_config(&config)?;
    raft.non_voting |= args.non_voting;
    let replica = Replica::join_cluster(&raft, &token).await?;
    print_created(
        context,
        &config,
        token.cluster_id(),
        &replica.to_string(),
        "Joined",
    )
}

fn read_token(path: &Path) -> anyhow::Result<String> {
    let unreadable = || format!("the token file {} cannot be read", path.display());
    std::fs::read_to_string(path).with_context(unreadable)
}

fn print_created(
    context: &mut Context<'_, '_>,
    config: &ClusterConfig,
    cluster_id: &str,
    replica_id: &str,
    verb: &str,
) -> anyhow::Result<()> {
    let folder = config.data_dir.display().to_string();
    let sentence = format!(
        "{verb} cluster {cluster_id} as replica {replica_id}, in {folder}: start it with `serve`"
    );
    let members = [
        ("clusterId", cluster_id),
        ("replicaId", replica_id),
        ("dataDir", folder.as_str()),
    ];
    context.out.result(&sentence, &Value::object(&members))
}
