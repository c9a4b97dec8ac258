//! Property test: after random edits of a company's policy and people, the audience has every node whose
//! full map differs, and few others.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_policy::{Document, PolicyUsers};
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{Company, Tailnet, auth_key, op};
use hydrascale_types::{NodeId, Timestamp};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Value, json};

use super::dns_profiles::profile;
use crate::testing::{Netmaps, full_map_frame};
use crate::{Encoding, NetmapInput};

const NODES: usize = 100;
/// Number of nodes that a change may wake beyond twice those whose netmaps differ.
const SPARE: usize = 3;
const LISTS: &[&str] = &["acls", "grants", "ssh", "nodeAttrs"];
const PEOPLE: &[&str] = &[
    "user1@",
    "user2@",
    "group:team0",
    "group:team1",
    "group:oncall",
    "group:staff@idp",
    "autogroup:member",
    "autogroup:admin",
];
const TAGS: &[&str] = &["tag:server", "tag:team0", "tag:team1", "tag:exit", "tag:router", "tag:ci"];
const RANGES: &[&str] = &["100.64.0.32/29", "100.64.0.48/28", "100.64.0.50/32", "10.200.0.0/16"];
const ROUTED: &[&str] = &["autogroup:internet", "10.200.0.0/24", "10.0.0.0/8"];

