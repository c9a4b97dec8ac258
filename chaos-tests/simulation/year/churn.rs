//! What administrators, users and clients do in one round of the year.

use std::time::Duration;

use bytes::Bytes;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::{self, Command, outcome};
use hydrascale_state::testing::{init, op, settings};
use hydrascale_state::{ApplyContext, State};
use hydrascale_types::Timestamp;

use crate::log::{Entry, Run};

/// Result with the text of a broken invariant or of a refusal.
pub(super) type Done<T> = Result<T, String>;

const START: Timestamp = Timestamp::from_unix_ms(1_800_000_000_000);
const HOUR_MS: u64 = 3_600_000;
/// Number of people who log in at the provider in turn, each with one device.
const STAFF: u64 = 6;
/// Number of guests at one time; each has a node.
const GUESTS: usize = 8;
const OAUTH_CLIENT: &str = "00000000c11e";

/// Tailnet under churn.
#[derive(Default)]
pub(super) struct Churn {
    pub(super) run: Run,
    pub(super) now: Timestamp,
    pub(super) commands: u64,
}

fn key(number: u64) -> Bytes {
    [number.to_be_bytes(), [1; 8], [1; 8], [1; 8]].concat().into()
}

fn hostinfo(name: &str) -> Bytes {
    format!(r#"{{"OS":"linux","Hostname":"{name}"}}"#).into()
}

impl Churn {
    pub(super) const fn state(&self) -> &State {
        self.run.state()
    }

    /// Applies a command that must be accepted.
    pub(super) fn apply(&mut self, op: Op) -> Done<v1::Done> {
        self.commands += 1;
        let ctx = ApplyContext {
            // At odd indexes the run does not reload the rows; the year does that for each sample.
            index: 2 * self.commands + 1,
            now: self.now,
            level: FEATURE_LEVELS.max,
        };
        let entry = Entry { ctx, op };
        let result = self.run.apply(&entry).map(|applied| applied.outcome.result);
        match result {
            Ok(Some(outcome::Result::Done(done))) => Ok(done),
            other => Err(format!("{entry:?} resulted in {other:?}")),
        }
    }

    /// Applies a command with an audit record, and returns the ID in its outcome.
    fn audited(&mut self, action: &str, op: Op) -> Done<u64> {
        let audited = v1::Audited {
            command: Some(Box::new(Command { op: Some(op) })),
            entry: Some(v1::AuditEntry {
                actor: "administrator".into(),
                action: action.into(),
                ..Default::default()
            }),
            caller: None,
            precondition: None,
        };
        Ok(self.apply(Op::Audited(Box::new(audited)))?.id)
    }

    /// Returns twelve hex digits that no earlier command has.
    fn unique(&self) -> String {
        format!("{:012x}", self.commands)
    }

    fn auth_id(&self) -> String {
        format!("hskey-authreq-{:024x}", self.commands)
    }

    pub(super) fn set_up(&mut self) -> Done<()> {
        self.now = START;
        self.apply(Op::InitTailnet(v1::InitTailnet {
            settings: Some(v1::Settings {
                // Allocation wraps around several times in a year.
                ipv4_prefix: "100.64.0.0/25".into(),
                node_expiry_ms: 30 * HOUR_MS,
                ..settings()
            }),
            ..init()
        }))?;
        // Shorter than the default, so that it is reached in the first half year.
        self.apply(op::change_setting("access_history.max_age", Some(90 * 24 * HOUR_MS)))?;
        self.apply(Op::CreateOauthClient(v1::CreateOauthClient {
            id: OAUTH_CLIENT.into(),
            secret_hash: key(0),
            ..Default::default()
        }))?;
        self.create_webhook().map(drop)
    }

    /// Runs one round, which follows the previous one after `pause`.
    pub(super) fn churn(&mut self, round: u64, pause: Duration) -> Done<()> {
        self.deliver_events(pause * round as u32)?;
        self.apply(Op::ReplicaUp(v1::ReplicaUp {
            replica_id: 1,
            incarnation: round,
            name: "one".into(),
            ..Default::default()
        }))?;
        let guest = self.replace_guest(round)?;
        self.run_pipeline(round)?;
        let laptop = self.log_in(round % STAFF)?;
        self.log_in_with_ssh(laptop, guest)?;
        self.log_in_with_cli(laptop)?;
        self.administer()
    }

    fn create_key(&mut self, op: v1::CreatePreAuthKey) -> Done<(u64, v1::PreAuthKeyProof)> {
        let prefix = self.unique();
        let secret_hash = key(self.commands);
        let op = v1::CreatePreAuthKey {
            prefix: prefix.clone(),
            secret_hash: secret_hash.clone(),
            lifetime_ms: Some(HOUR_MS),
            ..op
        };
        let id = self.audited("preauthkey.create", Op::CreatePreAuthKey(op))?;
        Ok((id, v1::PreAuthKeyProof { prefix, secret_hash }))
    }

    /// Registers a new device and opens its map stream.
    fn connect(
        &mut self,
        name: &str,
        proof: v1::PreAuthKeyProof,
        incarnation: u64,
    ) -> Done<v1::Done> {
        let node = self.apply(Op::RegisterNode(v1::RegisterNode {
            machine_key: key(STAFF + self.commands),
            node_key: key(self.commands),
            hostinfo_json: hostinfo(name),
            auth_key: Some(proof),
            ..Default::default()
        }))?;
        self.apply(Op::OpenMapStream(v1::OpenMapStream {
            node_id: node.id,
            replica_id: 1,
            incarnation,
            ..Default::default()
        }))
    }

    /// Adds a user with a node, deletes the oldest such user, and returns the new node.
    fn replace_guest(&mut self, round: u64) -> Done<u64> {
        let user = v1::CreateUser { name: format!("guest-{round:05}"), ..Default::default() };
        let user_id = Some(self.audited("user.create", Op::CreateUser(user))?);
        let (_, proof) = self.create_key(v1::CreatePreAuthKey { user_id, ..Default::default() })?;
        let node = self.connect("phone", proof, round)?.id;
        let guests: Vec<_> = self
            .state()
            .users()
            .filter(|user| user.provider.is_empty())
            .map(|user| user.id)
            .collect();
        if guests.len() > GUESTS {
            let nodes = self.state().nodes_by_user(guests[0]);
            for node_id in Vec::from_iter(nodes.map(|node| node.id.0)) {
                self.audited("node.delete", Op::DeleteNode(v1::DeleteNode { node_id }))?;
            }
            let user_id = guests[0].0;
            self.audited("user.delete", Op::DestroyUser(v1::DestroyUser { user_id }))?;
        }
        Ok(node)
    }

    /// A program gets a token, runs an ephemeral node, and leaves one key revoked and one unused.
    fn run_pipeline(&mut self, round: u64) -> Done<()> {
        self.apply(Op::CreateOauthToken(v1::CreateOauthToken {
            client_id: OAUTH_CLIENT.into(),
            prefix: self.unique(),
            secret_hash: key(self.commands),
            ..Default::default()
        }))?;
        let tagged = v1::CreatePreAuthKey {
            tags: vec!["tag:ci".into()],
            ephemeral: true,
            ..Default::default()
        };
        let (_, proof) = self.create_key(tagged.clone())?;
        let v1::Done { id, stream_no } = self.connect("runner", proof, round)?;
        self.apply(Op::CloseMapStream(v1::CloseMapStream { node_id: id, stream_no }))?;
        self.create_key(tagged.clone())?;
        let (key_id, _) = self.create_key(tagged)?;
        let revocation = v1::ExpirePreAuthKey { key_id, revoke: true };
        self.audited("preauthkey.revoke", Op::ExpirePreAuthKey(revocation)).map(drop)
    }

    /// Starts a login and its sign-in, which have the same ID.
    fn start_login(&mut self, person: u64, provider_id: &str) -> Done<String> {
        let auth_id = self.auth_id();
        self.apply(Op::StartLogin(v1::StartLogin {
            auth_id: auth_id.clone(),
            machine_key: key(person),
            node_key: key(self.commands),
            hostinfo_json: hostinfo("laptop"),
            ..Default::default()
        }))?;
        self.apply(Op::StartSignIn(v1::StartSignIn {
            id: auth_id.clone(),
            provider_id: provider_id.into(),
            details: "details".into(),
            refresh_token: key(self.commands),
        }))?;
        Ok(auth_id)
    }

    /// A person abandons one login, rejects one and approves one. Returns the node.
    fn log_in(&mut self, person: u64) -> Done<u64> {
        let provider_id = format!("https://id.example/{person}");
        self.start_login(person, &provider_id)?;
        let auth_id = self.start_login(person, &provider_id)?;
        self.apply(Op::RejectLogin(v1::RejectLogin { auth_id }))?;
        let auth_id = self.start_login(person, &provider_id)?;
        let finish = v1::FinishSignIn {
            id: auth_id.clone(),
            user: Some(v1::SyncUser { provider_id, ..Default::default() }),
            decision: Some(Decision::ApproveLogin(v1::ApproveLogin {
                auth_id,
                method: v1::RegisterMethod::Oidc.into(),
                ..Default::default()
            })),
        };
        self.audited("node.login", Op::FinishSignIn(finish))
    }

    fn log_in_with_ssh(&mut self, src_node_id: u64, dst_node_id: u64) -> Done<()> {
        let auth_id = self.auth_id();
        self.apply(Op::StartSshCheck(v1::StartSshCheck {
            auth_id: auth_id.clone(),
            src_node_id,
            dst_node_id,
            local_user: "root".into(),
        }))?;
        let decision = v1::DecideSshCheck { auth_id, approved: true };
        self.audited("ssh.check", Op::DecideSshCheck(decision)).map(drop)
    }

    /// The user of a node abandons one login of the command line, and gets a key with another.
    fn log_in_with_cli(&mut self, node: u64) -> Done<()> {
        let node = self.state().nodes().find(|candidate| candidate.id.0 == node);
        let user_id = node.and_then(|node| node.user_id).map(|id| id.0);
        let id = self.unique();
        for (id, user_id) in [(format!("{id}-abandoned"), None), (id.clone(), user_id)] {
            self.apply(Op::StartCliLogin(v1::StartCliLogin { id, user_id, ..Default::default() }))?;
        }
        let redeem = v1::RedeemCliLogin {
            id,
            prefix: self.unique(),
            secret_hash: key(self.commands),
            lifetime_ms: 48 * HOUR_MS,
        };
        self.audited("cli_login.redeem", Op::RedeemCliLogin(redeem)).map(drop)
    }

    fn create_webhook(&mut self) -> Done<u64> {
        let webhook = v1::CreateWebhook {
            subscriptions: vec!["categoryTailnetManagement".into()],
            ..Default::default()
        };
        self.audited("webhook.create", Op::CreateWebhook(webhook))
    }

    /// Edits the policy while a temporary webhook exists, and records an attack on the API.
    fn administer(&mut self) -> Done<()> {
        let id = self.create_webhook()?;
        for _ in 0..3 {
            let policy =
                v1::SetPolicy { text: format!("// {}\n{{}}", self.unique()), ..Default::default() };
            self.audited("policy.set", Op::SetPolicy(policy))?;
        }
        self.audited("webhook.delete", Op::DeleteWebhook(v1::DeleteWebhook { id }))?;
        let entries = vec![v1::AuditEntry {
            action: "node.list".into(),
            refusal: Some("invalid API key".into()),
            ..Default::default()
        }];
        self.apply(Op::RecordAudit(v1::RecordAudit { entries })).map(drop)
    }

    /// Empties the queue of the first webhook, whose receiver is down on five of thirty days.
    fn deliver_events(&mut self, elapsed: Duration) -> Done<()> {
        if elapsed.as_secs() / 86_400 % 30 >= 5 {
            self.apply(Op::DequeueEvents(v1::DequeueEvents {
                webhook_id: 1,
                last_number: u64::MAX,
                dropped: false,
            }))?;
        }
        Ok(())
    }
}
