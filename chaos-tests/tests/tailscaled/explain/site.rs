//! A cluster with four official clients, which is changed from one case to the next.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_explain::cases::{ADDRESSES, Case, Device, NODES, SERVICE, USERS};
use hydrascale_explain::connection::{Answer, Explanation};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::network::netns::ip;
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait, web};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::problems;
use crate::tailscaled::lock;

const LIMIT: Duration = Duration::from_secs(90);
/// Time without an answer after which a connection counts as stopped. TCP repeats its first packet
/// after one second.
const SILENCE: Duration = Duration::from_millis(1500);

pub(super) struct Site {
    tailnet: Tailnet,
    rest: Rest,
    /// Pre-auth keys of the users.
    keys: [String; 2],
    clients: Vec<Tailscaled>,
    ids: Vec<String>,
    /// Node that signs for Tailnet Lock, once that is enabled.
    signer: Option<Tailscaled>,
    /// The case that is set up.
    case: Case,
    _hosts: Vec<TcpListener>,
}

impl Site {
    pub(super) async fn start(context: &Context) -> Result<Self> {
        let mut tailnet = Tailnet::start(context).await?;
        web::serve().await?;
        let bob = tailnet.cluster.create_auth_key(USERS[1]).await?;
        let keys = [tailnet.client(NODES[0]).auth_key, bob];
        let mut clients = Vec::new();
        let mut ids = Vec::new();
        let mut hosts = Vec::new();
        for (index, name) in NODES.into_iter().enumerate() {
            let mut options = tailnet.client(name);
            options.auth_key.clone_from(&keys[index.min(1)]);
            if index == 0 {
                hosts = start_hosts(options.user).await?;
            }
            let joined = tailnet.join_with(Program::Tailscale, &options, "--accept-routes");
            let client = joined.await?;
            ids.push(client.id().await?);
            clients.push(client);
        }
        let create = format!("services create {SERVICE} --ports tcp:80");
        tailnet.administer(&create).await?;
        Ok(Self {
            rest: Rest::new(&tailnet.cluster).await?,
            tailnet,
            keys,
            clients,
            ids,
            signer: None,
            case: Case { devices: Default::default(), ..Case::plain() },
            _hosts: hosts,
        })
    }

    /// Sets up a case. A node's settings must change only while it has access and is online.
    pub(super) async fn change_to(&mut self, case: &Case) -> Result<()> {
        if case.policy() != self.case.policy() {
            self.tailnet.set_policy(&case.policy()).await?;
        }
        if case.locked && self.signer.is_none() {
            self.enable_lock().await?;
        }
        for (index, user) in USERS.into_iter().enumerate() {
            if case.suspended[index] != self.case.suspended[index] {
                let verb = if case.suspended[index] { "suspend" } else { "restore" };
                self.tailnet.administer(&format!("users {verb} {user}")).await?;
            }
        }
        for (index, new) in case.devices.iter().enumerate() {
            if new.unsigned && !self.case.devices[index].unsigned {
                self.replace_node(index).await?;
            }
        }
        for (index, new) in case.devices.iter().enumerate() {
            let old = self.case.devices[index].clone();
            self.set_access(index, &old, new).await?;
            self.administer_node(index, &old, new).await?;
            self.set_client(index, &old, new).await?;
        }
        self.case = case.clone();
        Ok(())
    }

    /// Waits until the cluster names the expected problems, and compares its verdict with packets.
    pub(super) async fn check(&self) -> Result<()> {
        let expected = self.case.answer(&self.case.build());
        let expected = problems(&expected.context("the source is the receiver")?);
        let target = self.case.target().replace('[', "%5B").replace(']', "%5D");
        let path = format!("/policy/explain?src={}&dst={target}&proto=tcp", NODES[0]);
        let what = format!("the explanation has the problems {expected:?}");
        let answer = wait::until_ok(&what, LIMIT, async || {
            let body = self.tailnet.cluster.replica(0)?.get(&path).await?;
            let mut explanation: Explanation = serde_json::from_value(body)?;
            let answer = explanation.answers.pop().context("no answer")?;
            ensure!(problems(&answer) == expected, "{:?}", answer.steps);
            Ok(answer)
        })
        .await?;
        let what = format!("packets agree with the verdict {:?}", answer.verdict);
        let agrees = async || (self.connects(&answer).await == answer.allowed).then_some(());
        wait::until(&what, LIMIT, agrees).await?;
        let stays = answer.allowed || !self.connects(&answer).await;
        ensure!(stays, "a connection works after all: {:?}", answer.steps);
        Ok(())
    }

    /// Returns true if the source can connect to an address of the destination.
    async fn connects(&self, answer: &Answer) -> bool {
        let source = self.clients[0].local_api();
        let addresses = answer.pairs.iter().flat_map(|pair| &pair.dst.ip_addresses);
        let dials = addresses.map(|address| Box::pin(source.dial(address, self.case.port)));
        let first = timeout(SILENCE, futures::future::select_ok(dials)).await;
        matches!(first, Ok(Ok(_)))
    }

