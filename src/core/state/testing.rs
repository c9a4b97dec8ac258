//! Test environment: a state, the rows that its commands wrote, and a clock. Every command checks
//! two invariants: a refusal changes nothing, and the rows rebuild the state.

pub(super) mod oauth;
pub(super) mod scim;
pub(super) mod webhooks;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_machine::{FEATURE_LEVELS, Row, RowWrite};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, Command, Outcome, RefusalCode, outcome};
use hydrascale_types::{MachineKey, NodeId, NodeKey, ReplicaId, Timestamp, UserId};

use super::secret::{SecretKind, hash_secret};
use super::{Applied, ApplyContext, MapStreamNo, Node, RegisterMethod, State};

/// Returns settings with short durations.
pub(super) fn settings() -> v1::Settings {
    v1::Settings {
        ipv4_prefix: "100.64.0.0/10".into(),
        ipv6_prefix: "fd7a:115c:a1e0::/48".into(),
        random_allocation: false,
        ephemeral_inactivity_ms: 120_000,
        node_expiry_ms: 0,
        login_ttl_ms: 900_000,
        stream_grace_ms: 10_000,
        replica_grace_ms: 25_000,
        ..Default::default()
    }
}

/// Returns a node for unit tests.
pub(super) fn node() -> Node {
    Node {
        id: NodeId(1),
        machine_key: MachineKey::from_bytes([1; 32]),
        node_key: NodeKey::from_bytes([2; 32]),
        disco_key: None,
        user_id: None,
        register_method: RegisterMethod::AuthKey,
        hostname: "host".into(),
        given_name: "host".into(),
        ipv4: None,
        ipv6: None,
        hostinfo_json: Arc::from(&b"{}"[..]),
        hostinfo: Arc::default(),
        endpoints: Arc::new([]),
        home_derp: None,
        capver: 130,
        tags: vec!["tag:a".into()],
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

/// Pre-auth key with the proof that a client sends.
#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) id: u64,
    pub(super) proof: v1::PreAuthKeyProof,
}

pub(super) struct World {
    pub(super) state: State,
    pub(super) now: Timestamp,
    pub(super) index: u64,
    /// All commands so far.
    pub(super) log: Vec<(ApplyContext, Command)>,
    rows: BTreeMap<Bytes, Bytes>,
}

pub(super) const PEPPER: [u8; 32] = [0x22; 32];

impl World {
    /// Creates a world before its first command.
    pub(super) fn empty() -> Self {
        let now = Timestamp::from_unix_ms(1_700_000_000_000);
        Self {
            state: State::default(),
            now,
            index: 0,
            log: Vec::new(),
            rows: BTreeMap::new(),
        }
    }

    /// Creates an empty tailnet.
    pub(super) fn new() -> Self {
        let mut world = Self::empty();
        world.init();
        world
    }

    /// Creates a tailnet with at least one row in each table.
    pub(super) fn populated() -> Self {
        let mut world = Self::new();
        world.replica_up(1, 1);
        let node = world.add_node(1);
        world.open(node, 1, 1);
        world.start_login(1, 50);
        let auth_id = world.start_ssh_check(node, node);
        world.decide_ssh_check(&auth_id, true);
        world.ok(v1::InitTokenKey::default());
        world.ok(v1::SetAcmeProgress::default());
        world.ok(v1::CreateApiKey {
            prefix: "0123456789ab".into(),
            secret_hash: vec![3; 32].into(),
            ..Default::default()
        });
        world.ok(v1::SetDerpSources {
            sources: vec![v1::DerpSource {
                name: "derp.yaml".into(),
                regions_json: "{}".into(),
            }],
        });
        world.ok(v1::SetExtraRecords::default());
        world.ok(v1::SetAlarm {
            subject: "DNS provider".into(),
            text: "no answer".into(),
        });
        world
    }

    pub(super) fn init(&mut self) -> Applied {
        self.ok(v1::InitTailnet {
            settings: Some(settings()),
            noise_private_key: vec![0x11; 32].into(),
            secret_pepper: PEPPER.to_vec().into(),
        })
    }

    /// Changes the rows, but not the state.
    pub(super) fn write(&mut self, writes: &[RowWrite]) {
        for write in writes {
            match write {
                RowWrite::Put(row) => self.rows.insert(row.key.clone(), row.value.clone()),
                RowWrite::Delete(key) => self.rows.remove(key),
            };
        }
    }

    /// Returns the rows that result from the writes of all commands.
    pub(super) fn rows(&self) -> Vec<Row> {
        let row = |(key, value): (&Bytes, &Bytes)| Row {
            key: key.clone(),
            value: value.clone(),
        };
        self.rows.iter().map(row).collect()
    }

    /// Applies a command and checks the invariants.
    pub(super) fn apply(&mut self, op: impl Into<Operation>) -> Applied {
        self.index += 1;
        let before = self.after_deadlines();
        let ctx = ApplyContext {
            index: self.index,
            now: self.now,
            level: FEATURE_LEVELS.max,
        };
        let command = Command {
            op: Some(op.into().0),
        };
        let applied = self.state.apply(&ctx, &command).unwrap();
        self.now = applied.set_time.unwrap_or(self.now);
        self.log.push((ctx, command));
        self.write(&applied.writes);
        assert_eq!(self.state.rows().collect::<Vec<_>>(), self.rows());
        assert_eq!(
            State::load(self.rows()).unwrap(),
            self.state,
            "rows rebuild the state"
        );
        if matches!(applied.outcome.result, Some(outcome::Result::Refusal(_))) {
            assert_eq!(self.state, before, "a refusal changes nothing");
        }
        applied
    }

    /// Returns the state after processing the deadlines that are due.
    fn after_deadlines(&self) -> State {
        let mut state = self.state.clone();
        let ctx = ApplyContext {
            index: self.index,
            now: self.now,
            level: FEATURE_LEVELS.max,
        };
        state
            .apply(
                &ctx,
                &Command {
                    op: Some(Op::Tick(v1::Tick {})),
                },
            )
            .unwrap();
        state
    }

    /// Applies a command that must not be refused.
    pub(super) fn ok(&mut self, op: impl Into<Operation>) -> Applied {
        let applied = self.apply(op);
        assert!(
            !matches!(applied.outcome.result, Some(outcome::Result::Refusal(_))),
            "refused: {:?}",
            applied.outcome
        );
        applied
    }

    pub(super) fn pass(&mut self, ms: i64) {
        self.now = Timestamp::from_unix_ms(self.now.unix_ms() + ms);
    }

    /// Advances the clock and applies a tick.
    pub(super) fn tick_after(&mut self, ms: i64) -> Applied {
        self.pass(ms);
        self.ok(v1::Tick {})
    }

    pub(super) fn create_user(&mut self, name: &str) -> UserId {
        let applied = self.ok(v1::CreateUser {
            name: name.into(),
            ..Default::default()
        });
        UserId(done_id(&applied))
    }

    pub(super) fn create_key(&mut self, command: v1::CreatePreAuthKey) -> Key {
        let number = self.index;
        let secret_hash = hash_secret(&PEPPER, SecretKind::PreAuthKey, &number.to_be_bytes());
        let secret_hash = Bytes::copy_from_slice(&secret_hash);
        let proof = v1::PreAuthKeyProof {
            prefix: format!("{number:012x}"),
            secret_hash: secret_hash.clone(),
        };
        let prefix = proof.prefix.clone();
        let applied = self.ok(v1::CreatePreAuthKey {
            prefix,
            secret_hash,
            ..command
        });
        Key {
            id: done_id(&applied),
            proof,
        }
    }

    /// Creates a reusable key of this user.
    pub(super) fn auth_key(&mut self, user: UserId) -> Key {
        self.create_key(v1::CreatePreAuthKey {
            user_id: Some(user.0),
            reusable: true,
            expires_at_ms: Some(self.now.unix_ms() + 86_400_000),
            ..Default::default()
        })
    }

    /// Registers the client with this number, using the key.
    pub(super) fn register(&mut self, device: u8, key: &Key) -> NodeId {
        let command = registration(device, device, key);
        NodeId(done_id(&self.ok(command)))
    }

    /// Creates a user with one node.
    pub(super) fn add_node(&mut self, device: u8) -> NodeId {
        let user = self.create_user(&format!("user{device}"));
        let key = self.auth_key(user);
        self.register(device, &key)
    }

    pub(super) fn delete_node(&mut self, id: NodeId) -> Applied {
        self.ok(v1::DeleteNode { node_id: id.0 })
    }

    pub(super) fn set_home(&mut self, id: NodeId, region: u32) -> Applied {
        let home_derp = Some(region);
        self.ok(v1::UpdateNode {
            node_id: id.0,
            home_derp,
            ..Default::default()
        })
    }

    pub(super) fn start_login(&mut self, device: u8, node_key: u8) -> String {
        let auth_id = format!("hskey-authreq-{:024x}", self.index);
        self.ok(v1::StartLogin {
            auth_id: auth_id.clone(),
            machine_key: vec![device; 32].into(),
            node_key: vec![node_key; 32].into(),
            hostinfo_json: hostinfo(device).into(),
            capver: 130,
            ephemeral: false,
            requested_expiry_ms: None,
            ..Default::default()
        });
        auth_id
    }

    pub(super) fn start_ssh_check(&mut self, src: NodeId, dst: NodeId) -> String {
        let auth_id = format!("hskey-authreq-{:024x}", self.index);
        self.ok(v1::StartSshCheck {
            auth_id: auth_id.clone(),
            src_node_id: src.0,
            dst_node_id: dst.0,
            local_user: "deploy".into(),
        });
        auth_id
    }

    pub(super) fn decide_ssh_check(&mut self, auth_id: &str, approved: bool) -> Applied {
        self.ok(v1::DecideSshCheck {
            auth_id: auth_id.to_owned(),
            approved,
        })
    }

    pub(super) fn approve(&self, auth_id: &str, user: UserId) -> v1::ApproveLogin {
        v1::ApproveLogin {
            auth_id: auth_id.to_owned(),
            user_id: user.0,
            method: RegisterMethod::Cli.into(),
            expires_at_ms: None,
            entropy: self.index,
            tag_grant: None,
            address_pools: None,
        }
    }

    pub(super) fn replica_up(&mut self, id: u64, incarnation: u64) -> Applied {
        self.ok(replica(id, incarnation))
    }

    pub(super) fn replica_down(&mut self, id: u64, incarnation: u64) -> Applied {
        self.ok(v1::ReplicaDown {
            replica_id: id,
            incarnation,
            last_heard_ms: None,
            silence_ms: None,
        })
    }

    pub(super) fn remove_replica(&mut self, id: u64) -> Applied {
        self.ok(v1::RemoveReplica { replica_id: id })
    }

    pub(super) fn open(&mut self, node: NodeId, replica: u64, incarnation: u64) -> MapStreamNo {
        self.ok(v1::OpenMapStream {
            node_id: node.0,
            replica_id: replica,
            incarnation,
            known: None,
            process: 0,
        });
        let stream = self.state.map_stream(node).unwrap();
        assert_eq!(stream.replica, ReplicaId(replica));
        stream.no
    }

    pub(super) fn close(&mut self, node: NodeId, no: MapStreamNo) -> Applied {
        self.ok(v1::CloseMapStream {
            node_id: node.0,
            stream_no: Some(no.into()),
        })
    }
}

pub(super) fn hostinfo(device: u8) -> Vec<u8> {
    format!(r#"{{"OS":"linux","Hostname":"host{device}"}}"#).into_bytes()
}

pub(super) fn registration(device: u8, node_key: u8, key: &Key) -> v1::RegisterNode {
    v1::RegisterNode {
        machine_key: vec![device; 32].into(),
        node_key: vec![node_key; 32].into(),
        hostinfo_json: hostinfo(device).into(),
        capver: 130,
        ephemeral: false,
        requested_expiry_ms: None,
        auth_key: Some(key.proof.clone()),
        entropy: u64::from(device),
        tag_grant: None,
        address_pools: None,
        lock: None,
    }
}

pub(super) fn replica(id: u64, incarnation: u64) -> v1::ReplicaUp {
    let names = ["zero", "alpha", "beta", "gamma", "delta"];
    let name = usize::try_from(id)
        .ok()
        .and_then(|id| names.get(id))
        .copied()
        .unwrap_or("more");
    v1::ReplicaUp {
        replica_id: id,
        incarnation,
        name: name.into(),
        version: "0.1.0".into(),
        level_min: 1,
        level_max: 1,
        config_digest: "digest".into(),
        config: None,
        relay: Some(v1::Relay {
            hostname: format!("derp{id}.example.com"),
            ipv4: format!("192.0.2.{}", id % 250),
            ipv6: "none".into(),
            derp_port: 8443,
            stun_port: 3478,
            public_key: vec![9; 32].into(),
            ..Default::default()
        }),
    }
}

/// Returns the ID in the outcome of an accepted command.
pub(super) fn done_id(applied: &Applied) -> u64 {
    match &applied.outcome.result {
        Some(outcome::Result::Done(done)) => done.id,
        other => panic!("not done: {other:?}"),
    }
}

/// Returns the code and message of a refused command.
pub(super) fn refusal(applied: &Applied) -> (RefusalCode, String) {
    refusal_of(&applied.outcome)
}

pub(super) fn refusal_of(outcome: &Outcome) -> (RefusalCode, String) {
    match &outcome.result {
        Some(outcome::Result::Refusal(refusal)) => (refusal.code(), refusal.message.clone()),
        other => panic!("not refused: {other:?}"),
    }
}

/// Operation, converted from its message.
#[derive(Clone, Debug)]
pub(super) struct Operation(pub(super) Op);

impl From<Op> for Operation {
    fn from(op: Op) -> Self {
        Self(op)
    }
}

macro_rules! operations {
    ($($name:ident)*) => {
        $(impl From<v1::$name> for Operation {
            fn from(message: v1::$name) -> Self {
                Self(Op::$name(message))
            }
        })*
    };
}

operations! {
    SetAcmeMode ConfigureAcme RenewAcmeCertificate SetAcmeProgress
    SetDerpSources
    InitTailnet Batch Tick UpdateSettings ResealNoiseKey BackfillAddresses
    SetExtraRecords ReserveLabels SetAlarm MoveNode
    RecordRefusedClient SetFunnelRecords
    CreateUser RenameUser DestroyUser SetUserRole
    PutScimUser PutScimGroup DeleteScimGroup
    SyncUser SetUserSuspended SetDeviceApproval ApproveNode
    CreatePreAuthKey ExpirePreAuthKey DeletePreAuthKey CreateApiKey ExpireApiKey DeleteApiKey ResetTime
    RegisterNode StartLogin ApproveLogin RejectLogin LogoutNode
    SetRouterHealth PutService DeleteService DecideServiceHost ReportServices
    OverrideDns PatchSplitDns OverrideSettings SetNodeIpv4 RevokeNodeApproval
    DeleteNode RenameNode SetNodeExpiry SetNodeTags SetApprovedRoutes UpdateNode
    ApproveRoutes StartSshCheck DecideSshCheck
    BeginLock SignNodes EnableLock UpdateLock DisableLock SetNodeLock
    AddDnsRecord DeleteDnsRecords AddDnsChallenge DeleteDnsChallenge
    StartSignIn FinishSignIn RefreshUser DecideGrace
    CreateWebhook UpdateWebhook DeleteWebhook TestWebhook DequeueEvents
    OpenMapStream CloseMapStream
    SetNodeAttributes StartWebClientCheck InitTokenKey RetireTokenKey
    ReplicaUp ReplicaDown RemoveReplica DrainReplica ReplicaStopping SetPolicy
}
