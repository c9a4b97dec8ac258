//! Workloads of the map streams: a full map, and changes while every node has a stream. Their bytes
//! are the bytes of the compressed frames.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use hydrascale_cluster::SessionStart;
use hydrascale_maps::map_stream::MapKind;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Paths;
use hydrascale_types::tailcfg::{MapResponse, PeerChange};
use serde_json::json;

use super::streams::{Frames, Streams};
use super::tailnet::{LAPTOPS_PER_USER, Policy, SERVERS, Tailnet, endpoints, open_elsewhere, rule};
use crate::figures::Metric;
use crate::meter::Section;

/// Number of a server, which all nodes see.
const SERVER: usize = 0;
/// Number of the first laptop.
const LAPTOP: usize = SERVERS;

/// Runs the workloads on a new tailnet.
pub(super) async fn run(nodes: usize, policy: Policy) -> Result<Vec<Section>> {
    let mut replica = Replica::start(Tailnet::new(nodes, policy).await?).await?;
    let mut sections = vec![
        replica.full_map().await.context("full map")?,
        replica.endpoint().await.context("endpoint")?,
        replica.join().await.context("join")?,
        replica.online().await.context("online")?,
    ];
    if policy == Policy::Isolated {
        sections.extend([
            replica.user().await.context("user")?,
            replica.group().await.context("group")?,
            replica.rule().await.context("rule")?,
            replica.rename().await.context("rename")?,
            replica.leave().await.context("leave")?,
            replica.policy().await.context("policy")?,
        ]);
    }
    Ok(sections)
}

/// Replica that serves a tailnet.
struct Replica {
    tailnet: Tailnet,
    streams: Streams,
    /// Number of open streams.
    n: usize,
}

impl Replica {
    /// Opens a stream for every node.
    async fn start(tailnet: Tailnet) -> Result<Self> {
        let n = tailnet.nodes.len();
        let streams = Streams::of_all(&tailnet).await?;
        Ok(Self { tailnet, streams, n })
    }

    /// Measures from the start of `cause` until `receivers` have their frames.
    async fn measure(
        &mut self,
        name: &str,
        receivers: usize,
        cause: impl AsyncFnOnce(&mut Self) -> Result<()>,
    ) -> Result<(Section, Frames)> {
        let name = format!("{name}.{}", self.tailnet.policy.name());
        let n = self.n;
        let woken = self.streams.woken();
        let work = async {
            cause(self).await?;
            self.streams.receive(receivers).await
        };
        let (mut section, mut frames) = Section::measure(&name, n, work).await?;
        self.streams.settle(&mut frames).await;
        let woken = self.streams.woken() - woken;
        section.costs.insert(Metric::Streams, woken);
        Ok((section.with_bytes(frames.bytes()), frames))
    }

    /// Measures a command that causes a frame for each of `receivers`.
    async fn command(&mut self, name: &str, receivers: usize, op: Op) -> Result<(Section, Frames)> {
        let propose = async |replica: &mut Self| {
            replica.tailnet.cluster.propose(op).await?;
            Ok(())
        };
        self.measure(name, receivers, propose).await
    }

    /// A laptop requests a full map.
    async fn full_map(&mut self) -> Result<Section> {
        let id = self.tailnet.nodes[LAPTOP];
        let request = async |replica: &mut Self| {
            replica.streams.request(LAPTOP, id, MapKind::Once);
            Ok(())
        };
        let (section, frames) = self.measure("full-map", 1, request).await?;
        let peers = self.tailnet.peers_of(LAPTOP);
        frames.check(&[LAPTOP], |messages| {
            let expected = peers.iter().map(|number| self.tailnet.nodes[*number]);
            let peers = messages.iter().flat_map(|message| &message.peers);
            peers.map(|peer| peer.id).eq(expected)
        })?;
        Ok(section)
    }

    /// A server reports another endpoint.
    async fn endpoint(&mut self) -> Result<Section> {
        let node_id = self.tailnet.nodes[SERVER];
        let peers = self.tailnet.peers_of(SERVER);
        let endpoints = endpoints("198.51.100.1:41641");
        let addresses = endpoints.addresses.iter().map(|address| address.parse());
        let patch = PeerChange {
            node_id,
            endpoints: Some(addresses.collect::<Result<Vec<SocketAddr>, _>>()?),
            ..PeerChange::default()
        };
        let paths = Paths::parse(Some(&endpoints), 0, &[]).context("invalid endpoints")?;
        let state = self.tailnet.cluster.state();
        let node = state.node(node_id).context("the server does not exist")?;
        let session = SessionStart { number: 1, index: self.tailnet.cluster.applied_index() };
        let report = async |replica: &mut Self| {
            let reports = replica.tailnet.cluster.paths();
            reports.report(node, session, paths);
            reports.flush();
            Ok(())
        };
        let (section, frames) = self.measure("endpoint", peers.len(), report).await?;
        frames.check(&peers, |messages| is_only(messages, &patch))?;
        Ok(section)
    }