    async fn enable_lock(&mut self) -> Result<()> {
        let mut options = self.tailnet.client("signer");
        options.auth_key = self.tailnet.cluster.create_auth_key("carol").await?;
        self.tailnet.administer("users role set carol admin").await?;
        let signer = self.tailnet.join_with(Program::Tailscale, &options, "").await?;
        lock::init(&signer, &[&signer]).await?;
        for client in &self.clients {
            client.expect("lock status", lock::SIGNED).await?;
        }
        self.signer = Some(signer);
        Ok(())
    }

    /// Logs a client in as a new node, which has no signature.
    async fn replace_node(&mut self, index: usize) -> Result<()> {
        let client = &self.clients[index];
        client.run("logout").await?;
        let delete = format!("nodes delete -i {}", self.ids[index]);
        self.tailnet.administer(&delete).await?;
        let key = &self.keys[index.min(1)];
        let flags = format!("--reset --accept-routes --auth-key={key}");
        client.up(&flags).await?;
        self.ids[index] = client.id().await?;
        self.case.devices[index] = Device::default();
        Ok(())
    }

    /// Changes the approval, the expiry, the presence and the signature of a node.
    async fn set_access(&mut self, index: usize, old: &Device, new: &Device) -> Result<()> {
        let client = &self.clients[index];
        let id = &self.ids[index];
        if new.offline && !old.offline {
            set_preference(client, "WantRunning", false.into()).await?;
        }
        if new.waits != old.waits {
            let path = format!("/../v2/device/{id}/authorized");
            let body = json!({"authorized": !new.waits});
            self.rest.ok("POST", &path, body).await?;
        }
        if new.expired != old.expired {
            let time = if new.expired { "" } else { " -e 2099-01-01T00:00:00Z" };
            let expire = format!("nodes expire -i {id}{time}");
            self.tailnet.administer(&expire).await?;
        }
        if old.offline && !new.offline {
            set_preference(client, "WantRunning", true.into()).await?;
        }
        if old.unsigned && !new.unsigned {
            lock::sign(self.signer.as_ref().context("no lock")?, client).await?;
        }
        Ok(())
    }

    /// Changes what an administrator sets for a node. Other tags remove its approvals and
    /// attributes.
    async fn administer_node(&mut self, index: usize, old: &Device, new: &Device) -> Result<()> {
        let id = &self.ids[index];
        let is_retagged = new.tags != old.tags;
        let mut lines = Vec::new();
        if is_retagged {
            let tags = Vec::from_iter(new.tags.iter().cloned()).join(",");
            lines.push(format!("nodes tag -i {id} -t {tags}"));
        }
        if is_retagged || new.approved != old.approved {
            let routes = Vec::from_iter(new.approved.iter().map(ToString::to_string)).join(",");
            lines.push(format!("nodes approve-routes -i {id} --routes={routes}"));
        }
        let attributes = [
            ("posture", "custom:managed", old.managed, new.managed),
            ("attributes", "disable-ipv4", old.no_ipv4, new.no_ipv4),
        ];
        for (group, name, was_set, is_set) in attributes {
            if is_set != was_set || (is_set && is_retagged) {
                let verb = if is_set { "set" } else { "unset" };
                lines.push(format!("nodes {group} {verb} -i {id} {name}"));
            }
        }
        if is_retagged || new.may_host != old.may_host {
            let verb = if new.may_host { "approve" } else { "reset" };
            lines.push(format!("services {verb} {SERVICE} {id}"));
        }
        for line in lines {
            self.tailnet.administer(&line).await?;
        }
        Ok(())
    }

    /// Changes the settings of a client.
    async fn set_client(&self, index: usize, old: &Device, new: &Device) -> Result<()> {
        let client = &self.clients[index];
        // A new node can have replaced the exit node, and `tailscale set` selects only a peer.
        let exit_node = new.exit_node.map_or("", |exit| self.ids[exit].as_str());
        set_preference(client, "ExitNodeID", exit_node.into()).await?;
        set_preference(client, "ShieldsUp", new.shields_up.into()).await?;
        set_preference(client, "AdvertiseRoutes", json!(new.advertised)).await?;
        if (&new.served, new.drained) == (&old.served, old.drained) {
            return Ok(());
        }
        if !old.served.is_empty() {
            client.run(&format!("serve clear {SERVICE}")).await?;
        }
        for port in new.served.iter().map(|port| port.trim_start_matches("tcp:")) {
            let serve = format!("serve --service={SERVICE} --tcp={port} tcp://127.0.0.1:{port}");
            client.run(&serve).await?;
        }
        if new.drained {
            client.run(&format!("serve drain {SERVICE}")).await?;
        }
        Ok(())
    }
}

async fn set_preference(client: &Tailscaled, name: &str, value: Value) -> Result<()> {
    let mask = format!("{name}Set");
    let body = json!({name: value, mask: true}).to_string();
    let api = client.local_api();
    api.call(Method::PATCH, "prefs", &body, LIMIT).await.map(drop)
}

/// Listens at the IPv4 addresses behind routers, to which `user` has no route of its own.
async fn start_hosts(user: u32) -> Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    for address in ADDRESSES.into_iter().filter(|address| !address.contains(':')) {
        ip(&format!("route add local {address} dev lo"))?;
        ip(&format!("rule add pref 10 uidrange {user}-{user} to {address} unreachable"))?;
        for port in [web::PORT, web::SECOND_PORT] {
            listeners.push(TcpListener::bind((address, port)).await?);
        }
    }
    Ok(listeners)
}
