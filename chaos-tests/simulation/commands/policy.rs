//! Valid policies. Most are a small edit of the previous one, as in a real tailnet.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1;
use serde_json::{Value, json};

use super::draw::{Draw, Drawn, PEOPLE, SUBNETS, TAGS};

const RULES_MAX: usize = 10;
const PEOPLE_SELECTORS: [&str; 8] = [
    "autogroup:member",
    "autogroup:member",
    "autogroup:admin",
    "group:build",
    "group:run",
    "group:ops@idp",
    "ada@",
    "ben@example.com",
];
const ADDRESS_SELECTORS: [&str; 4] = ["printer", "100.64.0.0/29", "ipset:first", "lab"];

/// Parts of the policy that was generated last.
#[derive(Default)]
pub(super) struct Policy {
    /// Groups, tag owners and other definitions.
    names: Value,
    /// Rules with the name of their list.
    rules: Vec<(&'static str, Value)>,
}

impl Draw<'_> {
    pub(super) fn set_policy(&self) -> Drawn<v1::SetPolicy> {
        let text = self.policy_text();
        Ok(v1::SetPolicy {
            references: self.maybe(85, || hydrascale_policy::references(&text, self.state)),
            text,
            author: self.text(&["socket", "ada"]),
            replaces: self.maybe(50, || self.state.current_policy_version()),
            comment: "reviewed".to_owned(),
            restores: self.maybe(10, || self.state.current_policy_version().saturating_sub(1)),
        })
    }

    pub(super) fn policy_text(&self) -> String {
        let stored = self.pick(self.state.policy_versions());
        if let Some(rollback) = stored.filter(|_| self.chance(10)) {
            return rollback.text.clone();
        }
        if self.chance(8) {
            return self.text(&["{}", r#"{"acls": []} // allows nothing"#]);
        }
        let mut policy = self.generator.policy.borrow_mut();
        if policy.names.is_null() || self.chance(25) {
            policy.names = self.names();
        }
        if policy.rules.is_empty() || self.chance(15) {
            policy.rules = self.several(RULES_MAX, || self.rule());
        } else if self.chance(15) {
            let count = policy.rules.len();
            policy.rules.swap(self.range(0..count), self.range(0..count));
        } else if self.range(0..RULES_MAX) < policy.rules.len() {
            let position = self.range(0..policy.rules.len());
            policy.rules.remove(position);
        } else {
            let position = self.range(0..=policy.rules.len());
            policy.rules.insert(position, self.rule());
        }
        let mut lists = BTreeMap::from([("acls", Vec::new())]);
        for (list, rule) in &policy.rules {
            lists.entry(list).or_default().push(rule.clone());
        }
        let mut document = policy.names.clone();
        for (list, rules) in lists {
            document[list] = rules.into();
        }
        document.to_string()
    }

    fn names(&self) -> Value {
        let members = || self.subset(40, PEOPLE.map(|name| format!("{name}@")));
        let owners = || self.texts(40, &["group:build", "autogroup:member", "ada@"]);
        let approvers = || self.texts(50, &["tag:router", "group:run", "autogroup:member"]);
        json!({
            "groups": {"group:build": members(), "group:run": members()},
            "hosts": {"lab": "10.1.0.0/16", "printer": format!("100.64.0.{}", self.range(1..6))},
            "ipsets": {"ipset:first": ["add 100.64.0.0/28", "remove printer"]},
            "tagOwners": {
                "tag:ci": owners(),
                "tag:db": self.texts(50, &["tag:ci", "group:run"]),
                "tag:router": owners(),
                "tag:web": owners(),
            },
            "postures": {
                "posture:current": ["node:tsVersion >= '1.88'"],
                "posture:desktop": ["node:os IN ['linux', 'macos']"],
                "posture:managed": [self.one_of(["custom:tier > 1", "self:healthy == true"])],
            },
            "autoApprovers": {
                "routes": {
                    "10.0.0.0/8": approvers(),
                    "192.168.0.0/24": approvers(),
                    self.one_of(["0.0.0.0/0", "100.64.0.0/24"]): approvers(),
                },
                "exitNode": approvers(),
                "services": {"svc:web": self.texts(70, &TAGS), "tag:db": ["autogroup:tagged"]},
            },
        })
    }

    fn rule(&self) -> (&'static str, Value) {
        let (list, mut rule) = match self.range(0..10) {
            0..3 => ("acls", self.acl()),
            3..7 => ("grants", self.grant()),
            7..9 => ("ssh", self.ssh_rule()),
            _ => return ("nodeAttrs", self.node_attribute()),
        };
        if self.chance(15) {
            let postures = ["posture:current", "posture:desktop", "posture:managed"];
            rule["srcPosture"] = json!([self.one_of(postures)]);
        }
        (list, rule)
    }

    fn people(&self) -> Vec<&'static str> {
        self.several(2, || self.one_of(PEOPLE_SELECTORS))
    }

    fn selector(&self) -> &'static str {
        match self.range(0..10) {
            0..4 => self.one_of(PEOPLE_SELECTORS),
            4..7 => self.one_of(TAGS),
            7 => self.one_of(ADDRESS_SELECTORS),
            _ => self.one_of(["*", "*", "autogroup:tagged", "user:*@example.com"]),
        }
    }

