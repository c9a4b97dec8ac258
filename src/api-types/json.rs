//! JSON objects of the REST API v1 in the format of headscale main (0.30): camelCase names, ids as
//! text, times in RFC 3339, absent lists as `[]`.

use hydrascale_state::secret::{SecretKind, masked};
use hydrascale_state::{
    ApiKey, Node, PreAuthKey, RegisterMethod, RouteTable, State, SuspendedBy, User, UserRole,
    exit_routes,
};
use hydrascale_types::{DiscoKey, MachineKey, NodeKey, TailnetId, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::id::id_as_text;
use crate::nodes::updates::missing_release;
use crate::schema::Time;

/// Empty object: the response of operations without a result.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Empty {}

/// Response to a change that can have further effects. Without warnings it equals [`Empty`].
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Warnings {
    /// What stays, loses its effect or can do harm after the change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = User)]
pub struct UserJson {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    pub name: String,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
    pub display_name: String,
    pub email: String,
    pub provider_id: String,
    pub provider: String,
    pub profile_pic_url: String,
    /// Role of the user; absent for members. headscale has no roles.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Groups at the identity provider, as written in policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspended_by: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspension_reason: Option<String>,
    /// End of the grace period in which the user must log in again.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Time>)]
    pub must_log_in_by: Option<Timestamp>,
    /// Issuer whose first account with the user's e-mail address gets this user (`users link`).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub awaited_issuer: String,
    /// True if an identity provider sets the role; only in the list of users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub role_is_managed: bool,
    /// True if the policy uses the name, and the caller may change users but not the policy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub name_is_locked: bool,
    /// Time at which the user is suspended, or was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Time>)]
    pub ends_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guest: Option<GuestJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Guest)]
pub struct GuestJson {
    /// Groups of the policy.
    pub groups: Vec<String>,
    /// Login name of the person who sent the newest invitation; may be empty.
    pub inviter: String,
    /// Time until which the link works; absent once the guest has accepted the invitation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Time>)]
    pub invited_until: Option<Timestamp>,
}

/// Roles by their names in policies, without the prefix `autogroup:`.
pub const ROLES: [(&str, UserRole); 7] = [
    ("member", UserRole::Member),
    ("owner", UserRole::Owner),
    ("admin", UserRole::Admin),
    ("network-admin", UserRole::NetworkAdmin),
    ("it-admin", UserRole::ItAdmin),
    ("billing-admin", UserRole::BillingAdmin),
    ("auditor", UserRole::Auditor),
];

/// Returns the name of a role.
pub fn role_name(role: UserRole) -> &'static str {
    shown_role(role).unwrap_or("member")
}

/// Returns the name of a role; `None` for members.
fn shown_role(role: UserRole) -> Option<&'static str> {
    let found = ROLES.iter().find(|(_, known)| *known == role);
    found.map(|(name, _)| *name).filter(|_| role != UserRole::Member)
}

const fn source_name(source: SuspendedBy) -> &'static str {
    match source {
        SuspendedBy::Unspecified => "unknown",
        SuspendedBy::Provider => "provider",
        SuspendedBy::Scim => "scim",
        SuspendedBy::Admin => "admin",
        SuspendedBy::EndDate => "end-date",
    }
}

impl UserJson {
    pub fn new(user: &User) -> Self {
        Self {
            id: user.id.0,
            name: shown_name(user),
            created_at: user.created_at,
            display_name: user.display_name.clone(),
            email: user.email.clone(),
            provider_id: user.provider_id.clone(),
            provider: user.provider.clone(),
            profile_pic_url: user.picture_url.clone(),
            role: shown_role(user.role).map(str::to_owned),
            groups: Vec::new(),
            suspended_by: user
                .suspended_by
                .iter()
                .map(|source| source_name(*source).to_owned())
                .collect(),
            suspension_reason: user.suspension_reason().map(str::to_owned),
            must_log_in_by: user.must_log_in_by(),
            awaited_issuer: user.awaited_issuer.clone(),
            role_is_managed: false,
            name_is_locked: false,
            ends_at: user.ends_at(),
            guest: user.guest.as_ref().map(|guest| GuestJson {
                groups: guest.groups.clone(),
                inviter: guest.inviter.clone(),
                invited_until: user.invited_until(),
            }),
        }
    }

    /// Creates the object of a user on its own. Inside nodes, groups would multiply a list's size.
    pub fn with_groups(user: &User) -> Self {
        Self {
            groups: user.groups.iter().map(|group| format!("group:{group}")).collect(),
            ..Self::new(user)
        }
    }

