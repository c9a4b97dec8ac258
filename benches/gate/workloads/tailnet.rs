//! Tailnet of the workloads: 20 servers, and laptops of which each user has four.

use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use hydrascale_cluster::Cluster;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_types::{NodeId, ReplicaId};
use serde_json::{Value, json};

use super::log::Log;

/// Number of servers; they are the first nodes.
pub(super) const SERVERS: usize = 20;
pub(super) const LAPTOPS_PER_USER: usize = 4;
/// Replica that runs the workloads.
const THIS_REPLICA: ReplicaId = ReplicaId(1);
/// Replica that exists only in the state.
const OTHER_REPLICA: ReplicaId = ReplicaId(2);
/// Incarnation of both replicas.
const INCARNATION: u64 = 1;
/// Capability version of all nodes.
pub(super) const CAPVER: u16 = 130;

/// Access policy of a tailnet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    /// All nodes see each other.
    AllowAll,
    /// Users see their own laptops and the servers.
    Isolated,
}

impl Policy {
    /// Returns the suffix of the workloads' names.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::AllowAll => "allow-all",
            Self::Isolated => "isolated",
        }
    }

    /// Returns the command that sets this policy with further rules.
    pub(super) fn command(self, further: &[Value]) -> Op {
        self.command_with_groups(further, &json!({}))
    }

    /// Returns the command that sets this policy with further rules, and with these groups.
    pub(super) fn command_with_groups(self, further: &[Value], groups: &Value) -> Op {
        let rules = match self {
            Self::AllowAll => vec![rule("*", "*:*")],
            Self::Isolated => vec![
                rule("autogroup:member", "autogroup:self:*"),
                rule("autogroup:member", "tag:server:*"),
                rule("tag:server", "tag:server:*"),
            ],
        };
        let acls = [&rules, further].concat();
        Op::SetPolicy(pb::SetPolicy {
            text: json!({"groups": groups, "tagOwners": {"tag:server": []}, "acls": acls})
                .to_string(),
            author: "gate".to_owned(),
            ..Default::default()
        })
    }
}

/// Returns a rule of the policy.
pub(super) fn rule(source: &str, destination: &str) -> Value {
    json!({"action": "accept", "src": [source], "dst": [destination]})
}

/// Tailnet on a cluster of one replica. Its nodes are numbered from zero.
pub(super) struct Tailnet {
    pub(super) cluster: Cluster,
    pub(super) log: Arc<Log>,
    pub(super) policy: Policy,
    /// Ids of the nodes, by number.
    pub(super) nodes: Vec<NodeId>,
}

impl Tailnet {
    /// Creates a tailnet whose nodes have all reported their endpoints.
    pub(super) async fn new(nodes: usize, policy: Policy) -> Result<Self> {
        let log = Arc::new(Log::default());
        let machine = Arc::clone(&log.machine);
        let mut tailnet = Self {
            cluster: Cluster::new(Arc::<Log>::clone(&log), machine, THIS_REPLICA, INCARNATION),
            log,
            policy,
            nodes: Vec::new(),
        };
        let this = replica_up(THIS_REPLICA);
        let other = replica_up(OTHER_REPLICA);
        for op in [init(), this, other, policy.command(&[])] {
            tailnet.cluster.propose(op).await?;
        }
        for number in 0..nodes {
            let registration = tailnet.prepare(number).await?;
            let id = tailnet.register(registration).await?;
            tailnet.cluster.propose(first_report(number, id)).await?;
        }
        Ok(tailnet)
    }

    /// Creates the user and the auth key of a node if they are new; returns its registration.
    pub(super) async fn prepare(&self, number: usize) -> Result<Op> {
        let owner = user_of(number).map_or(0, |user| user + 1);
        let proof = pb::PreAuthKeyProof {
            prefix: format!("{owner:012x}"),
            secret_hash: key("auth", owner),
        };
        if number == 0 || user_of(number) != user_of(number - 1) {
            let user = user_of(number).map(|user| format!("user{user}"));
            let tags = Vec::from_iter(user.is_none().then(|| "tag:server".to_owned()));
            self.create_auth_key(user, tags, proof.clone()).await?;
        }
        let hostinfo = json!({"Hostname": format!("node{number}"), "OS": "linux",
            "OSVersion": "6.12.0", "IPNVersion": "1.90.0", "GoArch": "amd64"});
        Ok(Op::RegisterNode(pb::RegisterNode {
            machine_key: key("machine", number),
            node_key: key("node", number),
            hostinfo_json: hostinfo.to_string().into(),
            capver: CAPVER.into(),
            auth_key: Some(proof),
            ..Default::default()
        }))
    }

