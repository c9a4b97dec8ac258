//! A randomly changing tailnet.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::testing::{self, Tailnet, auth_key, op, proof_of, registration_with};
use hydrascale_state::{Change, State};
use hydrascale_types::NodeId;
use proptest::prelude::*;
use serde_json::json;

use super::policies::{EditedPolicy, POLICIES};

/// Maximum number of nodes and users: more would make pairs slow to check, not rarer.
const NODES_MAX: usize = 24;
const USERS_MAX: usize = 6;

pub(super) const ROUTES: [&str; 6] =
    ["10.1.0.0/16", "10.2.0.0/16", "100.64.0.0/30", "192.168.0.0/24", "0.0.0.0/0", "::/0"];

/// A change of the tailnet. Numbers are taken modulo the number of existing items.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    AddUser,
    Invite(u8, u8),
    RemoveUser(usize),
    RenameUser(usize),
    AddNode { owner: usize, tags: u8, routes: u8 },
    RemoveNode(usize),
    Retag(usize, u8),
    Advertise(usize, u8),
    Approve(usize, u8),
    Open(usize),
    Close(usize),
    SetPolicy(usize),
    SetText(String),
    EditRule(usize, usize),
    SetRole(usize, i32),
    SetGroup(u8, u8),
    Suspend(usize, bool),
    RequireApproval(bool),
    ApproveDevice,
    Readdress(u8),
    Report(usize),
    Reinstall(usize, bool),
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let node = || 0..NODES_MAX;
    prop_oneof![
            1 => Just(Step::AddUser),
    1 => (0..2_u8, 0..4_u8).prop_map(|(guest, groups)| Step::Invite(guest, groups)),
            1 => node().prop_map(Step::RemoveUser),
            1 => node().prop_map(Step::RenameUser),
            6 => (node(), 0..8_u8, any::<u8>())
                .prop_map(|(owner, tags, routes)| Step::AddNode { owner, tags, routes }),
            4 => node().prop_map(Step::RemoveNode),
            4 => (node(), 0..4_u8).prop_map(|(node, tags)| Step::Retag(node, tags)),
            2 => (node(), any::<u8>()).prop_map(|(node, routes)| Step::Advertise(node, routes)),
            2 => (node(), any::<u8>()).prop_map(|(node, routes)| Step::Approve(node, routes)),
            2 => node().prop_map(Step::Open),
            1 => node().prop_map(Step::Close),
            1 => (0..POLICIES.len()).prop_map(Step::SetPolicy),
            8 => (any::<usize>(), 0..32_usize)
                .prop_map(|(rule, position)| Step::EditRule(rule, position)),
            2 => (node(), 0..4_i32).prop_map(|(user, role)| Step::SetRole(user, role)),
            2 => (0..2_u8, 0..3_u8).prop_map(|(subject, group)| Step::SetGroup(subject, group)),
            2 => (node(), prop::bool::weighted(0.3)).prop_map(|(user, on)| Step::Suspend(user, on)),
            1 => prop::bool::weighted(0.3).prop_map(Step::RequireApproval),
            2 => Just(Step::ApproveDevice),
            1 => (0..4_u8).prop_map(Step::Readdress),
            1 => node().prop_map(Step::Report),
            2 => (node(), any::<bool>()).prop_map(|(node, linux)| Step::Reinstall(node, linux)),
        ]
}

fn chosen<'a>(all: &[&'a str], mask: u8) -> Vec<&'a str> {
    let numbered = all.iter().enumerate();
    let chosen = numbered.filter(|(number, _)| mask >> number & 1 == 1);
    chosen.map(|(_, text)| *text).collect()
}

fn tags(mask: u8) -> Vec<&'static str> {
    chosen(&["tag:x", "tag:y"], mask & 3)
}

fn hostinfo(os: &str, mask: u8) -> String {
    let routes = chosen(&ROUTES, mask);
    json!({"OS": os, "RoutableIPs": routes, "IngressEnabled": os == "linux"}).to_string()
}

fn settings(v4: bool, v6: bool) -> v1::Settings {
    let mut settings = testing::settings();
    if !v4 {
        settings.ipv4_prefix.clear();
    }
    if !v6 {
        settings.ipv6_prefix.clear();
    }
    settings
}

pub(crate) struct RandomTailnet {
    tailnet: Tailnet,
    pub(super) step_count: u64,
    pub(super) nodes_max: usize,
    edited_policy: EditedPolicy,
}

impl RandomTailnet {
    pub(crate) fn new() -> Self {
        let mut tailnet = Tailnet::new();
        tailnet.start_replica(1);
        tailnet.take_change();
        Self {
            tailnet,
            step_count: 0,
            nodes_max: NODES_MAX,
            edited_policy: EditedPolicy::default(),
        }
    }

    pub(crate) fn state(&self) -> &State {
        &self.tailnet.state
    }

    fn node(&self, number: usize) -> Option<u64> {
        let count = self.state().node_count().max(1);
        self.state().nodes().nth(number % count).map(|node| node.id.0)
    }

    fn user(&self, number: usize) -> Option<u64> {
        let count = self.state().users().count().max(1);
        self.state().users().nth(number % count).map(|user| user.id.0)
    }

    /// Applies a step and returns the change.
    pub(crate) fn apply_step(&mut self, step: &Step) -> Change {
        self.step_count += 1;
        if let Step::EditRule(rule, position) = *step {
            self.edited_policy.toggle(rule, position);
        }
        for op in self.operations(step) {
            self.tailnet.apply(op);
        }
        self.tailnet.take_change()
    }