    /// A new user's laptop registers.
    async fn join(&mut self) -> Result<Section> {
        let peers = self.tailnet.peers_of(self.n);
        let registration = self.tailnet.prepare(self.n).await?;
        self.streams.settle(&mut Frames::default()).await;
        let register = async |replica: &mut Self| {
            replica.tailnet.register(registration).await?;
            Ok(())
        };
        let (section, frames) = self.measure("join", peers.len(), register).await?;
        frames.check(&peers, |messages| {
            let changed = messages.iter().flat_map(|message| &message.peers_changed);
            changed.map(|peer| peer.id).eq([self.tailnet.nodes[self.n]])
        })?;
        Ok(section)
    }

    /// The laptop of [`Self::join`] opens a stream on another replica.
    async fn online(&mut self) -> Result<Section> {
        let node_id = self.tailnet.nodes[self.n];
        let peers = self.tailnet.peers_of(self.n);
        let (section, frames) =
            self.command("online", peers.len(), open_elsewhere(node_id)).await?;
        let patch = PeerChange { node_id, online: Some(true), ..PeerChange::default() };
        frames.check(&peers, |messages| is_only(messages, &patch))?;
        Ok(section)
    }

    /// An administrator creates a user.
    async fn user(&mut self) -> Result<Section> {
        let create =
            Op::CreateUser(pb::CreateUser { name: "newcomer".to_owned(), ..Default::default() });
        let (section, frames) = self.command("user", 0, create).await?;
        frames.check(&[], |_| false)?;
        Ok(section)
    }

    /// The policy gets a group that no rule uses.
    async fn group(&mut self) -> Result<Section> {
        let groups = json!({"group:unused": ["user0@"]});
        let set = self.tailnet.policy.command_with_groups(&[], &groups);
        let (section, frames) = self.command("group", 0, set).await?;
        frames.check(&[], |_| false)?;
        Ok(section)
    }

    /// A new rule lets the first user reach the second one. It is removed afterwards.
    async fn rule(&mut self) -> Result<Section> {
        let both = Vec::from_iter(LAPTOP..LAPTOP + 2 * LAPTOPS_PER_USER);
        let set = self.tailnet.policy.command(&[rule("user0@", "user1@:22")]);
        let (section, frames) = self.command("rule", both.len(), set).await?;
        frames.check(&both, |messages| {
            let new = messages.iter().flat_map(|message| &message.peers_changed);
            new.count() == LAPTOPS_PER_USER
        })?;
        let unset = self.tailnet.policy.command(&[]);
        self.tailnet.cluster.propose(unset).await?;
        self.streams.settle(&mut Frames::default()).await;
        Ok(section)
    }

    /// An administrator renames a laptop.
    async fn rename(&mut self) -> Result<Section> {
        let receivers = Vec::from_iter(0..LAPTOP + LAPTOPS_PER_USER);
        let rename = Op::RenameNode(pb::RenameNode {
            node_id: self.tailnet.nodes[LAPTOP].0,
            given_name: "renamed".to_owned(),
            follows_hostname: false,
        });
        let (section, frames) = self.command("rename", receivers.len(), rename).await?;
        frames.check(&receivers, |messages| {
            let mut nodes = messages
                .iter()
                .flat_map(|message| message.peers_changed.iter().chain(&message.node));
            nodes.any(|node| node.name.starts_with("renamed"))
        })?;
        Ok(section)
    }

    /// The laptop of [`Self::join`] is deleted.
    async fn leave(&mut self) -> Result<Section> {
        let id = self.tailnet.nodes[self.n];
        let peers = self.tailnet.peers_of(self.n);
        let delete = Op::DeleteNode(pb::DeleteNode { node_id: id.0 });
        let (section, frames) = self.command("leave", peers.len(), delete).await?;
        frames.check(&peers, |messages| {
            messages.iter().any(|message| message.peers_removed == [id])
        })?;
        Ok(section)
    }

    /// New rules let the servers reach one laptop in a hundred; they are peers already.
    async fn policy(&mut self) -> Result<Section> {
        let affected: Vec<usize> = (LAPTOP..self.n).step_by(100).collect();
        let state = self.tailnet.cluster.state();
        let mut rules = Vec::new();
        for number in &affected {
            let node = state.node(self.tailnet.nodes[*number]);
            let address = node.and_then(|node| node.ipv4).context("no address")?;
            rules.push(rule("tag:server", &format!("{address}:22")));
        }
        let set = self.tailnet.policy.command(&rules);
        let (section, frames) = self.command("policy", affected.len(), set).await?;
        frames.check(&affected, |messages| {
            matches!(messages, [one] if !one.packet_filters.is_empty() && one.peers.is_empty())
        })?;
        Ok(section)
    }
}

/// Returns true if there is one message, and the patch is its only change of peers.
fn is_only(messages: &[MapResponse], patch: &PeerChange) -> bool {
    matches!(messages, [one] if one.peers_changed_patch.iter().eq([patch])
        && one.peers_changed.is_empty()
        && one.peers.is_empty())
}
