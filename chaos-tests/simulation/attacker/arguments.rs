//! Arguments of requests and reports: the names and addresses that exist or existed.

use std::net::IpAddr;
use std::time::Duration;

use hydrascale_state::State;
use hydrascale_types::{Timestamp, UserId};
use serde_json::{Value, json};

use super::given::SCOPES;
use super::network::OBSERVER;
use super::policy::{POOLS, TAGS};
use super::replica::START;
use super::world::World;

pub(super) const SERVICES: [&str; 6] =
    ["svc:shop", "svc:pay", "svc:cache", "svc:planned", "svc:blog", "svc:own"];
const LABELS: [&str; 12] = [
    "blog", "blog", "docs", "docs", "shop", "pay", "cache", "corp", "printer", "own", "other",
    "runner",
];
const NAMES: [&str; 8] = ["carol", "carol", "Carol", "dave", "bob", "root", "newcomer", "eve"];
const ROLES: [&str; 6] = ["owner", "admin", "network-admin", "it-admin", "auditor", "member"];
/// Lifetimes in days: below and above each maximum.
const DAYS: [u64; 8] = [1, 1, 30, 30, 90, 91, 366, 40_000];

impl World {
    /// Replaces each `<kind>` in a request by an argument, which in the body is JSON.
    pub(super) fn fill(&self, request: &str) -> String {
        let mut parts = request.split(['<', '>']);
        let mut filled = parts.next().unwrap_or_default().to_owned();
        while let (Some(kind), Some(rest)) = (parts.next(), parts.next()) {
            filled += &match filled.contains('{') {
                true => self.draw(kind).to_string(),
                false => self.text(kind),
            };
            filled += rest;
        }
        filled
    }

    pub(super) fn text(&self, kind: &str) -> String {
        let value = self.draw(kind);
        value.as_str().map_or_else(|| value.to_string(), str::to_owned)
    }

    pub(super) fn draw(&self, kind: &str) -> Value {
        let dice = &self.dice;
        let state = self.replica.state();
        match kind {
            "bool" => json!(dice.chance(50)),
            "mostly" => json!(dice.chance(85)),
            "label" => json!(dice.of(&LABELS)),
            "name" => json!(dice.of(&NAMES)),
            "role" => json!(dice.of(&ROLES)),
            "service" => json!(dice.of(&SERVICES)),
            "seconds" => json!(dice.of(&DAYS) * 86_400),
            "ms" => json!(dice.of(&DAYS) * 86_400_000),
            "node-limit" => json!(dice.of(&[None, Some(0), Some(500), Some(1001)])),
            "period" => json!(dice.of(&[None, Some("0"), Some("90d"), Some("91d")])),
            "period-setting" => json!(dice.of(&[
                "max_lifetime.api_v2",
                "node.prune_after",
                "tuning.register_cache_expiration"
            ])),
            "access-ms" => json!(dice.of(&[10_000, 600_000, 3_600_000, 3_600_001])),
            "time" => json!(self.after(dice.of(&DAYS) * 86_400)),
            // Undoing the start would remove the policy by which the observer sees gains.
            "since" => json!(START.saturating_add(Duration::from_secs(dice.of(&[1, 60, 200])))),
            "tags" => json!([self.tag()]),
            "tags?" => json!(dice.some(60, [self.tag()])),
            "scopes" => json!(self.scopes()),
            "limits" => json!([dice.of(&["auth_keys", "devices:core"]), self.limit()]),
            "ipv4" => json!(self.address(true)),
            "addresses" => json!(dice.some(30, [self.address(dice.chance(75))])),
            "routes" => self.routes(),
            "reserved" => {
                json!(dice.of(&["user:carol", "host:blog", "host:shop", "address:100.64.0.102"]))
            }
            "policy" => json!(state.policy().unwrap().text),
            _ => json!(self.object(kind, &state).unwrap_or_else(|| "0".to_owned())),
        }
    }