    fn operations(&self, step: &Step) -> Vec<Op> {
        let node = |number| self.node(number);
        let user = |number| self.user(number);
        let op = match *step {
            Step::AddNode { owner, tags, routes } => return self.registration(owner, tags, routes),
            Step::Readdress(families) => return readdressing(families),
            Step::SetText(ref text) => Some(op::set_policy(text)),
            Step::SetPolicy(number) => Some(op::set_policy(POLICIES[number])),
            Step::EditRule(..) => Some(op::set_policy(&self.edited_policy.text())),
            Step::AddUser => self.new_user(),
            Step::Invite(guest, groups) => Some(invitation(guest, groups)),
            Step::RemoveUser(number) => user(number).map(destroy),
            Step::RenameUser(number) => {
                user(number).map(|user| op::rename_user(user, &self.name()))
            }
            Step::SetRole(number, role) => user(number).map(|user| op::set_role(user, role)),
            Step::SetGroup(subject, group) => Some(set_group(subject, group)),
            Step::Suspend(number, on) => user(number).map(|user| op::suspend(user, on)),
            Step::RequireApproval(required) => {
                Some(Op::SetDeviceApproval(v1::SetDeviceApproval { required }))
            }
            Step::ApproveDevice => {
                let waiting = self.state().waiting_nodes().next();
                waiting.map(|node| Op::ApproveNode(v1::ApproveNode { node_id: node.id.0 }))
            }
            Step::RemoveNode(number) => node(number).map(op::delete_node),
            Step::Retag(number, mask) => node(number).map(|node| op::set_tags(node, &tags(mask))),
            Step::Approve(number, mask) => {
                node(number).map(|node| op::set_routes(node, &chosen(&ROUTES, mask)))
            }
            Step::Open(number) => node(number).map(|node| op::open_stream(node, 1, 1)),
            Step::Close(number) => node(number).and_then(|node| self.close(node)),
            Step::Advertise(number, mask) => {
                node(number).map(|node| op::report_hostinfo(node, &hostinfo("linux", mask)))
            }
            Step::Reinstall(number, is_linux) => {
                let os = if is_linux { "linux" } else { "windows" };
                node(number).map(|node| op::report_hostinfo(node, &hostinfo(os, 0)))
            }
            Step::Report(number) => node(number).map(|node| op::report_home(node, 3)),
        };
        op.into_iter().collect()
    }

    fn name(&self) -> String {
        format!("u{}", self.step_count % 6)
    }

    fn new_user(&self) -> Option<Op> {
        let name = self.name();
        let domains = ["", "@one.example", "@two.example"];
        let email = match domains[usize::try_from(self.step_count / 6 % 3).unwrap()] {
            "" => String::new(),
            domain => format!("{name}{domain}"),
        };
        let user = v1::CreateUser { name, email, ..Default::default() };
        (self.state().users().count() < USERS_MAX).then_some(Op::CreateUser(user))
    }

    fn close(&self, node_id: u64) -> Option<Op> {
        let stream = self.state().map_stream(NodeId(node_id))?;
        Some(Op::CloseMapStream(v1::CloseMapStream { node_id, stream_no: Some(stream.no.into()) }))
    }

    /// Registers a node: a user's node if `mask` is 4 or more and a user exists, otherwise a tagged
    /// one.
    fn registration(&self, owner: usize, mask: u8, offered: u8) -> Vec<Op> {
        if self.state().node_count() >= self.nodes_max {
            return Vec::new();
        }
        let user_id = self.user(owner).filter(|_| mask >= 4);
        let tags = match user_id {
            Some(_) => Vec::new(),
            None => tags(if mask & 3 == 0 { 1 } else { mask }),
        };
        let name = self.step_count.to_string();
        let mut key = [7; 32];
        key[..8].copy_from_slice(&self.step_count.to_be_bytes());
        vec![
            Op::CreatePreAuthKey(v1::CreatePreAuthKey {
                user_id,
                reusable: false,
                tags: tags.into_iter().map(str::to_owned).collect(),
                ..auth_key(&name, 0)
            }),
            Op::RegisterNode(v1::RegisterNode {
                machine_key: key.to_vec().into(),
                node_key: key.to_vec().into(),
                hostinfo_json: hostinfo("linux", offered).into(),
                ..registration_with(0, 0, proof_of(&name))
            }),
        ]
    }
}

fn invitation(guest: u8, groups: u8) -> Op {
    Op::InviteGuest(v1::InviteGuest {
        email: format!("guest{guest}@one.example"),
        groups: chosen(&["group:a", "group:b"], groups).into_iter().map(str::to_owned).collect(),
        duration_ms: 86_400_000,
        invitation_hash: testing::key(guest),
    })
}

fn destroy(user_id: u64) -> Op {
    Op::DestroyUser(v1::DestroyUser { user_id })
}

fn set_group(subject: u8, group: u8) -> Op {
    Op::SyncUser(v1::SyncUser {
        provider_id: format!("https://idp/{subject}"),
        groups: vec![format!("g{group}@idp")],
        ..Default::default()
    })
}

/// Changes the address families of all nodes.
fn readdressing(families: u8) -> Vec<Op> {
    let settings = settings(families != 1, families != 2);
    vec![
        Op::UpdateSettings(v1::UpdateSettings { settings: Some(settings) }),
        Op::BackfillAddresses(v1::BackfillAddresses::default()),
    ]
}
