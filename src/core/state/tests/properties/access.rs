//! No sequence of logins, logouts, keys, tags, expiries, suspensions and limited credentials leaves a
//! node with a tag, route or address that neither an administrator nor an entitled credential gave it.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, outcome};
use hydrascale_types::{MachineKey, NodeId, NodeKey, UserId};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use crate::testing::{Key, Tailnet, op, registration};
use crate::{Node, State};

const TAGS: &[&str] = &["tag:ci", "tag:prod", "tag:web"];
/// Tags that users 1 and 2 own in the policy.
const OWNED: [&[&str]; 2] = [&["tag:prod"], &[]];

type Tags = Vec<&'static str>;

#[derive(Clone, Debug)]
enum Step {
    Login(Login),
    Logout(u64),
    Suspend(u64, bool),
    DeviceApproval(bool),
    /// A change by an administrator, or by a credential with this limit.
    Change(Option<Tags>, u64, Change),
}

#[derive(Clone, Debug)]
struct Login {
    device: u8,
    user: u64,
    /// Tags of the pre-auth key; `None` for a sign-in.
    key: Option<Tags>,
    /// True if the key is the one of an earlier login with the same user and tags.
    repeats_key: bool,
    preapproved: bool,
    wanted: Tags,
    keeps_node_key: bool,
}

#[derive(Clone, Debug)]
enum Change {
    Tags(Tags),
    Route,
    Address(u32),
    Expiry(Option<i64>),
    Approval(bool),
    Delete,
}

fn any_tags() -> impl Strategy<Value = Tags> {
    prop_oneof![Just(Vec::new()), subsequence(TAGS, 1..=2)]
}

fn any_step() -> impl Strategy<Value = Step> {
    let key = proptest::option::weighted(0.7, any_tags());
    let login = (1..3u8, 1..3u64, key, any_tags(), any::<[bool; 3]>()).prop_map(
        |(device, user, key, wanted, flags)| Login {
            device,
            user,
            key,
            wanted,
            repeats_key: flags[0],
            preapproved: flags[1],
            keeps_node_key: flags[2],
        },
    );
    let change = prop_oneof![
        3 => any_tags().prop_map(Change::Tags),
        3 => Just(Change::Route),
        2 => (200..203u32).prop_map(Change::Address),
        3 => select(&[None, Some(0), Some(i64::MAX / 2)][..]).prop_map(Change::Expiry),
        2 => any::<bool>().prop_map(Change::Approval),
        1 => Just(Change::Delete),
    ];
    let limit =
        proptest::option::of(subsequence(&["user:1", "user:2", "tag:ci", "tag:web"][..], 1..=3));
    prop_oneof![
        6 => login.prop_map(Step::Login),
        1 => (1..4u64).prop_map(Step::Logout),
        1 => (1..3u64, any::<bool>()).prop_map(|(user, is)| Step::Suspend(user, is)),
        1 => any::<bool>().prop_map(Step::DeviceApproval),
        8 => (limit, 1..4u64, change).prop_map(|(limit, id, edit)| Step::Change(limit, id, edit)),
    ]
}

fn strings(tags: &[&str]) -> Vec<String> {
    tags.iter().map(ToString::to_string).collect()
}

/// Returns the user or the tags of a node, as in the limit of a credential.
fn owners(node: &Node) -> BTreeSet<String> {
    let user = node.user_id.map(|id| format!("user:{id}"));
    node.tags.iter().cloned().chain(user).collect()
}

