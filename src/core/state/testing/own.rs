//! Parts of the test tailnet that only the tests of this package use. The recorded logs in
//! `testdata` contain these commands.

use std::collections::BTreeMap;

use bytes::Bytes;
use hydrascale_machine::{Row, RowWrite};
use hydrascale_proto::state::v1::{self, Command};
use hydrascale_types::{NodeId, ReplicaId, UserId};

use super::{PEPPER, Tailnet, done_id, is_refused, login, op, registration_with};
use crate::secret::{SecretKind, hash_secret};
use crate::{Applied, ApplyContext, MapStreamNo, RegisterMethod, State};

/// Pre-auth key with the proof that a client sends.
#[derive(Clone, Debug)]
pub(crate) struct Key {
    pub(crate) id: u64,
    pub(crate) proof: v1::PreAuthKeyProof,
}

/// Commands of a tailnet, and the rows that they wrote.
#[derive(Default)]
pub(super) struct History {
    log: Vec<(ApplyContext, Command)>,
    rows: BTreeMap<Bytes, Bytes>,
}

impl Tailnet {
    /// Creates a tailnet with at least one row in each table.
    pub(crate) fn populated() -> Self {
        let mut net = Self::new();
        net.replica_up(1, 1);
        let node = net.add_node(1);
        net.open(node, 1, 1);
        net.start_login(1, 50);
        let auth_id = net.start_ssh_check(node, node);
        net.decide_ssh_check(&auth_id, true);
        net.ok(v1::InitTokenKey::default());
        net.ok(v1::SetAcmeProgress::default());
        net.ok(v1::CreateApiKey {
            prefix: "0123456789ab".into(),
            secret_hash: vec![3; 32].into(),
            ..Default::default()
        });
        net.ok(v1::SetDerpSources {
            sources: vec![v1::DerpSource { name: "derp.yaml".into(), regions_json: "{}".into() }],
        });
        net.ok(v1::SetExtraRecords::default());
        net.ok(v1::SetAlarm {
            subject: "DNS provider".into(),
            text: "no answer".into(),
            ..Default::default()
        });
        net
    }

    /// Changes the rows, but not the state.
    pub(crate) fn write(&mut self, writes: &[RowWrite]) {
        for write in writes {
            match write {
                RowWrite::Put(row) => self.history.rows.insert(row.key.clone(), row.value.clone()),
                RowWrite::Delete(key) => self.history.rows.remove(key),
            };
        }
    }

    /// Returns the rows that result from the writes of all commands.
    pub(crate) fn rows(&self) -> Vec<Row> {
        let row = |(key, value): (&Bytes, &Bytes)| Row { key: key.clone(), value: value.clone() };
        self.history.rows.iter().map(row).collect()
    }

    /// Returns all commands so far.
    pub(crate) fn log(&self) -> &[(ApplyContext, Command)] {
        &self.history.log
    }

    /// Records an applied command and checks the invariants.
    pub(super) fn check(
        &mut self,
        mut before: State,
        ctx: ApplyContext,
        command: Command,
        applied: &Applied,
    ) {
        self.write(&applied.writes);
        assert_eq!(self.state.rows().collect::<Vec<_>>(), self.rows());
        let loaded = State::load(self.rows()).unwrap();
        assert_eq!(loaded, self.state, "rows rebuild the state");
        if is_refused(applied) {
            // Every command first processes the deadlines that are due.
            let op = Some(v1::Batch::default().into());
            before.apply(&ctx, &Command { op }).unwrap();
            assert_eq!(self.state, before, "a refusal changes nothing");
        }
        self.history.log.push((ctx, command));
    }

    /// Applies commands in as many batches as they need, and returns the number of batches.
    pub(crate) fn apply_all(&mut self, mut commands: Vec<Command>) -> usize {
        let first = self.index;
        while !commands.is_empty() {
            let applied = self.ok(v1::Batch { commands: commands.clone() });
            let Some(v1::outcome::Result::Batch(batch)) = applied.outcome.result else {
                panic!("no batch")
            };
            let has_run = |outcome: &&v1::Outcome| !matches!(&outcome.result, Some(v1::outcome::Result::Refusal(refusal)) if crate::is_entry_full(refusal));
            commands.drain(..batch.outcomes.iter().take_while(has_run).count());
        }
        (self.index - first) as usize
    }

    pub(crate) fn create_user(&mut self, name: &str) -> UserId {
        UserId(done_id(&self.ok(op::create_user(name))))
    }

