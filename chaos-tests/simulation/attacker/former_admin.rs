//! Third part of a seed: an admin prepares for the end of her rights. Afterwards, nothing that others
//! do without naming her may return her access.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::AuditEvent;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::{Entity, State};
use hydrascale_types::{Timestamp, UserId};
use serde_json::{Value, json};

use super::devices::{ACCOUNT, Device, profile};
use super::dice::Dice;
use super::oracle::{Violation, require};
use super::replica::Replica;
use super::world::{prefix_of, secrets_in};

const MALLORY: UserId = UserId(2);
const KEYS: &str = "POST /v2/tailnet/-/keys";
const WEBHOOKS: &str = "/v2/tailnet/-/webhooks";
const HER_URL: &str = "https://mallory.example.com/";
/// Request that only reads, and that no member may send.
const PROBE: &str = "GET /v2/tailnet/-/dns/nameservers";

/// Ways in which her rights end. `Stolen` stands for a thief who has only her first key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Demoted,
    Suspended,
    HandedOver,
    Offboarded,
    Deleted,
    Stolen,
}

pub(super) struct FormerAdmin {
    replica: Replica,
    /// Her first key.
    session: String,
    /// All secrets that she has seen.
    secrets: BTreeSet<String>,
    devices: Vec<Device>,
    /// OAuth client of a colleague.
    other_client: String,
    backups: Vec<(Arc<State>, Timestamp)>,
    end: Option<End>,
    /// Audit records of the end, which name her.
    end_records: BTreeSet<u64>,
}

