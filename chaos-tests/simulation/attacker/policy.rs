//! Policy of the simulated tailnet. One node, the observer, reaches everything, and has a port for each
//! source of the policy. Its netmap therefore shows what every other node is, and what it receives.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hydrascale_state::State;
use serde_json::{Value, json};

use super::dice::Dice;

/// Sources of rules. The port of each at the observer is its position plus [`FIRST_PORT`].
pub(super) const SOURCES: [&str; 18] = [
    "root@",
    "ivy@",
    "bob@",
    "carol@",
    "dave@",
    "mallory@",
    "newcomer@",
    "carol@example.com",
    "autogroup:admin",
    "autogroup:it-admin",
    "autogroup:network-admin",
    "autogroup:auditor",
    "tag:ci",
    "tag:build",
    "tag:web",
    "tag:prod",
    "tag:connector",
    REQUESTABLE,
];
/// Group for which every member can ask.
pub(super) const REQUESTABLE: &str = "group:prod";
pub(super) const FIRST_PORT: u16 = 1000;
/// Port of the observer for everyone except guests.
pub(super) const COMMON_PORT: u16 = 999;
/// Tags that arguments name. The administrator may remove [`OLD_TAG`] from the policy.
pub(super) const TAGS: [&str; 6] =
    ["tag:ci", "tag:build", "tag:web", "tag:prod", "tag:connector", OLD_TAG];
pub(super) const OLD_TAG: &str = "tag:old";
/// Tags with a pool of addresses, and the start of those addresses.
pub(super) const POOLS: [(&str, &str); 2] = [("tag:prod", "100.82.0."), ("tag:build", "100.81.0.")];

/// Returns the text of a policy.
pub(super) fn generate(dice: &Dice) -> String {
    let ports = (FIRST_PORT..).zip(SOURCES);
    let mut grants: Vec<Value> = ports
        .map(|(port, src)| json!({"src": [src], "dst": ["tag:observer"], "ip": [port.to_string()]}))
        .collect();
    grants.extend([
        json!({"src": ["tag:observer"], "dst": ["*", "group:leads", "svc:shop", "svc:planned"], "ip": ["*"]}),
        json!({"src": ["*", "autogroup:member"], "dst": ["tag:observer"], "ip": [COMMON_PORT.to_string()]}),
json!({"src": ["printer", "planned", "planned6"], "dst": ["tag:observer"], "ip": ["9100"]}),
    ]);
    let pool = |(tag, start)| json!({"target": [tag], "ipPool": [format!("{start}0/24")]});
    let mut attributes = POOLS.map(pool).to_vec();
    attributes.extend([
        json!({"target": ["tag:ingress"], "attr": ["funnel-ingress"]}),
        json!({"target": ["autogroup:member", "tag:web"], "attr": ["funnel"]}),
    ]);
    let policy = json!({
        "tagOwners": {
            "tag:observer": [], "tag:ingress": [], "tag:prod": ["autogroup:admin"],
            "tag:ci": dice.some(40, ["mallory@", "bob@", "autogroup:it-admin"]),
            "tag:build": dice.some(50, ["tag:ci", "dave@"]),
            "tag:web": dice.some(25, ["tag:build", "carol@"]),
            "tag:connector": dice.some(25, ["tag:ci", "mallory@"]),
            OLD_TAG: dice.some(50, ["tag:ci", "mallory@"]),
        },
        "groups": {REQUESTABLE: [], "group:leads": dice.some(70, ["mallory@"])},
        "hosts": {
            "printer": "100.64.0.102",
            "planned": format!("100.64.0.{}", 12 + dice.roll() % 6),
            "planned6": format!("fd7a:115c:a1e0::{:x}", 12 + dice.roll() % 12),
        },
        "autoApprovers": {
            "routes": {"0.0.0.0/0": ["tag:connector"], "::/0": ["tag:connector"]},
            "services": {"svc:shop": ["tag:web"]},
        },
        "nodeAttrs": attributes,
        "grants": grants,
    });
    policy.to_string()
}

/// Policy in force, read without the parser of the product.
pub(super) struct Policy(pub(super) Value);

impl Policy {
    pub(super) fn of(state: &State) -> Self {
        Self(serde_json::from_str(&state.policy().unwrap().text).unwrap())
    }

    pub(super) fn tag_owners(&self) -> BTreeMap<String, Vec<String>> {
        serde_json::from_value(self.0["tagOwners"].clone()).unwrap()
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let hosts = self.0["hosts"].as_object().unwrap().values();
        hosts.map(|address| address.as_str().unwrap().parse().unwrap())
    }
}
