//! Sends generated commands to the leader until it has accepted every kind, and compares what each
//! replica made of them.
//!
//! Generated commands delete nodes and replace policies, so each round has its own tailnet. Only
//! the commands that this tailnet refuses as cluster-wide go to the first one, where the clients are.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use hydrascale_generator::{Coverage, Generator, names_at_level};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::Cluster;
use hydrascale_proto::raft::v1::{Proposal, proposal};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb, outcome};
use hydrascale_state::{ApplyContext, decode_outcome, required_level};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{TailnetId, Timestamp};
use prost::Message;

use super::peer::{Peer, compare_digests};

/// Replicas keep the last 4,096 outcomes of a proposer.
const COMMANDS_MAX: usize = 4000;
/// Consecutive attempts at one kind. The first ones may only create the objects that it needs.
const ATTEMPTS: usize = 8;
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
    pub(super) async fn run(context: &Context, cluster: &Cluster) -> Result<Self> {
        let mut proposer = Proposer::new(context, cluster).await?;
        let kinds = names_at_level(proposer.level);
        let mut missing = kinds.clone();
        while !missing.is_empty() {
            ensure!(proposer.attempts < COMMANDS_MAX, "never accepted: {missing:?}");
            proposer.load_state().await?;
            for kind in &missing {
                proposer.attempt(kind).await?;
            }
            missing.retain(|kind| !proposer.has_covered(kind));
            // A kind may need a state that only other kinds bring about.
            for _ in 0..ATTEMPTS {
                proposer.generate(None).await?;
            }
        }
        let round = Self(proposer.sent);
        let peers = Peer::connect_all(cluster).await?;
        for Acknowledged { op, index, .. } in &round.0 {
            compare_digests(&peers, *index).await.with_context(|| format!("after {op:?}"))?;
        }
        context.measured(
            &format!("commands with leader {} at level {}", proposer.leader.name, proposer.level),
            format!("{} of {} kinds", round.0.len(), kinds.len()),
        );
        Ok(round)
    }

    /// Repeats the proposals at another leader. It applies none of them again, and replies with the
    /// outcomes that it computed as a follower. Digests do not cover these.
    pub(super) async fn compare_outcomes(&self, cluster: &Cluster) -> Result<()> {
        let leader = Peer::connect(cluster, cluster.leader().await?).await?;
        for sent in &self.0 {
            let repeated = leader.propose(sent.proposal.clone()).await?.outcome;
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
    level: u32,
    tailnet: TailnetId,
    /// Copy of the state for the generators. It misses what others wrote since it was loaded.
    tailnets: Tailnets,
    generator: Generator,
    cluster_kinds: BTreeSet<&'static str>,
    coverage: Coverage,
    attempts: usize,
    sent: Vec<Acknowledged>,
}

impl<'a> Proposer<'a> {
    async fn new(context: &Context, cluster: &'a Cluster) -> Result<Self> {
        let index = cluster.leader().await?;
        let leader = Peer::connect(cluster, index).await?;
        let status = leader.identify(0).await?;
        let name = format!("round{}", status.applied_index);
        cluster.replica(index)?.command(&["tailnets", "create", &name]).await?;
        let seed = context.seed().wrapping_add(status.term);
        let mut proposer = Self {
            cluster,
            leader,
            level: status.level,
            tailnet: TailnetId::FIRST,
            tailnets: Tailnets::default(),
            generator: Generator::steady(seed),
            cluster_kinds: BTreeSet::new(),
            coverage: Coverage::default(),
            attempts: 0,
            sent: Vec::new(),
        };
        proposer.load_state().await?;
        proposer.tailnet = proposer.tailnets.find(&name).context("the tailnet is missing")?.id();
        Ok(proposer)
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
        counts.applied > 0 || (kind == ONLY_REFUSED && counts.refused > 1)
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
        self.attempts += 1;
        let time_ms = self.leader.identify(0).await?.time_ms;
        let now = Timestamp::from_unix_ms(time_ms.context("the leader has no time")?);
        let tailnet = match kind.is_some_and(|kind| self.cluster_kinds.contains(kind)) {
            true => TailnetId::FIRST,
            false => self.tailnet,
        };
        let state = self.tailnets.get(tailnet).context("the tailnet was deleted")?;
        let op = match kind {
            Some(kind) => self.generator.next_of(kind, state, now),
            None => self.generator.next(state, now),
        };
        if required_level(&op) > self.level || self.disturbs_test(&op) {
            return Ok(());
        }
        let outcome = self.send(tailnet, &op, now).await?;
        if let Some(outcome::Result::Refusal(refusal)) = outcome.result
            && refusal.reason == "command_of_cluster"
            && kind.is_some()
            && !matches!(op, Op::Audited(_))
        {
            self.cluster_kinds.insert(op.name());
            self.send(TailnetId::FIRST, &op, now).await?;
        }
        Ok(())
    }

    /// Returns true if a command would close the round's tailnet, or lock the clients out.
    fn disturbs_test(&self, op: &Op) -> bool {
        let limits_nodes = |settings: &pb::Settings| {
            settings.nodes_per_user_max > 0
                || settings.nodes_per_key_max > 0
                || settings.node_expiry_ms > 0
        };
        matches!(op, Op::UpdateTailnet(update) if update.id == self.tailnet.0)
            || matches!(op, Op::DeleteTailnet(delete) if delete.id == self.tailnet.0)
            || matches!(op, Op::UpdateSettings(update) if update.settings.iter().any(limits_nodes))
    }

    async fn send(&mut self, tailnet: TailnetId, op: &Op, now: Timestamp) -> Result<pb::Outcome> {
        let command = pb::Command { op: Some(op.clone()) };
        let mut entry = command.encode_to_vec();
        if tailnet != TailnetId::FIRST {
            entry =
                pb::TailnetCommand { tailnet_id: tailnet.0, command: entry.into() }.encode_to_vec();
        }
        let proposal = Proposal {
            // The ID of a replica's proposer starts with the replica's ID, which is never zero.
            client_id: u128::from(self.tailnet.0).to_be_bytes().to_vec().into(),
            seq: self.sent.len() as u64 + 1,
            level: required_level(op),
            body: Some(proposal::Body::Command(entry.into())),
            ..Proposal::default()
        };
        let applied = self.leader.propose(proposal.clone()).await?;
        let index = applied.index;
        self.tailnets.apply(&ApplyContext { index, now, level: self.level }, tailnet, &command)?;
        let outcome = decode_outcome(applied.outcome.clone())?;
        self.coverage.record(op, &outcome);
        self.sent.push(Acknowledged { op: op.clone(), proposal, index, outcome: applied.outcome });
        Ok(outcome)
    }
}