    /// Creates a reusable auth key for a new user, or with tags.
    pub(super) async fn create_auth_key(
        &self,
        user: Option<String>,
        tags: Vec<String>,
        proof: pb::PreAuthKeyProof,
    ) -> Result<()> {
        let mut auth_key = pb::CreatePreAuthKey {
            prefix: proof.prefix,
            secret_hash: proof.secret_hash,
            tags,
            reusable: true,
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        };
        if let Some(name) = user {
            let create = Op::CreateUser(pb::CreateUser { name, ..Default::default() });
            auth_key.user_id = Some(self.cluster.propose(create).await?.id);
        }
        self.cluster.propose(Op::CreatePreAuthKey(auth_key)).await?;
        Ok(())
    }

    /// Registers the node with the next number.
    pub(super) async fn register(&mut self, registration: Op) -> Result<NodeId> {
        let id = NodeId(self.cluster.propose(registration).await?.id);
        self.nodes.push(id);
        Ok(id)
    }

    /// Returns the numbers of the nodes that the policy makes peers of this node.
    pub(super) fn peers_of(&self, number: usize) -> Vec<usize> {
        let is_peer = |other: &usize| match (user_of(number), user_of(*other)) {
            (Some(user), Some(other)) => self.policy == Policy::AllowAll || user == other,
            _ => true,
        };
        let others = (0..self.nodes.len()).filter(|other| *other != number);
        others.filter(is_peer).collect()
    }
}

/// Returns the number of a node's user; `None` for a server.
fn user_of(number: usize) -> Option<usize> {
    Some(number.checked_sub(SERVERS)? / LAPTOPS_PER_USER)
}

/// Returns a key that is the same in every run and, like a real one, cannot be compressed.
pub(super) fn key(purpose: &str, number: usize) -> Bytes {
    Bytes::copy_from_slice(&blake3::derive_key(purpose, &(number as u64).to_le_bytes()))
}

/// Returns the endpoints of a node with this public address.
pub(super) fn endpoints(address: &str) -> pb::Endpoints {
    pb::Endpoints {
        addresses: vec![address.to_owned(), "192.168.1.2:41641".to_owned()],
        types: vec![2, 1],
    }
}

/// Returns the command that opens a node's stream on the other replica.
pub(super) fn open_elsewhere(id: NodeId) -> Op {
    Op::OpenMapStream(pb::OpenMapStream {
        node_id: id.0,
        replica_id: OTHER_REPLICA.0,
        incarnation: INCARNATION,
        known: None,
        process: 0,
    })
}

/// Returns the command with a node's first endpoints.
pub(super) fn first_report(number: usize, id: NodeId) -> Op {
    Op::UpdateNode(pb::UpdateNode {
        node_id: id.0,
        disco_key: key("disco", number),
        endpoints: Some(endpoints(&format!("192.0.2.1:{}", 10_000 + number))),
        home_derp: Some(1),
        replica_id: THIS_REPLICA.0,
        ..Default::default()
    })
}

fn init() -> Op {
    Op::InitTailnet(pb::InitTailnet {
        settings: Some(pb::Settings {
            ipv4_prefix: "100.64.0.0/10".to_owned(),
            ipv6_prefix: "fd7a:115c:a1e0::/48".to_owned(),
            ephemeral_inactivity_ms: 120_000,
            login_ttl_ms: 900_000,
            stream_grace_ms: 10_000,
            replica_grace_ms: 25_000,
            ..Default::default()
        }),
        noise_private_key: key("noise", 0),
        secret_pepper: key("pepper", 0),
    })
}

fn replica_up(id: ReplicaId) -> Op {
    Op::ReplicaUp(pb::ReplicaUp {
        replica_id: id.0,
        incarnation: INCARNATION,
        name: format!("replica{id}"),
        level_min: FEATURE_LEVELS.min,
        level_max: FEATURE_LEVELS.max,
        ..Default::default()
    })
}
