//! Small tailnet for tests: applies commands, returns states and changes.

#![allow(
    clippy::unwrap_used,
    clippy::new_without_default,
    reason = "fixtures of tests"
)]

pub mod client;

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::outcome;
use hydrascale_state::{ApplyContext, Change, Node, RegisterMethod, Settings, State};
use hydrascale_types::tailcfg::{self, Hostinfo, MapResponse};
use hydrascale_types::{MachineKey, NodeId, NodeKey, Timestamp, UserId};
use ipnet::{Ipv4Net, Ipv6Net};

use super::{Basis, Delta, DeltaFrames, Encoding, FullMapBuilder, NetmapConfig, Outline};
use crate::FeatureConfig;
use crate::dns::DnsConfig;

/// Returns the full map of a viewer, after encoding and decoding it.
pub fn full_map(
    basis: &Arc<Basis>,
    config: &NetmapConfig,
    viewer: NodeId,
    now: Timestamp,
    encoding: Encoding,
) -> MapResponse {
    let builder = FullMapBuilder::new(Arc::clone(basis), now);
    let viewer = basis.state.node(viewer).unwrap();
    let (message, peers) = builder.message(config, viewer);
    let pages = builder.pages(viewer, &peers, encoding).into_iter();
    let pages = pages.map(|(page, _)| builder.page(config, viewer.id, &page));
    let frame = FullMapBuilder::frame(&message, pages.collect(), encoding);
    let payload = frame[4..].to_vec();
    let json = match encoding {
        Encoding::Raw => payload,
        Encoding::Zstd => zstd::stream::decode_all(&*payload).unwrap(),
    };
    tailcfg::decode(&json).unwrap()
}

/// Returns the frames that a viewer gets for a change.
pub fn frames_for(world: &World, delta: &Delta, viewer: NodeId, encoding: Encoding) -> DeltaFrames {
    let viewer = delta.basis().state.node(viewer).unwrap();
    let outline = delta.outline(viewer.id);
    let shared = |part: &Outline| delta.frame(&world.config, part, encoding);
    delta
        .frames_for(&world.config, viewer, &outline, encoding, shared)
        .0
}

/// Returns a node for unit tests.
pub fn node(number: u8) -> Node {
    let hostinfo = Hostinfo {
        os: "linux".to_owned(),
        ..Hostinfo::default()
    };
    Node {
        id: NodeId(number.into()),
        machine_key: MachineKey::from_bytes([number; 32]),
        node_key: NodeKey::from_bytes([number + 100; 32]),
        disco_key: None,
        user_id: Some(UserId(1)),
        register_method: RegisterMethod::AuthKey,
        hostname: format!("host{number}"),
        given_name: format!("host{number}"),
        ipv4: Some([100, 64, 0, number].into()),
        ipv6: Some([0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, number.into()].into()),
        hostinfo_json: Arc::from(&b"{\"OS\":\"linux\"}"[..]),
        hostinfo: Arc::new(hostinfo.into()),
        endpoints: Arc::new([]),
        home_derp: None,
        capver: 130,
        tags: vec![],
        approved_routes: vec![],
        routes_as_written: Vec::new(),
        routes_set_under: 0,
        awaits_approval: false,
        owner_suspended: false,
        expired_on_request: false,
        approval_revoked: false,
        logged_out: false,
        attributes: Default::default(),
        pre_auth_key_id: None,
        ephemeral: false,
        expires_at: None,
        created_at: Timestamp::default(),
        last_seen: None,
    }
}

/// Returns settings with the default prefixes, which clients know.
pub fn settings() -> Settings {
    let v4: Ipv4Net = "100.64.0.0/10".parse().unwrap();
    let v6: Ipv6Net = "fd7a:115c:a1e0::/48".parse().unwrap();
    let second = std::time::Duration::from_secs(1);
    Settings {
        ipv4_prefix: Some(v4),
        ipv6_prefix: Some(v6),
        random_allocation: false,
        ephemeral_inactivity: 120 * second,
        node_expiry: None,
        login_ttl: 900 * second,
        stream_grace: 10 * second,
        replica_grace: 25 * second,
        nodes_per_user_max: 0,
        nodes_per_key_max: 0,
    }
}

/// Returns the configuration of the tailnet `net.example.com`.
pub fn config() -> NetmapConfig {
    NetmapConfig {
        tailnet_name: "net.example.com".to_owned(),
        dns: DnsConfig {
            magic_dns: true,
            base_domain: "net.example.com".to_owned(),
            extra_records_in_state: true,
            ..DnsConfig::default()
        },
        features: FeatureConfig {
            taildrop: true,
            ..FeatureConfig::default()
        },
        ..NetmapConfig::default()
    }
}

/// Tailnet with the changes since the last [`World::take_delta`].
pub struct World {
    /// State after the last command.
    pub state: State,
    /// Log index of the last command.
    pub index: u64,
    /// Time of the next command.
    pub now: Timestamp,
    /// Settings of the netmaps.
    pub config: NetmapConfig,
    incarnation: u64,
    change: Change,
    basis: Arc<Basis>,
}