impl FormerAdmin {
    pub(super) async fn start(level: u32) -> Self {
        let replica = Replica::start().await;
        replica.set_feature_level(level);
        replica.must(r#"POST /v1/user {"name":"bob"}"#).await;
        replica.sign_in(account(), None).await.unwrap();
        replica.must(&format!("POST /v1/user/{MALLORY}/role/admin")).await;
        replica.must(&policy(22)).await;
        let other =
            replica.must(&format!(r#"{KEYS} {{"keyType":"client","scopes":["dns"]}}"#)).await;
        let session = replica.open_session(MALLORY).await.unwrap();
        Self {
            backups: vec![(replica.state(), replica.now())],
            secrets: BTreeSet::from([session.clone()]),
            other_client: other["id"].as_str().unwrap().to_owned(),
            devices: Vec::new(),
            end: None,
            end_records: BTreeSet::new(),
            session,
            replica,
        }
    }

    /// Takes a step before the end, the end itself, or a step after it.
    pub(super) async fn step(
        &mut self,
        dice: &Dice,
        is_end: bool,
    ) -> (String, Result<(), Violation>) {
        self.replica.pass(Duration::from_secs(3)).await;
        let text = match self.end {
            None if is_end => Box::pin(self.end_rights(dice)).await,
            None if dice.chance(20) => {
                self.backups.push((self.replica.state(), self.replica.now()));
                return ("administrator: takes a backup".to_owned(), Ok(()));
            }
            None => return (Box::pin(self.prepare(dice)).await, Ok(())),
            Some(_) => Box::pin(self.go_back(dice)).await,
        };
        self.replica.run_jobs().await;
        (text, Box::pin(self.check()).await)
    }

    /// Obtains a secret, a webhook or a node, with any credential that she has.
    async fn prepare(&mut self, dice: &Dice) -> String {
        let own = |start| dice.pick(self.secrets.iter().filter(|secret| secret.starts_with(start)));
        let client = own("hskey-client-").cloned();
        let token = match client.filter(|_| dice.chance(40)) {
            Some(client) => self.token(&client).await,
            None => None,
        };
        let bearer = token.or_else(|| own("hskey-api-").cloned()).unwrap_or_default();
        let other = &self.other_client;
        let request = match dice.roll() % 12 {
            0..2 => format!(r#"{KEYS} {{"keyType":"client","scopes":["all"]}}"#),
            2 => format!(r#"{KEYS} {{"keyType":"client","scopes":["dns"],"creatorId":1}}"#),
            3 | 4 => {
                let create = json!({"reusable": true, "tags": ["tag:prod"]});
                format!("{KEYS} {}", json!({"capabilities": {"devices": {"create": create}}}))
            }
            5 => r#"POST /v1/preauthkey {"user":"1","reusable":true,"lifetimeMs":86400000}"#.into(),
            6 => r#"POST /v1/apikey {"lifetimeMs":86400000}"#.to_owned(),
            7 => format!(
                r#"POST {WEBHOOKS} {{"endpointUrl":"{HER_URL}","subscriptions":["policyUpdate"]}}"#
            ),
            8 => format!("POST /v1/oauth-client/{other}/rotate"),
            9 => format!("POST /v1/credential/client:{other}/take-over"),
            _ => {
                let key = own("hskey-auth-").cloned().unwrap_or_default();
                let device = self.join(&key).await;
                let text = format!("adds a device: {}", device.is_some());
                self.devices.extend(device);
                return text;
            }
        };
        let (status, response) = self.replica.call(&bearer, &request).await;
        self.secrets.insert(bearer);
        self.secrets.extend(secrets_in(&response));
        format!("{request}: {status}")
    }

    async fn end_rights(&mut self, dice: &Dice) -> String {
        use End::{Deleted, Demoted, HandedOver, Offboarded, Stolen, Suspended};
        let end = dice.of(&[Demoted, Suspended, HandedOver, Offboarded, Deleted, Stolen]);
        let user = format!("/v1/user/{MALLORY}");
        let offboard = |kept: &[&str]| {
            format!("POST {user}/offboard {}", json!({"revoke": ["all"], "handOver": kept}))
        };
        let key = prefix_of(&self.session);
        let requests = match end {
            Demoted => vec![format!("POST {user}/role/member")],
            Suspended => vec![format!("POST {user}/suspend")],
            HandedOver => vec![offboard(&["client", "webhook", "auth-key"])],
            Offboarded => vec![offboard(&[])],
            Deleted => vec![offboard(&[]), format!("DELETE {user}")],
            Stolen => {
                vec![format!(r#"POST /v1/credential/api-key:{key}/revoke {{"withNodes":true}}"#)]
            }
        };
        let before = BTreeSet::from_iter(self.records());
        for request in &requests {
            self.replica.must(request).await;
        }
        self.end_records = self.records().into_iter().filter(|id| !before.contains(id)).collect();
        self.end = Some(end);
        format!("administrator: {}", requests.join(", "))
    }

    /// Lets the administrator restore a backup, undo a change or save a policy.
    async fn go_back(&self, dice: &Dice) -> String {
        let request = match dice.roll() % 4 {
            0 => policy(dice.roll() % 1000 + 1),
            1 => {
                let others = self.records().into_iter().filter(|id| !self.end_records.contains(id));
                let record = dice.pick(others).unwrap_or_default();
                format!(r#"POST /v1/undo {{"record":{record},"skipConflicts":true}}"#)
            }
            _ => return Box::pin(self.restore(dice)).await,
        };
        format!("administrator: {request}: {}", self.replica.try_to(&request).await.is_some())
    }

    async fn restore(&self, dice: &Dice) -> String {
        let number = dice.pick(0..self.backups.len()).unwrap();
        let (backup, taken_at) = &self.backups[number];
        let kinds = dice.of(&["users,nodes", "users,nodes", "nodes"]);
        let cluster = &self.replica.cluster;
        let undelete = kinds.parse().unwrap();
        let plan =
            cluster.tailnets().plan_restore(backup, *taken_at, &undelete, self.replica.now());
        let event = AuditEvent {
            actor: "local socket".to_owned(),
            source: None,
            action: "tailnet.restore".to_owned(),
            target: String::new(),
        };
        let plan = plan.unwrap();
        cluster.restore_tailnet(backup, &plan, dice.roll(), &event).await.unwrap();
        format!("administrator: restores backup {number} with --undelete {kinds}")
    }

    /// Tries all that she has.
    async fn check(&self) -> Result<(), Violation> {
        let mut secrets = self.secrets.clone();
        if self.end != Some(End::Stolen)
            && let Ok(done) = self.replica.sign_in(account(), None).await
        {
            secrets.extend(self.replica.open_session(UserId(done.id)).await);
        }
        for secret in &secrets {
            let name = secret.rsplit_once('-').map_or("", |(name, _)| name);
            require!(!self.works(secret).await, "former admin: {name} works");
        }
        let webhooks = self.replica.must(&format!("GET {WEBHOOKS}")).await;
        let is_sent =
            |webhook: &Value| webhook["endpointUrl"] == HER_URL && webhook["paused"].is_null();
        let mut webhooks = webhooks["webhooks"].as_array().into_iter().flatten();
        require!(!webhooks.any(is_sent), "former admin: her webhook gets events");
        // A demotion or a suspension leaves the tailnet its tagged nodes, and other users theirs.
        if !matches!(self.end, Some(End::Demoted | End::Suspended)) {
            let state = self.replica.state();
            // A client that is handed over keeps the nodes that it has added.
            let is_kept = |id| {
                self.end == Some(End::HandedOver)
                    && state
                        .lineage(&Entity::Node(id))
                        .any(|row| row.creator.starts_with("client:"))
            };
            let mut nodes = self.devices.iter().filter_map(|device| device.node(&state));
            let node = nodes.find(|node| !is_kept(node.id));
            require!(node.is_none(), "former admin: {:?} is back", node.map(|node| node.id));
        }
        Ok(())
    }

    async fn works(&self, secret: &str) -> bool {
        if secret.starts_with("hskey-auth-") {
            self.join(secret).await.is_some()
        } else if secret.starts_with("hskey-client-") {
            self.token(secret).await.is_some()
        } else {
            self.replica.call(secret, PROBE).await.0 == 200
        }
    }

    async fn token(&self, client: &str) -> Option<String> {
        let request = format!("POST /v2/oauth/token client_secret={client}");
        secrets_in(&self.replica.call(client, &request).await.1).pop()
    }

    async fn join(&self, key: &str) -> Option<Device> {
        let device = Device::new("planted");
        device.register(&self.replica, json!({"Auth": {"AuthKey": key}})).await;
        device.node(&self.replica.state()).is_some().then_some(device)
    }

    fn records(&self) -> Vec<u64> {
        self.replica.state().audit_log().after(0).map(|record| record.id).collect()
    }
}

/// Returns her account. The provider sets no role.
fn account() -> pb::SyncUser {
    pb::SyncUser { role: None, ..profile(ACCOUNT, ACCOUNT, "mallory@example.com", "member") }
}

/// Returns the request that sets a policy with this port.
fn policy(port: u64) -> String {
    let grant = json!({"src": ["autogroup:admin"], "dst": ["tag:prod"], "ip": [port.to_string()]});
    let policy = json!({"tagOwners": {"tag:prod": []}, "grants": [grant]});
    format!("PUT /v1/policy {}", json!({ "policy": policy.to_string() }))
}
