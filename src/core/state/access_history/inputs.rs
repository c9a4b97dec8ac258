//! The parts of rows that the access report reads, and rows that have only these parts.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use hydrascale_proto::state::v1::{
    AccessRequest, AccessState, Attribute, AttributeKind, Guest, NodeInputs, NodePosture,
    PolicyInputs, PostureValue, ServiceDefinition, SuspendedBy, TailnetInputs, UserInputs,
};
use hydrascale_types::{MachineKey, NodeId, NodeKey, Timestamp, UserId};
use ipnet::IpNet;

use crate::{
    HostinfoSummary, Node, NodeAttributes, PathsVersion, RegisterMethod, Service, State, User,
};

pub(super) fn of_user(user: &User) -> UserInputs {
    let active = user.access.iter().filter(|request| request.state() == AccessState::Active);
    UserInputs {
        name: user.name.clone(),
        email: user.email.clone(),
        provider_id: user.provider_id.clone(),
        exact_email: user.exact_email.clone(),
        role: user.role_in_force().into(),
        groups: user.groups.iter().cloned().collect(),
        is_suspended: user.is_suspended(),
        access: active.cloned().collect(),
        is_guest: user.is_guest(),
        guest_groups: user.guest_groups().to_vec(),
    }
}

pub(super) fn of_node(node: &Node, state: &State) -> NodeInputs {
    let info = &*node.hostinfo;
    let routes = node.approved_routes.iter().filter(|route| info.advertises(route));
    let attributes = node.attributes.0.iter().filter(|set| set.kind() != AttributeKind::Capability);
    let value = |set: &Attribute| PostureValue { name: set.name.clone(), json: set.json.clone() };
    NodeInputs {
        name: node.given_name.clone(),
        user_id: node.user_id.map(|id| id.0),
        tags: node.tags.clone(),
        ipv4: node.ipv4.map(Ipv4Addr::to_bits),
        ipv6: node.ipv6.map(|ip| ip.octets().to_vec()).unwrap_or_default().into(),
        routes: routes.map(ToString::to_string).collect(),
        created_at_ms: node.created_at.unix_ms(),
        expires_at_ms: node.expires_at.map(Timestamp::unix_ms),
        is_logged_out: node.expired_on_request,
        is_locked_out: state.lock.locks_out(node),
        awaits_approval: node.awaits_approval,
        posture: Some(NodePosture {
            os: info.os.clone(),
            os_version: info.os_version.clone(),
            client_version: info.ipn_version.split(['-', ' ']).take(1).collect(),
            allows_update: info.allows_update,
            state_encrypted: info.state_encrypted,
            runs_ssh: !info.ssh_host_keys.is_empty(),
            attributes: attributes.map(value).collect(),
        }),
    }
}

pub(super) fn of_service(service: &Service) -> ServiceDefinition {
    let ServiceDefinition { name, addresses, tags, .. } = service.to_definition();
    ServiceDefinition { name, addresses, tags, ..ServiceDefinition::default() }
}

/// Returns everything but the text.
pub(super) fn of_policy(state: &State) -> PolicyInputs {
    PolicyInputs {
        version: state.current_policy_version(),
        comment: state.policy().map(|policy| policy.comment.clone()).unwrap_or_default(),
        ignores_email_case: state.ignores_email_case(),
        text: Vec::new(),
    }
}

pub(super) fn policy_text(state: &State) -> &[u8] {
    state.policy().map_or(&[], |policy| policy.text.as_bytes())
}

pub(super) fn of_tailnet(state: &State) -> TailnetInputs {
    let settings = state.settings();
    TailnetInputs {
        is_closed: state.is_closed(),
        ipv4_prefix: settings
            .and_then(|set| set.ipv4_prefix)
            .iter()
            .map(ToString::to_string)
            .collect(),
        ipv6_prefix: settings
            .and_then(|set| set.ipv6_prefix)
            .iter()
            .map(ToString::to_string)
            .collect(),
        requestable_groups: state.requestable_groups().to_vec(),
    }
}