fn operation(node_id: u64, change: &Change) -> Op {
    match *change {
        Change::Tags(ref tags) => {
            Op::SetNodeTags(v1::SetNodeTags { node_id, tags: strings(tags), keep: None })
        }
        Change::Route => Op::SetApprovedRoutes(v1::SetApprovedRoutes {
            node_id,
            routes: strings(&["10.0.0.0/8"]),
            keep: None,
        }),
        Change::Address(host) => {
            Op::SetNodeIpv4(v1::SetNodeIpv4 { node_id, address: 0x6440_0000 + host })
        }
        Change::Expiry(expires_at_ms) => op::set_expiry(node_id, expires_at_ms),
        Change::Approval(true) => Op::ApproveNode(v1::ApproveNode { node_id }),
        Change::Approval(false) => Op::RevokeNodeApproval(v1::RevokeNodeApproval { node_id }),
        Change::Delete => op::delete_node(node_id),
    }
}

/// Tailnet, and what the administrator has decided in it.
struct Model {
    net: Tailnet,
    keys: BTreeMap<(u64, Tags), Key>,
    /// Nodes that the administrator has expired, and that have not logged in since.
    expired: BTreeSet<NodeId>,
    /// Nodes whose approval the administrator has taken away.
    revoked: BTreeSet<NodeId>,
}

impl Model {
    fn run(&mut self, step: &Step) {
        let before = self.net.state.clone();
        match *step {
            Step::Login(ref login) => self.log_in(login, &before),
            Step::Change(ref limit, id, ref change) => {
                self.change(limit.as_deref(), id, change, &before)
            }
            Step::Logout(id) => {
                let Some(node) = before.node(NodeId(id)) else {
                    return;
                };
                self.net.ok(v1::LogoutNode {
                    machine_key: node.machine_key.as_bytes().to_vec().into(),
                    node_key: node.node_key.as_bytes().to_vec().into(),
                });
            }
            Step::Suspend(user_id, suspended) => {
                let by = v1::SuspendedBy::Admin.into();
                self.net.ok(v1::SetUserSuspended { user_id, by, suspended });
            }
            Step::DeviceApproval(required) => drop(self.net.ok(v1::SetDeviceApproval { required })),
        }
        for id in self.expired.union(&self.revoked) {
            let node = self.net.state.node(*id);
            assert!(!node.is_some_and(|node| node.has_access(self.net.now)), "node {id} is back");
        }
    }

    fn key(&mut self, login: &Login, tags: &Tags) -> Key {
        let name = (login.user, tags.clone());
        if !login.repeats_key || !self.keys.contains_key(&name) {
            let key = self.net.create_key(v1::CreatePreAuthKey {
                user_id: tags.is_empty().then_some(login.user),
                tags: strings(tags),
                preapproved: login.preapproved,
                expires_at_ms: Some(i64::MAX),
                ..Default::default()
            });
            self.keys.insert(name.clone(), key);
        }
        self.keys[&name].clone()
    }