    /// Returns sources and destinations that a rule may combine.
    fn connection(&self) -> (Vec<&'static str>, Vec<&'static str>) {
        let sources = self.several(2, || self.selector());
        match self.range(0..10) {
            0 => (self.people(), vec!["autogroup:self"]),
            1 => (sources, vec![self.one_of(["autogroup:internet", self.one_of(SUBNETS)])]),
            2 | 3 => (sources, vec![self.one_of(["svc:web", "svc:api"])]),
            _ => (sources, self.several(2, || self.selector())),
        }
    }

    fn acl(&self) -> Value {
        let (sources, destinations) = self.connection();
        let with_ports =
            |host| format!("{host}:{}", self.one_of(["*", "22", "80,443", "8000-8010"]));
        let destinations: Vec<_> = destinations.into_iter().map(with_ports).collect();
        let mut rule = json!({"action": "accept", "src": sources, "dst": destinations});
        if self.chance(20) {
            rule["proto"] = self.one_of(["tcp", "udp"]).into();
        }
        rule
    }

    fn grant(&self) -> Value {
        let (sources, destinations) = self.connection();
        let ports = self.one_of(["*", "tcp:443", "udp:53", "icmp:*"]);
        match self.range(0..10) {
            0..3 => json!({
                "src": sources,
                "dst": [self.one_of(["autogroup:internet", "lab", self.one_of(SUBNETS)])],
                "via": self.tags(),
                "ip": [ports],
            }),
            3 => json!({
                "src": sources,
                "dst": self.tags(),
                "app": {"tailscale.com/cap/drive": [{"shares": ["*"], "access": "rw"}]},
            }),
            _ => json!({"src": sources, "dst": destinations, "ip": [ports]}),
        }
    }

    fn ssh_rule(&self) -> Value {
        let users = [self.one_of(["root", "deploy", "autogroup:nonroot"])];
        if self.chance(25) {
            return json!({"action": "accept", "src": self.tags(), "dst": self.tags(), "users": users});
        }
        json!({
            "action": self.one_of(["accept", "check"]),
            "src": self.people(),
            "dst": [self.one_of(["autogroup:self", self.one_of(TAGS)])],
            "users": users,
        })
    }

    fn node_attribute(&self) -> Value {
        let attributes =
            ["funnel", "funnel-ingress", "suggest-exit-node", "disable-ipv4", "drive:share"];
        let target = self.one_of(["*", self.one_of(TAGS), self.one_of(PEOPLE_SELECTORS)]);
        if self.chance(40) {
            let pools = ["100.64.0.0/29", "100.64.0.4/31", "100.64.0.8/30", "100.81.0.0/16"];
            return json!({"target": [target], "ipPool": self.several(2, || self.one_of(pools))});
        }
        json!({"target": [target], "attr": [self.one_of(attributes)]})
    }
}