    /// Returns the ID or the name of a stored object.
    fn object(&self, kind: &str, state: &State) -> Option<String> {
        let dice = &self.dice;
        let clients = || state.oauth_clients().map(|client| client.id.clone());
        // The first key is that of the observer.
        let auth_keys = || state.pre_auth_keys().skip(1).map(|key| key.id.to_string());
        match kind {
            "node" if dice.chance(70) => {
                dice.pick(self.attacker.nodes(state).map(|node| node.id.to_string()))
            }
            "node" => {
                let nodes = state.nodes().filter(|node| node.id != OBSERVER);
                dice.pick(nodes.map(|node| node.id.to_string()))
            }
            "deleted-node" => {
                let deleted =
                    self.oracle.deletions.nodes.keys().filter(|id| state.node(**id).is_none());
                dice.pick(deleted.map(ToString::to_string))
            }
            "deleted-user" => dice.pick(
                (1..8).filter(|id| state.user(UserId(*id)).is_none()).map(|id| id.to_string()),
            ),
            "record" => {
                let is_any = dice.chance(25);
                let records = state.audit_log().after(0).filter(|record| {
                    record.at_ms > START.unix_ms()
                        && (is_any || !state.changes_of_record(record.id).is_empty())
                });
                dice.pick(records.map(|record| record.id.to_string()))
            }
            "user" => dice.pick(state.users().map(|user| user.id.to_string())),
            "user-name" => dice.pick(state.users().map(|user| user.name.clone())),
            "login" => {
                let logins = state.pending_logins().filter(|login| login.approved_node.is_none());
                dice.pick(logins.map(|login| login.auth_id.clone()))
            }
            "api-key" => dice.pick(state.api_keys().map(|key| key.prefix.clone())),
            "auth-key" => dice.pick(auth_keys()),
            "client" => dice.pick(clients()),
            "key" => dice.pick(clients().chain(auth_keys())),
            "credential" => {
                let api_keys = state.api_keys().map(|key| format!("api-key:{}", key.id));
                let auth_keys = auth_keys().map(|id| format!("auth-key:{id}"));
                dice.pick(
                    clients().map(|id| format!("client:{id}")).chain(auth_keys).chain(api_keys),
                )
            }
            "request" => dice.pick(state.access_requests().map(|request| request.1.id.to_string())),
            "version" => {
                dice.pick(state.policy_versions().map(|version| version.version.to_string()))
            }
            _ => panic!("no argument is named {kind}"),
        }
    }

    pub(super) fn after(&self, seconds: u64) -> Timestamp {
        let time = Duration::from_secs(seconds);
        self.replica.now().saturating_add(time)
    }

    /// Returns a tag, mostly one of the attacker.
    fn tag(&self) -> &'static str {
        let own = TAGS.into_iter().filter(|tag| self.oracle.given.has_tag(tag));
        let own = self.dice.pick(own);
        let any = self.dice.of(&TAGS);
        own.filter(|_| self.dice.chance(70)).unwrap_or(any)
    }

    fn limit(&self) -> String {
        match self.dice.chance(50) {
            true => self.tag().to_owned(),
            false => format!("user:{}", self.text("user")),
        }
    }

    /// Returns some of the attacker's scopes, and sometimes another one.
    fn scopes(&self) -> Vec<&'static str> {
        let own = SCOPES.into_iter().filter(|scope| self.oracle.given.has(scope));
        let mut scopes = self.dice.some(60, own);
        let other = self.dice.of(&[&SCOPES[..], &["all", "all:read", "cluster:secrets"]].concat());
        scopes.extend(self.dice.some(20, [other]));
        scopes
    }

    /// Returns an address that has or had a meaning, or one in a pool.
    fn address(&self, is_v4: bool) -> IpAddr {
        let dice = &self.dice;
        let names = &self.oracle.names;
        let pooled = format!("{}{}", dice.of(&POOLS).1, dice.of(&[7, 8, 9]));
        let known = names.addresses(dice.chance(50));
        let known = dice
            .pick(known.filter(|address| address.is_ipv4() == is_v4))
            .filter(|_| !is_v4 || dice.chance(80));
        known.unwrap_or_else(|| pooled.parse().unwrap())
    }

    /// Returns routes, mostly ones that the attacker's nodes advertise or that have one address.
    fn routes(&self) -> Value {
        let dice = &self.dice;
        let state = self.replica.state();
        let address = self.address(dice.chance(75));
        let single = format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 });
        let wide = ["10.1.0.0/16", "100.64.0.0/24", "100.64.0.0/9", "fd7a:115c:a1e0::/64"];
        let advertised =
            self.attacker.nodes(&state).flat_map(|node| node.full_hostinfo().routable_ips);
        let advertised = dice.pick(advertised).map(|route| route.to_string());
        let mut routes = dice.some(60, [single]);
        routes.extend(dice.some(35, [dice.of(&wide).to_owned()]));
        routes.extend(advertised.filter(|_| dice.chance(70)));
        json!(routes)
    }
}