    fn tagged_devices(node: &Node) -> Self {
        Self {
            id: TailnetId::of(node.id.0).tagged_devices().0,
            name: "tagged-devices".to_owned(),
            created_at: Timestamp::GO_ZERO,
            display_name: "Tagged Devices".to_owned(),
            email: String::new(),
            provider_id: String::new(),
            provider: String::new(),
            profile_pic_url: String::new(),
            role: None,
            groups: Vec::new(),
            suspended_by: Vec::new(),
            suspension_reason: None,
            must_log_in_by: None,
            awaited_issuer: String::new(),
            role_is_managed: false,
            ends_at: None,
            guest: None,
            name_is_locked: false,
        }
    }
}

/// Returns the first non-empty value of name, e-mail address, provider id and id.
fn shown_name(user: &User) -> String {
    [&user.name, &user.email, &user.provider_id]
        .into_iter()
        .find(|text| !text.is_empty())
        .map_or_else(|| user.id.to_string(), Clone::clone)
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = PreAuthKey)]
pub struct PreAuthKeyJson {
    pub user: Option<UserJson>,
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    pub key: String,
    pub reusable: bool,
    pub ephemeral: bool,
    pub used: bool,
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
    pub acl_tags: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preapproved: bool,
    /// True if the key was revoked. It then expired at that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revoked: bool,
    /// Why a valid key admits no nodes, and what to do; only in a list with `details`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// Nodes that registered with it; only in a list with `nodes`, for a caller who may read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<KeyNodes>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Caller that created the key; only in a list with `details`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
}

/// Programs for headscale know no revocation, and must not take a revoked key for a valid one.
fn end_of(key: &PreAuthKey) -> Option<Timestamp> {
    let revoked_at = key.revoked.then_some(key.revoked_at.unwrap_or(key.created_at));
    key.expires_at.into_iter().chain(revoked_at).min()
}

/// Number of the nodes of a pre-auth key, and the first of them by name.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyNodes {
    pub count: usize,
    pub first_id: String,
    pub first_name: String,
}

impl PreAuthKeyJson {
    /// Creates the object of a key on its own: an unset expiration is the zero time. `secret` is
    /// given only by the operation that created the key.
    pub fn new(state: &State, key: &PreAuthKey, secret: Option<&str>) -> Self {
        let shown = || masked(SecretKind::PreAuthKey, &key.prefix);
        Self {
            expiration: Some(end_of(key).unwrap_or(Timestamp::GO_ZERO)),
            key: secret.map_or_else(shown, ToOwned::to_owned),
            description: key.description.clone(),
            ..Self::of_node(state, key)
        }
    }

    /// Creates the object of a key inside a node: an unset expiration is null.
    fn of_node(state: &State, key: &PreAuthKey) -> Self {
        Self {
            user: key.user_id.and_then(|id| state.user(id)).map(|user| UserJson::new(user)),
            id: key.id,
            key: masked(SecretKind::PreAuthKey, &key.prefix),
            reusable: key.reusable,
            ephemeral: key.ephemeral,
            used: key.used,
            expiration: end_of(key),
            revoked: key.revoked,
            stopped: None,
            nodes: None,
            created_at: key.created_at,
            acl_tags: key.tags.clone(),
            preapproved: key.preapproved,
            description: String::new(),
            creator: None,
        }
    }
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ApiKey)]
pub struct ApiKeyJson {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    pub prefix: String,
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
    /// Time of the last request with the key, accurate to five minutes.
    #[schema(value_type = Option<Time>)]
    pub last_seen: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_id: Option<String>,
    /// Purpose of the key; for a session, the address and host that signed in.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Caller that created the key; only in a list with `details`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
    /// True if a sign-in issued the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_session: bool,
}

impl ApiKeyJson {
    pub fn new(key: &ApiKey) -> Self {
        Self {
            id: key.id,
            prefix: masked(SecretKind::ApiKey, &key.prefix),
            expiration: key.expires_at,
            created_at: key.created_at,
            last_seen: key.last_used_at,
            scopes: key.scopes.clone(),
            user_id: key.user_id.map(|id| id.to_string()),
            description: key.description.clone(),
            creator: None,
            is_session: key.is_session,
        }
    }
}

