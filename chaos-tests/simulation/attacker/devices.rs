//! Actions of the attacker's clients, and of its account at the identity provider.

use std::sync::Arc;

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Node, State, UserRole, provider_id};
use hydrascale_types::tailcfg::CURRENT_CAPVER;
use hydrascale_types::{MachineKey, NodeKey, UserId};
use serde_json::{Value, json};

use super::arguments::SERVICES;
use super::oracle::{Kind, Step};
use super::replica::Replica;
use super::world::{Attacker, World};

/// Subject of the attacker's account at the identity provider, and its first name.
pub(super) const ACCOUNT: &str = "mallory";
/// Maximum number of the attacker's devices.
const DEVICES_MAX: usize = 6;

/// Client with what it reports about itself.
#[derive(Clone)]
pub(super) struct Device {
    pub(super) machine_key: MachineKey,
    node_key: NodeKey,
    hostname: String,
    routes: Value,
    tags: Value,
    pub(super) has_funnel: bool,
}

impl Device {
    pub(super) fn new(hostname: &str) -> Self {
        Self {
            machine_key: MachineKey::from_bytes(rand::random()),
            node_key: NodeKey::from_bytes(rand::random()),
            hostname: hostname.to_owned(),
            routes: json!([]),
            tags: json!([]),
            has_funnel: false,
        }
    }

    pub(super) fn node<'a>(&self, state: &'a State) -> Option<&'a Arc<Node>> {
        state.node_by_node_key(&self.node_key)
    }

    /// Sends a registration with these further fields.
    pub(super) async fn register(&self, replica: &Replica, fields: Value) -> Value {
        self.send(replica, "/machine/register", fields).await
    }

    async fn send(&self, replica: &Replica, path: &str, mut body: Value) -> Value {
        body["Version"] = json!(CURRENT_CAPVER);
        body["NodeKey"] = json!(self.node_key);
        body["Hostinfo"] = json!({
            "OS": "linux",
            "Hostname": self.hostname,
            "RoutableIPs": self.routes,
            "RequestTags": self.tags,
            "IngressEnabled": self.has_funnel,
        });
        let response = replica.post(self.machine_key, path, &body).await;
        response.unwrap_or_default()
    }
}

/// Returns what the identity provider says about an account.
pub(super) fn profile(subject: &str, name: &str, email: &str, role: &str) -> pb::SyncUser {
    let role = format!("USER_ROLE_{}", role.to_uppercase().replace('-', "_"));
    pb::SyncUser {
        provider_id: provider_id("https://idp.example.com", subject),
        name: name.to_owned(),
        email: email.to_owned(),
        role: Some(UserRole::from_str_name(&role).unwrap().into()),
        ..Default::default()
    }
}

impl World {
    pub(super) async fn use_device(&mut self) -> Option<Step> {
        let roll = self.dice.roll() % 100;
        let count = self.attacker.devices.len();
        let is_new = roll < 15 && count < DEVICES_MAX || count == 0;
        let old = self.dice.pick(0..count).filter(|_| !is_new);
        let mut device =
            old.map_or_else(|| Device::new("new"), |index| self.attacker.devices[index].clone());
        let place = old.unwrap_or(count);
        let (kind, text) = match roll {
            _ if is_new || roll < 45 => Box::pin(self.log_in(&mut device)).await,
            45..50 => self.log_out(&device).await,
            50..80 => self.report(&mut device).await,
            80..90 if self.attacker.role.is_some() => return self.use_account().await,
            _ => self.advertise_services(&device).await?,
        };
        let state = self.replica.state();
        let is_waiting =
            state.pending_logins().any(|login| login.machine_key == device.machine_key);
        match self.attacker.devices.get_mut(place) {
            Some(old) => *old = device,
            None if is_waiting || device.node(&state).is_some() => {
                self.attacker.devices.push(device)
            }
            None => {}
        }
        Some(Step::new(kind, format!("device {place} {text}")))
    }