impl World {
    /// Creates the users alice and bob, each with a reusable pre-auth key.
    pub fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            index: 0,
            now: "2026-11-21T02:00:00Z".parse().unwrap(),
            config: config(),
            incarnation: 0,
            change: Change::default(),
            basis: Arc::new(Basis::of(0, Arc::default())),
        };
        world.run(Op::InitTailnet(pb::InitTailnet {
            settings: Some(pb::Settings {
                ipv4_prefix: "100.64.0.0/10".into(),
                ipv6_prefix: "fd7a:115c:a1e0::/48".into(),
                ephemeral_inactivity_ms: 120_000,
                login_ttl_ms: 900_000,
                stream_grace_ms: 10_000,
                replica_grace_ms: 25_000,
                ..Default::default()
            }),
            noise_private_key: vec![1; 32].into(),
            secret_pepper: vec![2; 32].into(),
        }));
        for name in ["alice", "bob"] {
            let user = pb::CreateUser {
                name: name.into(),
                ..Default::default()
            };
            let user_id = world.run(Op::CreateUser(user)).map(|done| done.id);
            world.run(Op::CreatePreAuthKey(pb::CreatePreAuthKey {
                prefix: key_prefix(name),
                secret_hash: vec![3; 32].into(),
                user_id,
                reusable: true,
                expires_at_ms: Some(i64::MAX),
                ..Default::default()
            }));
        }
        world.take_delta();
        world
    }

    /// Applies a command; returns `None` if it was refused.
    pub fn run(&mut self, op: Op) -> Option<pb::Done> {
        self.index += 1;
        let ctx = ApplyContext {
            index: self.index,
            now: self.now,
            level: FEATURE_LEVELS.max,
        };
        let applied = self
            .state
            .apply(&ctx, &pb::Command { op: Some(op) })
            .unwrap();
        self.change.merge(applied.change);
        match applied.outcome.result {
            Some(outcome::Result::Done(done)) => Some(done),
            Some(outcome::Result::Refusal(_) | outcome::Result::Batch(_)) | None => None,
        }
    }

    /// Registers a node of a user, or logs it in again with another node key.
    pub fn register(&mut self, device: u8, node_key: u8, user: &str) -> Option<NodeId> {
        let hostinfo = format!(r#"{{"OS":"linux","Hostname":"host{device}"}}"#);
        let register = pb::RegisterNode {
            machine_key: vec![device; 32].into(),
            node_key: vec![node_key; 32].into(),
            hostinfo_json: hostinfo.into_bytes().into(),
            capver: 130,
            auth_key: Some(pb::PreAuthKeyProof {
                prefix: key_prefix(user),
                secret_hash: vec![3; 32].into(),
            }),
            ..Default::default()
        };
        self.run(Op::RegisterNode(register))
            .map(|done| NodeId(done.id))
    }

    /// Applies an update of the node that its client sent.
    pub fn update(&mut self, node: NodeId, update: pb::UpdateNode) {
        self.run(Op::UpdateNode(pb::UpdateNode {
            node_id: node.0,
            ..update
        }));
    }

    /// Opens a map stream of the node on a replica; refused if the replica is not up.
    pub fn open(&mut self, node: NodeId, replica: u64) {
        self.run(Op::OpenMapStream(pb::OpenMapStream {
            node_id: node.0,
            replica_id: replica,
            incarnation: self.incarnation,
            known: None,
            process: 0,
        }));
    }

    /// Closes the map stream of the node, if it has one.
    pub fn close(&mut self, node: NodeId) {
        if let Some(stream) = self.state.map_stream(node) {
            let stream_no = Some(stream.no.into());
            self.run(Op::CloseMapStream(pb::CloseMapStream {
                node_id: node.0,
                stream_no,
            }));
        }
    }

    /// Deletes the node.
    pub fn delete(&mut self, node: NodeId) {
        self.run(Op::DeleteNode(pb::DeleteNode { node_id: node.0 }));
    }

    /// Renames the node.
    pub fn rename(&mut self, node: NodeId, given_name: &str) {
        self.run(Op::RenameNode(pb::RenameNode {
            node_id: node.0,
            given_name: given_name.to_owned(),
        }));
    }

    /// Sets the key expiry of the node, relative to now; `None` means never.
    pub fn expire(&mut self, node: NodeId, in_ms: Option<i64>) {
        let expires_at_ms = in_ms.map(|ms| self.now.unix_ms() + ms);
        self.run(Op::SetNodeExpiry(pb::SetNodeExpiry {
            node_id: node.0,
            expires_at_ms,
        }));
    }

    /// Replaces the tags of the node.
    pub fn tag(&mut self, node: NodeId, tags: &[&str]) {
        self.run(Op::SetNodeTags(pb::SetNodeTags {
            node_id: node.0,
            tags: owned(tags),
        }));
    }

    /// Replaces the approved routes of the node.
    pub fn approve(&mut self, node: NodeId, routes: &[&str]) {
        self.run(Op::SetApprovedRoutes(pb::SetApprovedRoutes {
            node_id: node.0,
            routes: owned(routes),
        }));
    }

    /// Renames the user.
    pub fn rename_user(&mut self, user_id: u64, name: &str) {
        let name = name.to_owned();
        self.run(Op::RenameUser(pb::RenameUser { user_id, name }));
    }

    /// Sets the policy, as HuJSON.
    pub fn set_policy(&mut self, text: &str) {
        self.run(Op::SetPolicy(pb::SetPolicy {
            text: text.to_owned(),
            ..Default::default()
        }));
    }

    /// Replaces all additional DNS records by one with an IPv4 address.
    pub fn set_extra_record(&mut self, name: &str, address: &str) {
        let current = self.state.extra_records();
        let replaces = current.map_or(0, |extra| extra.version);
        let record = pb::ExtraRecord {
            name: name.to_owned(),
            kind: "A".to_owned(),
            value: address.to_owned(),
        };
        self.run(Op::SetExtraRecords(pb::SetExtraRecords {
            records: vec![record],
            replaces,
        }));
    }

    /// Sets the role of the user, a `hydrascale.state.v1.Role`.
    pub fn set_role(&mut self, user_id: u64, role: i32) {
        self.run(Op::SetUserRole(pb::SetUserRole { user_id, role }));
    }

    /// Suspends or restores a user.
    pub fn suspend(&mut self, user_id: u64, suspended: bool) {
        self.run(Op::SetUserSuspended(pb::SetUserSuspended {
            user_id,
            by: pb::SuspendedBy::Admin.into(),
            suspended,
        }));
    }

    /// Starts or restarts a replica that has a relay.
    pub fn replica_up(&mut self, id: u64) {
        self.incarnation += 1;
        self.run(Op::ReplicaUp(pb::ReplicaUp {
            replica_id: id,
            incarnation: self.incarnation,
            name: format!("r{id}"),
            level_min: 1,
            level_max: 1,
            relay: Some(pb::Relay {
                hostname: format!("r{id}.example.com"),
                ipv4: format!("192.0.2.{id}"),
                derp_port: 8443,
                public_key: key(9),
                ..Default::default()
            }),
            ..Default::default()
        }));
    }

    /// Stops a replica.
    pub fn replica_down(&mut self, id: u64) {
        self.run(Op::ReplicaDown(pb::ReplicaDown {
            replica_id: id,
            incarnation: self.incarnation,
            ..Default::default()
        }));
    }

    /// Advances the clock and applies everything that is due.
    pub fn pass(&mut self, ms: i64) {
        self.now = Timestamp::from_unix_ms(self.now.unix_ms() + ms);
        self.run(Op::Tick(pb::Tick {}));
    }

    /// Creates or replaces `svc:web`, which needs TCP port 80.
    pub fn put_service(&mut self, tags: &[&str]) {
        let definition = pb::ServiceDefinition {
            name: "svc:web".to_owned(),
            ports: owned(&["tcp:80"]),
            tags: owned(tags),
            ..Default::default()
        };
        self.run(Op::PutService(pb::PutService {
            definition: Some(definition),
            ..Default::default()
        }));
    }

    /// Lets a node advertise `svc:web` with one port.
    pub fn advertise(&mut self, node: NodeId, port: &str, active: bool) {
        let service = pb::AdvertisedService {
            name: "svc:web".to_owned(),
            ports: owned(&[port]),
            active,
        };
        self.run(Op::ReportServices(pb::ReportServices {
            node_id: node.0,
            hash: "hash".to_owned(),
            services: vec![service],
        }));
    }

    /// Approves or refuses a host of `svc:web`.
    pub fn decide_host(&mut self, node: NodeId, approved: Option<bool>) {
        self.run(Op::DecideServiceHost(pb::DecideServiceHost {
            name: "svc:web".to_owned(),
            node_id: node.0,
            approved,
        }));
    }

    /// Stores the result of a probe.
    pub fn probe(&mut self, node: NodeId, answers: bool) {
        let ids = |is_listed: bool| Vec::from_iter(is_listed.then_some(node.0));
        self.run(Op::SetRouterHealth(pb::SetRouterHealth {
            failing: ids(!answers),
            healthy: ids(answers),
        }));
    }

    /// Returns the changes since the last call.
    pub fn take_delta(&mut self) -> Delta {
        let state = Arc::new(self.state.clone());
        let change = std::mem::take(&mut self.change);
        let (next, change) = self.basis.follow(self.index, state, change);
        let before = std::mem::replace(&mut self.basis, Arc::new(next));
        Delta::new(before, self.basis(), change, self.now)
    }

    /// Returns the basis after the last delta.
    pub fn basis(&self) -> Arc<Basis> {
        Arc::clone(&self.basis)
    }
}

fn key_prefix(user: &str) -> String {
    let first = user.bytes().next().unwrap_or_default();
    format!("{first:012x}")
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// Returns endpoints of type 1 (`tailcfg.EndpointLocal`).
pub fn endpoints(addresses: &[&str]) -> pb::Endpoints {
    pb::Endpoints {
        addresses: owned(addresses),
        types: vec![1; addresses.len()],
    }
}

/// Returns a key of 32 equal bytes.
pub fn key(byte: u8) -> Bytes {
    vec![byte; 32].into()
}