/// Kind of response that contains a node; headscale fills two fields differently.
#[derive(Clone, Copy, Debug)]
pub enum NodeView<'a> {
    /// List of nodes: the owner of a tagged node is the synthetic user, and the routes that the
    /// node serves are included, exit routes too.
    List(&'a RouteTable),
    /// Single node: the owner of a tagged node is null, and served routes are omitted.
    Single,
    /// Response to the approval of routes: as [`Self::Single`], with the subnet routes that the
    /// node serves.
    ApprovedRoutes(&'a RouteTable),
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Node)]
pub struct NodeJson {
    #[serde(with = "id_as_text")]
    #[schema(value_type = String)]
    pub id: u64,
    #[schema(value_type = String)]
    pub machine_key: MachineKey,
    #[schema(value_type = String)]
    pub node_key: NodeKey,
    #[schema(value_type = String)]
    pub disco_key: DiscoKey,
    pub ip_addresses: Vec<String>,
    pub name: String,
    pub user: Option<UserJson>,
    #[schema(value_type = Option<Time>)]
    pub last_seen: Option<Timestamp>,
    #[schema(value_type = Option<Time>)]
    pub expiry: Option<Timestamp>,
    pub pre_auth_key: Option<PreAuthKeyJson>,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
    pub register_method: String,
    pub given_name: String,
    pub online: bool,
    pub approved_routes: Vec<String>,
    pub available_routes: Vec<String>,
    /// Routes that the node serves; none while it is offline or expired.
    pub subnet_routes: Vec<String>,
    /// True if several clients run with the keys of this node, as after a copy of its state
    /// directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub multiple_connections: bool,
    pub tags: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_approval: bool,
    /// Version that the tailnet recommends or requires; only if the node runs an older one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recommended_version: Option<String>,
    /// Serial numbers that the client reports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub serial_numbers: Vec<String>,
}

impl NodeJson {
    /// Creates the object of a node. A connected node was last seen now, not when its previous map
    /// stream ended: scripts expire nodes by this time. The list of nodes is cached, so
    /// [`State::differing_nodes`] must compare all that this function reads from the state,
    /// except the recommended version.
    pub fn new(state: &State, node: &Node, view: NodeView<'_>, now: Timestamp) -> Self {
        let online = state.is_connected(node);
        let last_seen = state.disconnected_since(node).unwrap_or(now);
        let ipv4 = node.ipv4.map(|ip| ip.to_string());
        let ipv6 = node.ipv6.map(|ip| ip.to_string());
        let key = node.pre_auth_key_id.and_then(|id| state.pre_auth_key(id));
        Self {
            id: node.id.0,
            machine_key: node.machine_key,
            node_key: node.node_key,
            disco_key: node.disco_key.unwrap_or_default(),
            ip_addresses: ipv4.into_iter().chain(ipv6).collect(),
            name: node.hostname.clone(),
            user: owner(state, node, view),
            last_seen: Some(last_seen),
            expiry: node.expires_at,
            pre_auth_key: key.map(|key| PreAuthKeyJson::of_node(state, key)),
            created_at: node.created_at,
            register_method: register_method(node.register_method).to_owned(),
            given_name: node.given_name.clone(),
            online,
            approved_routes: to_strings(&node.approved_routes),
            available_routes: to_strings(&node.hostinfo.routable_ips),
            subnet_routes: if online { served_routes(node, view) } else { Vec::new() },
            multiple_connections: state.is_duplicated(node.id),
            tags: node.tags.clone(),
            awaits_approval: node.awaits_approval,
            serial_numbers: node.reported_serial_numbers().to_vec(),
            recommended_version: missing_release(state, node).map(|release| release.to_string()),
        }
    }
}

fn owner(state: &State, node: &Node, view: NodeView<'_>) -> Option<UserJson> {
    if !node.tags.is_empty() && matches!(view, NodeView::List(_)) {
        return Some(UserJson::tagged_devices(node));
    }
    node.user_id.and_then(|id| state.user(id)).map(|user| UserJson::new(user))
}

/// Returns the routes that netmaps assign to this node, as far as `view` includes them.
fn served_routes(node: &Node, view: NodeView<'_>) -> Vec<String> {
    match view {
        NodeView::List(table) => {
            let exits = exit_routes(node);
            table.primary(node.id).iter().copied().chain(exits).map(|net| net.to_string()).collect()
        }
        NodeView::Single => Vec::new(),
        NodeView::ApprovedRoutes(table) => to_strings(table.primary(node.id)),
    }
}

fn to_strings(nets: &[ipnet::IpNet]) -> Vec<String> {
    nets.iter().map(ToString::to_string).collect()
}

const fn register_method(method: RegisterMethod) -> &'static str {
    match method {
        RegisterMethod::Unspecified => "REGISTER_METHOD_UNSPECIFIED",
        RegisterMethod::AuthKey => "REGISTER_METHOD_AUTH_KEY",
        RegisterMethod::Cli => "REGISTER_METHOD_CLI",
        RegisterMethod::Oidc => "REGISTER_METHOD_OIDC",
    }
}
