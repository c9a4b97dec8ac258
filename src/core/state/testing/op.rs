//! Commands that many tests need.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;

use super::{proof_of, registration_with};

/// Applies everything that is due.
pub fn tick() -> Op {
    Op::Tick(v1::Tick {})
}

/// Creates a local user.
pub fn create_user(name: &str) -> Op {
    Op::CreateUser(v1::CreateUser { name: name.to_owned(), ..Default::default() })
}

/// Renames a user.
pub fn rename_user(user_id: u64, name: &str) -> Op {
    let name = name.to_owned();
    Op::RenameUser(v1::RenameUser { user_id, name })
}

/// Sets the role of a user, a [`v1::UserRole`].
pub fn set_role(user_id: u64, role: impl Into<i32>) -> Op {
    let role = role.into();
    Op::SetUserRole(v1::SetUserRole { user_id, role })
}

/// Suspends or restores a user, as an administrator.
pub fn suspend(user_id: u64, suspended: bool) -> Op {
    Op::SetUserSuspended(v1::SetUserSuspended {
        user_id,
        by: v1::SuspendedBy::Admin.into(),
        suspended,
    })
}

/// Sets the policy.
pub fn set_policy(text: &str) -> Op {
    Op::SetPolicy(v1::SetPolicy { text: text.to_owned(), ..Default::default() })
}

/// Registers the Linux device `host{device}` with the key of a user of the builder. The bytes of its
/// machine key are `device`, and those of its node key are `device + 100`.
pub fn register(device: u8, user: &str) -> Op {
    registration_with(device, device + 100, proof_of(user)).into()
}

/// Deletes a node.
pub fn delete_node(node_id: u64) -> Op {
    Op::DeleteNode(v1::DeleteNode { node_id })
}

/// Deletes a node as stolen.
pub fn delete_stolen(node_id: u64) -> Op {
    Op::DeleteStolenNode(v1::DeleteStolenNode { node_id, by_owner: false })
}

/// Renames a node.
pub fn rename_node(node_id: u64, name: &str) -> Op {
    Op::RenameNode(v1::RenameNode { node_id, given_name: name.to_owned(), follows_hostname: false })
}

/// Sets the key expiry of a node; `None` means never.
pub fn set_expiry(node_id: u64, expires_at_ms: Option<i64>) -> Op {
    Op::SetNodeExpiry(v1::SetNodeExpiry { node_id, expires_at_ms, renewable: false })
}

/// Replaces the tags of a node.
pub fn set_tags(node_id: u64, tags: &[&str]) -> Op {
    let tags = owned(tags);
    Op::SetNodeTags(v1::SetNodeTags { node_id, tags, keep: None })
}

/// Replaces the approved routes of a node.
pub fn set_routes(node_id: u64, routes: &[&str]) -> Op {
    let routes = owned(routes);
    Op::SetApprovedRoutes(v1::SetApprovedRoutes { node_id, routes, keep: None })
}

/// Stores the Hostinfo that a node reported.
pub fn report_hostinfo(node_id: u64, json: &str) -> Op {
    Op::UpdateNode(v1::UpdateNode {
        node_id,
        hostinfo_json: json.to_owned().into(),
        ..Default::default()
    })
}

/// Stores the home region that a node reported.
pub fn report_home(node_id: u64, region: u32) -> Op {
    Op::UpdateNode(v1::UpdateNode { node_id, home_derp: Some(region), ..Default::default() })
}

/// Sets the priority of a router.
pub fn set_router_priority(node_id: u64, priority: u16) -> Op {
    let attribute = v1::Attribute {
        kind: v1::AttributeKind::Capability.into(),
        name: crate::ROUTER_PRIORITY.to_owned(),
        json: format!("[{priority}]"),
        expires_at_ms: None,
    };
    Op::SetNodeAttributes(v1::SetNodeAttributes { node_id, updates: vec![attribute] })
}

/// Records a map stream of a node on a replica.
pub fn open_stream(node_id: u64, replica_id: u64, incarnation: u64) -> Op {
    Op::OpenMapStream(v1::OpenMapStream { node_id, replica_id, incarnation, ..Default::default() })
}

/// Announces a replica without a relay.
pub fn replica_up(replica_id: u64, incarnation: u64) -> Op {
    Op::ReplicaUp(v1::ReplicaUp { replica_id, incarnation, ..Default::default() })
}

/// Declares a replica dead.
pub fn replica_down(replica_id: u64, incarnation: u64) -> Op {
    Op::ReplicaDown(v1::ReplicaDown { replica_id, incarnation, ..Default::default() })
}

/// Creates an API key whose prefix is the number.
pub fn api_key(number: u64, user_id: Option<u64>, scopes: &[&str]) -> v1::CreateApiKey {
    v1::CreateApiKey {
        prefix: format!("{number:012x}"),
        secret_hash: vec![1; 32].into(),
        scopes: owned(scopes),
        user_id,
        ..Default::default()
    }
}

/// Lets `autogroup:member` ask for a group for up to an hour, and `group:leads` approve.
pub fn requestable(name: &str) -> Op {
    let group = Some(v1::RequestableGroup {
        name: name.to_owned(),
        requesters: owned(&["autogroup:member"]),
        approvers: owned(&["group:leads"]),
        max_duration_ms: 3_600_000,
        ..Default::default()
    });
    Op::PutRequestableGroup(v1::PutRequestableGroup { group })
}

/// Puts a user into a requestable group for a time.
pub fn grant_access(user_id: u64, group: &str, duration_ms: u64) -> Op {
    Op::GrantAccess(v1::GrantAccess {
        user_id,
        group: group.to_owned(),
        reason: "incident".to_owned(),
        duration_ms,
        is_exception: false,
    })
}

/// Wraps a command as the API does for a request with the API key of this ID.
pub fn with_key(key_id: u64, op: impl Into<Op>) -> Op {
    with_caller(Credential::ApiKeyId(key_id), op)
}

/// Sets a setting to an encoded value, or resets it.
pub fn change_setting(key: &str, value: Option<u64>) -> Op {
    let changes = vec![v1::SettingChange { key: key.to_owned(), value }];
    v1::ChangeSettings { changes, keeps_limits: false }.into()
}

/// Wraps a command as the API does for a request with this credential.
pub fn with_caller(credential: Credential, op: impl Into<Op>) -> Op {
    let entry = v1::AuditEntry { actor: "caller".to_owned(), ..Default::default() };
    let caller = v1::Caller { credential: Some(credential), ..Default::default() };
    Op::Audited(Box::new(v1::Audited {
        command: Some(Box::new(v1::Command { op: Some(op.into()) })),
        entry: Some(entry),
        caller: Some(caller),
        precondition: None,
    }))
}

pub(crate) fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}