/// Returns the user at the time `at`. In a closed tailnet, every user counts as suspended.
pub(super) fn user(id: UserId, inputs: &UserInputs, at: Timestamp, is_closed: bool) -> User {
    let lasts = |request: &&AccessRequest| request.until_ms > at.unix_ms();
    User {
        id,
        name: inputs.name.clone(),
        email: inputs.email.clone(),
        provider_id: inputs.provider_id.clone(),
        exact_email: inputs.exact_email.clone(),
        role: inputs.role.try_into().unwrap_or_default(),
        groups: inputs.groups.iter().cloned().collect(),
        suspended_by: (inputs.is_suspended || is_closed)
            .then_some(SuspendedBy::Admin)
            .into_iter()
            .collect(),
        access: inputs.access.iter().filter(lasts).cloned().collect(),
        guest: inputs
            .is_guest
            .then(|| Guest { groups: inputs.guest_groups.clone(), ..Guest::default() }),
        ..User::default()
    }
}

pub(super) fn addresses(node: &NodeInputs) -> (Option<Ipv4Addr>, Option<Ipv6Addr>) {
    let ipv6 = <[u8; 16]>::try_from(&node.ipv6[..]).ok();
    (node.ipv4.map(Ipv4Addr::from_bits), ipv6.map(Ipv6Addr::from))
}

/// Returns a node with invented keys. One that Tailnet Lock has locked out counts as expired, which
/// has the same effect on a report.
pub(super) fn node(id: NodeId, inputs: &NodeInputs, owner_suspended: bool) -> Node {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&id.0.to_be_bytes());
    let routes: Vec<IpNet> = inputs.routes.iter().filter_map(|route| route.parse().ok()).collect();
    let (ipv4, ipv6) = addresses(inputs);
    let posture = inputs.posture.clone().unwrap_or_default();
    let attribute = |PostureValue { name, json }| Attribute {
        kind: AttributeKind::Reported.into(),
        name,
        json,
        expires_at_ms: None,
    };
    Node {
        id,
        machine_key: MachineKey::from_bytes(key),
        node_key: NodeKey::from_bytes(key),
        user_id: inputs.user_id.map(UserId),
        given_name: inputs.name.clone(),
        ipv4,
        ipv6,
        hostinfo: Arc::new(HostinfoSummary {
            os: posture.os,
            os_version: posture.os_version,
            ipn_version: posture.client_version,
            allows_update: posture.allows_update,
            state_encrypted: posture.state_encrypted,
            ssh_host_keys: Vec::from_iter(posture.runs_ssh.then(String::new)),
            routable_ips: routes.clone(),
            sorted_routes: routes.clone().into(),
            ..HostinfoSummary::default()
        }),
        tags: inputs.tags.clone(),
        approved_routes: routes,
        attributes: NodeAttributes(posture.attributes.into_iter().map(attribute).collect()),
        awaits_approval: inputs.awaits_approval,
        owner_suspended,
        expires_at: inputs.expires_at_ms.map(Timestamp::from_unix_ms),
        // The expiry has the time of a logout. That of an expired node is not recorded as a change.
        expired_on_request: inputs.is_locked_out,
        created_at: Timestamp::from_unix_ms(inputs.created_at_ms),
        // No report reads the other fields.
        disco_key: None,
        register_method: RegisterMethod::Unspecified,
        hostname: String::new(),
        name_is_chosen: false,
        funnel_name: Box::default(),
        has_predecessor: false,
        serial_numbers: None,
        hostinfo_json: Arc::default(),
        endpoints: Arc::default(),
        home_derp: None,
        paths_version: PathsVersion::default(),
        capver: 0,
        routes_as_written: Vec::new(),
        routes_set_under: 0,
        auto_approved: Default::default(),
        withdrawn_routes: Vec::new(),
        declined_routes: Vec::new(),
        learned: None,
        approval_revoked: false,
        is_pending: false,
        pre_auth_key_id: None,
        ephemeral: false,
        scheduled_expiry: None,
        expiry_is_chosen: false,
        logged_out: false,
        last_seen: None,
    }
}
