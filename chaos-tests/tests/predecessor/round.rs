//! Sends generated commands to the leader until it has accepted every kind, and compares what each
//! replica made of them.
//!
//! Generated commands delete nodes and replace policies, so each round has its own tailnets. Only
//! the commands that these refuse as cluster-wide go to the first one, where the clients are.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use hydrascale_generator::{Coverage, Generator, empty_ops};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::Cluster;
use hydrascale_peer_proto::raft::v1::{Proposal, proposal};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb, outcome};
use hydrascale_state::{ApplyContext, decode_outcome, required_level};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{TailnetId, Timestamp};
use prost::Message;

use super::peer::{Peer, compare_digests};
use super::{TENANT, lead};

/// Limit on the passes of a round. Each tries the missing kinds in a new tailnet.
const PASSES_MAX: usize = 12;
/// Consecutive attempts at one kind. The first ones may only create the objects that it needs.
const ATTEMPTS: usize = 60;
/// Arbitrary commands at the end of a pass, which add callers and refusals.
const ARBITRARY: usize = 20;
/// Accepted only when the cluster is created; a round has its refusal.
const ONLY_REFUSED: &str = "InitTailnet";

/// Commands of a finished round.
pub(super) struct Round(Vec<Acknowledged>);

struct Acknowledged {
    op: Op,
    proposal: Proposal,
    index: u64,
    outcome: Bytes,
}

impl Round {
    /// Runs a round, and compares the digests of the running replicas after each of its commands.
    pub(super) async fn run(context: &Context, cluster: &Cluster, leader: usize) -> Result<Self> {
        let mut proposer = Proposer::new(cluster, leader).await?;
        let kinds = Vec::from_iter(empty_ops(proposer.level).iter().map(Op::name));
        let mut missing = kinds.clone();
        for _ in 0..PASSES_MAX {
            proposer.create_tailnet(context.seed()).await?;
            for kind in &missing {
                proposer.attempt(kind).await?;
            }
            for _ in 0..ARBITRARY {
                proposer.generate(None).await?;
            }
            missing.retain(|kind| !proposer.has_covered(kind));
            if missing.is_empty() {
                break;
            }
        }
        ensure!(missing.is_empty(), "never accepted: {missing:?}");
        let round = Self(proposer.sent);
        let peers = Peer::connect_all(cluster).await?;
        for Acknowledged { op, index, .. } in &round.0 {
            compare_digests(&peers, *index).await.with_context(|| format!("after {op:?}"))?;
        }
        context.measured(
            &format!("commands with leader {} at level {}", proposer.leader.name, proposer.level),
            format!("{}, covering {} kinds", round.0.len(), kinds.len()),
        );
        Ok(round)
    }

    /// Repeats the proposals at another leader. It applies none of them again, and replies with the
    /// outcomes that it computed as a follower. Digests do not cover these.
    pub(super) async fn compare_outcomes(&self, cluster: &Cluster, witness: usize) -> Result<()> {
        lead(cluster, witness).await?;
        let leader = Peer::connect(cluster, witness).await?;
        for sent in &self.0 {
            let repeated = leader.propose(cluster, sent.proposal.clone()).await?.outcome;
            ensure!(
                repeated == sent.outcome,
                "replica {} has the outcome {:?} instead of {:?} for {:?}",
                leader.name,
                decode_outcome(repeated)?,
                decode_outcome(sent.outcome.clone())?,
                sent.op
            );
        }
        Ok(())
    }
}

struct Proposer<'a> {
    cluster: &'a Cluster,
    leader: Peer,
    /// Log index at which the round began.
    id: u64,
    level: u32,
    tailnet: TailnetId,
    /// Copy of the state for the generator. It misses what others wrote since it was loaded.
    tailnets: Tailnets,
    generator: Generator,
    cluster_kinds: BTreeSet<&'static str>,
    coverage: Coverage,
    sent: Vec<Acknowledged>,
}

impl<'a> Proposer<'a> {
    async fn new(cluster: &'a Cluster, index: usize) -> Result<Self> {
        lead(cluster, index).await?;
        let leader = Peer::connect(cluster, index).await?;
        let status = leader.identify(0).await?;
        Ok(Self {
            cluster,
            leader,
            id: status.applied_index,
            level: status.level,
            tailnet: TailnetId::FIRST,
            tailnets: Tailnets::default(),
            generator: Generator::steady(0),
            cluster_kinds: BTreeSet::new(),
            coverage: Coverage::default(),
            sent: Vec::new(),
        })
    }

    /// Continues in a new tailnet, with a new generator.
    async fn create_tailnet(&mut self, seed: u64) -> Result<()> {
        let name = format!("pass{}", self.unique_suffix());
        self.cluster.retry_command(self.leader.index, &["tailnets", "create", &name]).await?;
        self.load_state().await?;
        self.tailnet = self.tailnets.find(&name).context("the tailnet is missing")?.id();
        self.generator = Generator::steady(seed.wrapping_add(self.tailnet.0));
        let ops = empty_ops(self.level);
        self.cluster_kinds =
            ops.iter().filter(|op| self.is_cluster_wide(op)).map(Op::name).collect();
        Ok(())
    }

    fn unique_suffix(&self) -> String {
        format!("-{}-{}", self.id, self.sent.len())
    }