    fn command(&mut self, login: &Login, node_key: NodeKey, granted: &[&str]) -> Op {
        let key = self.key(login, &login.key.clone().unwrap_or_default());
        let request = v1::RegisterNode {
            node_key: node_key.as_bytes().to_vec().into(),
            hostinfo_json: format!(r#"{{"RequestTags":{:?}}}"#, login.wanted).into(),
            tag_grant: Some(v1::TagGrant { tags: strings(granted), policy_version: 0 }),
            ..registration(login.device, 0, &key)
        };
        if login.key.is_some() {
            return request.into();
        }
        let auth_id = format!("hskey-authreq-{:024x}", self.net.index);
        self.net.ok(v1::StartLogin {
            auth_id: auth_id.clone(),
            machine_key: request.machine_key,
            node_key: request.node_key,
            hostinfo_json: request.hostinfo_json,
            ..Default::default()
        });
        Op::from(v1::ApproveLogin {
            method: v1::RegisterMethod::Oidc.into(),
            tag_grant: request.tag_grant,
            ..self.net.approve(&auth_id, UserId(login.user))
        })
    }

    fn log_in(&mut self, login: &Login, before: &State) {
        let mut nodes = before.nodes_by_machine(MachineKey::from_bytes([login.device; 32]));
        let current = nodes.next().filter(|_| login.keeps_node_key);
        let fresh = NodeKey::from_bytes([u8::try_from(self.net.index).unwrap(); 32]);
        let (granted, mut entitled) = match login.key.as_deref().unwrap_or_default() {
            [] => (OWNED[usize::from(login.user == 2)], vec![format!("user:{}", login.user)]),
            tags => (&[][..], strings(tags)),
        };
        entitled.extend(strings(granted));
        let command = self.command(login, current.map_or(fresh, |node| node.node_key), granted);
        let Some(outcome::Result::Done(done)) = self.net.apply(command).outcome.result else {
            return;
        };
        let state = &self.net.state;
        let id = NodeId(done.id);
        let now = self.net.now;
        let mut others = before.nodes().filter(|node| node.id != id);
        assert!(others.all(|node| state.node(node.id) == Some(node)));
        let (old, new) = (before.node(id), state.node(id).unwrap());
        let is_entitled = |node: &Node| owners(node).iter().all(|owner| entitled.contains(owner));
        let continues = |old: &Node| old.node_key == new.node_key && !old.is_expired(now);
        let is_unchanged = old.is_some_and(|old| continues(old) && owners(old) == owners(new));
        assert!(is_unchanged || is_entitled(new), "an owner without a right");
        let Some(old) = old else {
            return assert!(new.approved_routes.is_empty());
        };
        let keeps_owners = owners(old).is_subset(&owners(new));
        assert!(keeps_owners || new.approved_routes.is_empty(), "a route of the former owner");
        assert!(keeps_owners || !old.owner_suspended, "an escape from a suspension");
        let was_cut_off = self.expired.remove(&id) || self.revoked.contains(&id);
        let keeps_address = new.ipv4 == old.ipv4 || new.ipv6 == old.ipv6;
        assert!(
            !(was_cut_off && keeps_address) || is_unchanged || is_entitled(old),
            "an address of the former owner"
        );
    }

    fn change(&mut self, limit: Option<&[&str]>, id: u64, change: &Change, before: &State) {
        let mut op = operation(id, change);
        if let Some(limit) = limit {
            let scopes = [&["all"], limit].concat();
            let key = self.net.ok(op::api_key(self.net.index, None, &scopes));
            op = op::with_key(crate::testing::done_id(&key), op);
        }
        let applied = self.net.apply(op);
        let (Some(outcome::Result::Done(_)), id) = (applied.outcome.result, NodeId(id)) else {
            return;
        };
        let Some(limit) = limit else {
            match change {
                Change::Expiry(Some(0)) => self.expired.insert(id),
                Change::Expiry(_) => self.expired.remove(&id),
                Change::Approval(false) => self.revoked.insert(id),
                Change::Approval(true) => self.revoked.remove(&id),
                Change::Tags(_) | Change::Route | Change::Address(_) | Change::Delete => true,
            };
            return;
        };
        let is_own = |node: &Node| owners(node).iter().all(|owner| limit.contains(&owner.as_str()));
        let old = before.node(id).unwrap();
        assert!(is_own(old), "a foreign node was changed");
        if let Some(new) = self.net.state.node(id) {
            assert!(is_own(new) && new.owner_suspended == old.owner_suspended);
            assert!(owners(old).is_subset(&owners(new)) || new.approved_routes.is_empty());
            assert!(old.expires_at.is_none_or(|at| new.expires_at.is_some_and(|new| new <= at)));
        }
    }
}

proptest! {
    #[test]
    fn a_node_has_only_what_an_administrator_or_an_entitled_credential_gave_it(
        steps in proptest::collection::vec(any_step(), 1..40),
    ) {
        let mut model = Model {
            net: Tailnet::new(),
            keys: BTreeMap::new(),
            expired: BTreeSet::new(),
            revoked: BTreeSet::new(),
        };
        model.net.create_user("ann");
        model.net.create_user("bob");
        steps.iter().for_each(|step| model.run(step));
    }
}