#[derive(Clone, Debug)]
enum Edit {
    Insert((&'static str, Value), Index),
    Remove(&'static str, Index),
    Swap(&'static str, Index, Index),
    /// Replaces the value at a JSON pointer.
    Define(&'static str, Value),
    /// Adds a user to the group of a team, or removes the user from it.
    Toggle {
        user: u64,
        team: u8,
    },
    Directory {
        person: u8,
        group: &'static str,
    },
    Access(u64),
    EndAccess,
    Role(u64, i32),
}

fn edit() -> impl Strategy<Value = Edit> {
    let index = any::<Index>;
    let conditions = &["node:os == 'linux'", "node:os != 'ios'", "node:os == 'macos'"][..];
    prop_oneof![
        8 => (rule(), index()).prop_map(|(rule, at)| Edit::Insert(rule, at)),
        4 => (select(LISTS), index()).prop_map(|(list, at)| Edit::Remove(list, at)),
        4 => (select(LISTS), index(), index())
            .prop_map(|(list, one, other)| Edit::Swap(list, one, other)),
        1 => select(conditions)
            .prop_map(|condition| Edit::Define("/postures/posture:managed", json!([condition]))),
        2 => prop::collection::vec(select(RANGES), 1..3)
            .prop_map(|ranges| Edit::Define("/ipsets/ipset:lab", json!(ranges))),
        1 => select(PEOPLE).prop_map(|people| {
            Edit::Define("/nodeAttrs", application_for(&[people, "tag:team0"]))
        }),
        2 => (0..6_u64, 0..4_u8).prop_map(|(user, team)| Edit::Toggle { user, team }),
        2 => (0..2_u8, select(&["staff@idp", "other@idp"][..]))
            .prop_map(|(person, group)| Edit::Directory { person, group }),
        1 => (1..6_u64).prop_map(Edit::Access),
        1 => Just(Edit::EndAccess),
        1 => (1..6_u64, 0..4_i32).prop_map(|(user, role)| Edit::Role(user, role)),
    ]
}

fn nodes() -> impl Strategy<Value = &'static str> {
    select([PEOPLE, TAGS, &["*", "ipset:lab", "ipset:lab"]].concat())
}

/// Returns a rule with the name of its list.
fn rule() -> impl Strategy<Value = (&'static str, Value)> {
    let hosts = select([TAGS, &["autogroup:self"; 3]].concat());
    let logins = select(&["root", "localpart:*@example.com"][..]);
    let attributes = select(&["magicdns-aaaa", "suggest-exit-node", "disable-ipv4"][..]);
    let ssh = (select(PEOPLE), hosts, logins, prop::option::weighted(0.2, select(TAGS)));
    prop_oneof![
        4 => (grant(), prop::option::of(Just("posture:managed"))).prop_map(|(mut grant, posture)| {
            grant["srcPosture"] = json!(posture.as_slice());
            ("grants", grant)
        }),
        2 => ssh.prop_map(|(src, dst, login, recorder)| {
            let rule = json!({"action": "accept", "src": [src], "dst": [dst], "users": [login],
                "recorder": recorder.as_slice()});
            ("ssh", rule)
        }),
        1 => (nodes(), attributes)
            .prop_map(|(target, name)| ("nodeAttrs", json!({"target": [target], "attr": [name]}))),
    ]
}

fn grant() -> impl Strategy<Value = Value> {
    let ports = || select(&["*", "tcp:22"][..]);
    let between =
        |(src, dst, ip): (&str, &str, &str)| json!({"src": [src], "dst": [dst], "ip": [ip]});
    prop_oneof![
        3 => (nodes(), nodes(), ports()).prop_map(between),
        2 => (nodes(), select([ROUTED, &["svc:web"]].concat()), ports()).prop_map(between),
        1 => (select(PEOPLE), Just("autogroup:self"), ports()).prop_map(between),
        2 => (nodes(), select(ROUTED), select(TAGS))
            .prop_map(|(src, dst, via)| json!({"src": [src], "dst": [dst], "ip": ["*"], "via": [via]})),
        1 => (nodes(), nodes()).prop_map(|(src, dst)| {
            json!({"src": [src], "dst": [dst], "app": {"tailscale.com/cap/drive": [{}]}})
        }),
    ]
}

struct EditedCompany {
    net: Netmaps,
    policy: Value,
}

impl EditedCompany {
    /// Creates a company that also has a service, a connector, a second router, a DNS profile, people
    /// from a directory, other laptops, and a deleted node.
    fn new() -> Self {
        let company = Company::new(NODES);
        let mut net = Netmaps::of(Tailnet::company(company));
        let [host, connector, router, deleted] = [1, 2, 3, 4].map(NodeId);
        net.put_service(&[]);
        net.decide_host(host, Some(true));
        net.advertise(host, "tcp:80", true);
        net.tag(connector, &["tag:team0"]);
        net.report(connector, super::connectors::HOSTINFO);
        net.report(router, &json!({"RoutableIPs": [Company::subnet(0)]}).to_string());
        net.set_routes(router, &[&Company::subnet(0)]);
        net.delete(deleted);
        net.ok(profile("group:team1", 1));
        let mac = r#"{"OS": "macOS", "sshHostKeys": ["key"]}"#;
        for laptop in company.laptops().step_by(7) {
            net.report(NodeId(laptop as u64 + 1), mac);
        }
        for person in 0..2 {
            net.ok(synced(person, "staff@idp"));
            let user = net.state.indexed_users().last_id().unwrap();
            let key = format!("person{person}");
            net.ok(auth_key(&key, user.0));
            let laptop = net.join(person + 1, person + 11, &key).unwrap();
            net.report(laptop, mac);
        }
        let mut policy = company.policy();
        policy["ipsets"] = json!({"ipset:lab": [RANGES[0]]});
        policy["nodeAttrs"] = application_for(&["*"]);
        let mut edited = Self { net, policy };
        edited.edit_list("/acls", |_| {});
        edited.net.take_delta();
        edited
    }

    fn apply(&mut self, edit: &Edit) {
        match *edit {
            Edit::Insert((list, ref rule), at) => self.edit_list(&format!("/{list}"), |rules| {
                rules.insert(at.index(rules.len() + 1), rule.clone());
            }),
            Edit::Remove(list, _) | Edit::Swap(list, ..) if self.policy[list][0].is_null() => {}
            Edit::Remove(list, at) => self.edit_list(&format!("/{list}"), |rules| {
                rules.remove(at.index(rules.len()));
            }),
            Edit::Swap(list, one, other) => self.edit_list(&format!("/{list}"), |rules| {
                let count = rules.len();
                rules.swap(one.index(count), other.index(count));
            }),
            Edit::Define(pointer, ref value) => {
                self.edit_list(pointer, |items| items.clone_from(value.as_array().unwrap()));
            }
            Edit::Toggle { user, team } => {
                let name = json!(format!("user{user}@"));
                self.edit_list(&format!("/groups/group:team{team}"), |members| {
                    match members.contains(&name) {
                        true => members.retain(|member| *member != name),
                        false => members.push(name),
                    }
                });
            }
            Edit::Directory { person, group } => drop(self.net.ok(synced(person, group))),
            Edit::Access(user) => {
                drop(self.net.apply(op::grant_access(user, Company::ON_CALL, 60_000)))
            }
            Edit::EndAccess => drop(self.net.tick_after(61_000)),
            Edit::Role(user, role) => drop(self.net.apply(op::set_role(user, role))),
        }
    }

    fn edit_list(&mut self, pointer: &str, edit: impl FnOnce(&mut Vec<Value>)) {
        edit(self.policy.pointer_mut(pointer).unwrap().as_array_mut().unwrap());
        let text = self.policy.to_string();
        Document::parse(&text, &PolicyUsers::default()).unwrap();
        self.net.ok(op::set_policy(&text));
    }

    /// Returns the full maps of all nodes, from an engine that has followed no change.
    fn rebuilt_maps(&self, now: Timestamp) -> BTreeMap<NodeId, Bytes> {
        let input = Arc::new(NetmapInput::of(0, Arc::new(self.net.state.clone())));
        let maps = input.state.nodes().map(|node| {
            (node.id, full_map_frame(&input, &self.net.config, node.id, now, Encoding::Raw))
        });
        maps.collect()
    }
}

/// Returns `nodeAttrs` that give these targets an application behind the connector.
fn application_for(targets: &[&str]) -> Value {
    let application = json!({"connectors": ["tag:team0"], "domains": ["app.example"]});
    json!([{"target": targets, "app": {"tailscale.com/app-connectors": [application]}}])
}

fn synced(person: u8, group: &str) -> pb::SyncUser {
    pb::SyncUser {
        provider_id: format!("https://idp/{person}"),
        email: format!("person{person}@example.com"),
        groups: vec![group.to_owned()],
        ..Default::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2,
        failure_persistence: None,
        // In milliseconds. The test must report its case before the time limit of the runner.
        max_shrink_time: 30_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn an_edit_wakes_all_nodes_whose_netmaps_differ_and_few_others(
        changes in prop::collection::vec(prop::collection::vec(edit(), 1..3), 1..40),
    ) {
        let mut company = EditedCompany::new();
        // Later than all edits, so that all maps have the same time.
        let now = Timestamp::from_unix_ms(company.net.now.unix_ms() + 86_400_000);
        let mut before = company.rebuilt_maps(now);
        for edits in &changes {
            edits.iter().for_each(|edit| company.apply(edit));
            let audience = company.net.take_delta().audience();
            let after = company.rebuilt_maps(now);
            let changed = Vec::from_iter(after.keys().copied().filter(|id| before[id] != after[id]));
            let missed = changed.iter().find(|id| !audience.contains(**id));
            prop_assert_eq!(missed, None, "after {:?}", edits);
            let woken = after.keys().filter(|id| audience.contains(**id)).count();
            let allowed = 2 * changed.len() + SPARE;
            prop_assert!(woken <= allowed, "{:?} woke {} for {:?}", edits, woken, changed);
            before = after;
        }
    }
}