    fn is_cluster_wide(&self, op: &Op) -> bool {
        let ctx = ApplyContext { index: 0, now: Timestamp::default(), level: self.level };
        let command = pb::Command { op: Some(op.clone()) };
        let applied = self.tailnets.clone().apply(&ctx, self.tailnet, &command);
        matches!(
            applied.map(|applied| applied.outcome.result),
            Ok(Some(outcome::Result::Refusal(refusal))) if refusal.reason == "command_of_cluster"
        )
    }

    async fn load_state(&mut self) -> Result<()> {
        let leader = self.cluster.replica(self.cluster.leader().await?)?;
        let file = leader.socket().with_file_name("round.backup");
        leader.command(&["backup", "create", &file.to_string_lossy()]).await?;
        let mut rows = Vec::new();
        hydrascale_raft::read_backup(fs::File::open(&file)?, |row| {
            rows.push(row);
            Ok(())
        })?;
        self.tailnets = Tailnets::load(rows)?;
        Ok(fs::remove_file(file)?)
    }

    fn has_covered(&self, kind: &str) -> bool {
        let counts = self.coverage.0.get(kind).copied().unwrap_or_default();
        counts.applied > 0 || (kind == ONLY_REFUSED && counts.refused > 0)
    }

    async fn attempt(&mut self, kind: &str) -> Result<()> {
        for _ in 0..ATTEMPTS {
            if !self.has_covered(kind) {
                self.generate(Some(kind)).await?;
            }
        }
        Ok(())
    }

    /// Sends a command that leads to `kind`, or any command.
    async fn generate(&mut self, kind: Option<&str>) -> Result<()> {
        let now = Timestamp::from_unix_ms(self.leader.time_ms().await?);
        let tailnet = match kind.is_some_and(|kind| self.cluster_kinds.contains(kind)) {
            true => TailnetId::FIRST,
            false => self.tailnet,
        };
        let state = self.tailnets.get(tailnet).context("the tailnet was deleted")?;
        let mut op = match kind {
            Some(kind) => self.generator.next_of(kind, state, now),
            None => self.generator.next(state, now),
        };
        if required_level(&op) > self.level || self.disturbs_test(&op) {
            return Ok(());
        }
        if let Op::CreateTailnet(create) = &mut op {
            // The generator has fewer names than all rounds need.
            create.name.push_str(&self.unique_suffix());
            create.base_domain = format!("{}.generated.test", create.name);
        }
        // Other kinds can depend on a cluster-wide command, such as a map stream on its replica.
        match kind.is_some() && self.cluster_kinds.contains(op.name()) {
            true => self.send(TailnetId::FIRST, &op, now).await?,
            false => self.send(self.tailnet, &op, now).await?,
        }
        self.release_restart_lock(now).await
    }

    /// Restarts a generated replica that has taken the lock, so that the real ones may restart.
    async fn release_restart_lock(&mut self, now: Timestamp) -> Result<()> {
        let state = self.tailnets.first();
        let Some(holder) = state.restart_lock_holder(now).and_then(|id| state.replica(id)) else {
            return Ok(());
        };
        let up = pb::ReplicaUp {
            replica_id: holder.id.0,
            name: holder.name.clone(),
            incarnation: holder.incarnation + 1,
            ..Default::default()
        };
        self.send(TailnetId::FIRST, &up.into(), now).await
    }

    /// Returns true if a command would close a tailnet in use, or lock the clients out.
    fn disturbs_test(&self, op: &Op) -> bool {
        let tenant = self.tailnets.find(TENANT).map(|state| state.id().0);
        let is_in_use = |id: u64| id == self.tailnet.0 || Some(id) == tenant;
        let limits_nodes = |settings: &pb::Settings| {
            settings.nodes_per_user_max > 0
                || settings.nodes_per_key_max > 0
                || settings.node_expiry_ms > 0
        };
        matches!(op, Op::UpdateTailnet(update) if is_in_use(update.id))
            || matches!(op, Op::DeleteTailnet(delete) if is_in_use(delete.id))
            || matches!(op, Op::SetAcmeMode(set) if set.mode() == pb::AcmeMode::TlsOnly)
            || matches!(op, Op::SetAcmeProgress(set)
                if set.progress.iter().any(|progress| progress.certificate.is_some()))
            || matches!(op, Op::UpdateSettings(update) if update.settings.iter().any(limits_nodes))
    }

    async fn send(&mut self, tailnet: TailnetId, op: &Op, now: Timestamp) -> Result<()> {
        let command = pb::Command { op: Some(op.clone()) };
        let mut entry = command.encode_to_vec();
        if tailnet != TailnetId::FIRST {
            entry =
                pb::TailnetCommand { tailnet_id: tailnet.0, command: entry.into() }.encode_to_vec();
        }
        let proposal = Proposal {
            // The ID of a replica's proposer starts with the replica's ID, which is never zero.
            client_id: u128::from(self.id).to_be_bytes().to_vec().into(),
            seq: self.sent.len() as u64 + 1,
            level: required_level(op),
            body: Some(proposal::Body::Command(entry.into())),
            ..Proposal::default()
        };
        let applied = self.leader.propose(self.cluster, proposal.clone()).await?;
        let index = applied.index;
        self.tailnets.apply(&ApplyContext { index, now, level: self.level }, tailnet, &command)?;
        let outcome = decode_outcome(applied.outcome.clone())?;
        self.coverage.record(op, &outcome);
        self.sent.push(Acknowledged { op: op.clone(), proposal, index, outcome: applied.outcome });
        Ok(())
    }
}