    /// Signs in a user of an identity provider, who gets a refresh token.
    pub(crate) fn sign_in(&mut self, subject: &str, role: v1::UserRole) -> UserId {
        let id = self.index.to_string();
        let provider_id = format!("https://id.example/{subject}");
        self.ok(v1::StartSignIn {
            id: id.clone(),
            provider_id: provider_id.clone(),
            details: "details".into(),
            refresh_token: "token".into(),
        });
        let user =
            Some(v1::SyncUser { provider_id, role: Some(role.into()), ..Default::default() });
        UserId(done_id(&self.ok(v1::FinishSignIn { id, user, decision: None })))
    }

    pub(crate) fn create_key(&mut self, command: v1::CreatePreAuthKey) -> Key {
        let number = self.index;
        let secret_hash = hash_secret(&PEPPER, SecretKind::PreAuthKey, &number.to_be_bytes());
        let secret_hash = Bytes::copy_from_slice(&secret_hash);
        let proof = v1::PreAuthKeyProof {
            prefix: format!("{number:012x}"),
            secret_hash: secret_hash.clone(),
        };
        let prefix = proof.prefix.clone();
        let applied = self.ok(v1::CreatePreAuthKey { prefix, secret_hash, ..command });
        Key { id: done_id(&applied), proof }
    }

    /// Creates a reusable key of this user.
    pub(crate) fn auth_key(&mut self, user: UserId) -> Key {
        self.create_key(v1::CreatePreAuthKey {
            user_id: Some(user.0),
            reusable: true,
            expires_at_ms: Some(self.now.unix_ms() + 86_400_000),
            ..Default::default()
        })
    }

    /// Registers the client with this number, using the key.
    pub(crate) fn register(&mut self, device: u8, key: &Key) -> NodeId {
        let command = registration(device, device, key);
        NodeId(done_id(&self.ok(command)))
    }

    /// Creates a user with one node.
    pub(crate) fn add_node(&mut self, device: u8) -> NodeId {
        let user = self.create_user(&format!("user{device}"));
        let key = self.auth_key(user);
        self.register(device, &key)
    }

    pub(crate) fn start_login(&mut self, device: u8, node_key: u8) -> String {
        let auth_id = format!("hskey-authreq-{:024x}", self.index);
        self.ok(login(&auth_id, device, node_key));
        auth_id
    }

    pub(crate) fn start_ssh_check(&mut self, src: NodeId, dst: NodeId) -> String {
        let auth_id = format!("hskey-authreq-{:024x}", self.index);
        self.ok(v1::StartSshCheck {
            auth_id: auth_id.clone(),
            src_node_id: src.0,
            dst_node_id: dst.0,
            local_user: "deploy".into(),
        });
        auth_id
    }

    pub(crate) fn decide_ssh_check(&mut self, auth_id: &str, approved: bool) -> Applied {
        self.ok(v1::DecideSshCheck { auth_id: auth_id.to_owned(), approved })
    }

    pub(crate) fn approve(&self, auth_id: &str, user: UserId) -> v1::ApproveLogin {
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

    pub(crate) fn replica_up(&mut self, id: u64, incarnation: u64) -> Applied {
        self.ok(replica(id, incarnation))
    }

    pub(crate) fn replica_down(&mut self, id: u64, incarnation: u64) -> Applied {
        self.ok(op::replica_down(id, incarnation))
    }

    pub(crate) fn remove_replica(&mut self, id: u64) -> Applied {
        self.ok(v1::RemoveReplica { replica_id: id })
    }

    pub(crate) fn open(&mut self, node: NodeId, replica: u64, incarnation: u64) -> MapStreamNo {
        self.ok(op::open_stream(node.0, replica, incarnation));
        let stream = self.state.map_stream(node).unwrap();
        assert_eq!(stream.replica, ReplicaId(replica));
        stream.no
    }

    pub(crate) fn close(&mut self, node: NodeId, no: MapStreamNo) -> Applied {
        self.ok(v1::CloseMapStream { node_id: node.0, stream_no: Some(no.into()) })
    }
}

pub(crate) fn registration(device: u8, node_key: u8, key: &Key) -> v1::RegisterNode {
    registration_with(device, node_key, key.proof.clone())
}

pub(crate) fn replica(id: u64, incarnation: u64) -> v1::ReplicaUp {
    let names = ["zero", "alpha", "beta", "gamma", "delta"];
    let name = usize::try_from(id).ok().and_then(|id| names.get(id)).copied().unwrap_or("more");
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