    /// Logs in with an auth key or at the identity provider, or leaves the login waiting.
    async fn log_in(&self, device: &mut Device) -> (Kind, String) {
        let dice = &self.dice;
        let old_key = device.node_key;
        if dice.chance(70) {
            device.node_key = NodeKey::from_bytes(rand::random());
        }
        if dice.chance(50) {
            device.hostname = self.text("label");
        }
        device.tags = if dice.chance(30) { self.draw("tags") } else { json!([]) };
        let key = dice.pick(self.attacker.secrets(&["hskey-auth-"])).filter(|_| dice.chance(80));
        let shown = key.map_or("no key", |key| &key[..23]);
        let text = format!("logs in as {} with {shown}, tags {}", device.hostname, device.tags);
        let fields =
            json!({"Auth": key.map(|key| json!({"AuthKey": key})), "Ephemeral": dice.chance(10)});
        let response = device.register(&self.replica, fields).await;
        if let Some(error) = response["Error"].as_str().filter(|error| !error.is_empty()) {
            device.node_key = old_key;
            return (Kind::Refused, format!("{text}: {error}"));
        }
        let url = response["AuthURL"].as_str().unwrap_or_default();
        let auth_id = url.rsplit_once('/').map(|(_, id)| id);
        if let Some(account) = self.account().filter(|_| auth_id.is_some() && dice.chance(70)) {
            drop(self.replica.sign_in(account, auth_id).await);
        }
        let state = self.replica.state();
        match device.node(&state) {
            Some(node) => self.replica.connect(node.id).await,
            None if auth_id.is_none() => device.node_key = old_key,
            None => {}
        }
        (Kind::Login(key.cloned()), text)
    }

    async fn log_out(&self, device: &Device) -> (Kind, String) {
        let fields = json!({"Expiry": "1970-01-01T00:02:03Z"});
        device.register(&self.replica, fields).await;
        (Kind::Client, "logs out".to_owned())
    }

    async fn report(&self, device: &mut Device) -> (Kind, String) {
        let text = if self.dice.chance(50) {
            device.hostname = self.text("label");
            device.has_funnel = self.dice.chance(20);
            format!("reports the host name {}, Funnel {}", device.hostname, device.has_funnel)
        } else {
            device.routes = self.draw("routes");
            format!("advertises {}", device.routes)
        };
        let fields = json!({"OmitPeers": true});
        device.send(&self.replica, "/machine/map", fields).await;
        (Kind::Client, text)
    }

    /// Proposes the command with which a replica stores the services that a node has answered with.
    async fn advertise_services(&self, device: &Device) -> Option<(Kind, String)> {
        let id = device.node(&self.replica.state())?.id;
        let service = |name: &str| pb::AdvertisedService {
            name: name.to_owned(),
            ports: vec!["tcp:80".to_owned()],
            active: true,
        };
        let report = pb::ReportServices {
            node_id: id.0,
            hash: "all".to_owned(),
            services: SERVICES.map(service).into(),
        };
        self.replica.cluster.propose(Op::ReportServices(report)).await.ok()?;
        self.replica.connect(id).await;
        Some((Kind::Client, format!("advertises all services as node {id}")))
    }

    /// Returns the attacker's profile, in which it may have chosen another name or address.
    fn account(&self) -> Option<pb::SyncUser> {
        let role = self.attacker.role?;
        let name = if self.dice.chance(50) { self.text("name") } else { ACCOUNT.to_owned() };
        let email = self.dice.of(&["", "", "carol@example.com"]);
        Some(profile(ACCOUNT, &name, email, role))
    }

    /// Refreshes the attacker's profile, or signs in to the command line.
    async fn use_account(&mut self) -> Option<Step> {
        let account = self.account()?;
        let text = format!("as {:?} <{}>", account.name, account.email);
        if self.dice.chance(50) {
            let answer = pb::refresh_user::Answer::Profile(account);
            let user = Attacker::user(&self.replica.state())?;
            self.replica.refresh(user, answer).await;
            return Some(Step::new(Kind::Client, format!("the provider refreshes {text}")));
        }
        if let Ok(done) = self.replica.sign_in(account, None).await {
            let session = self.replica.open_session(UserId(done.id)).await;
            self.attacker.secrets.extend(session);
        }
        Some(Step::new(Kind::Client, format!("signs in {text}")))
    }
}
