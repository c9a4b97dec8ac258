//! The state as fields that administrators set. What clients report is in no field, so it neither
//! conflicts with an undo nor is reverted by one.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use hydrascale_proto::state::v1::{self, DnsOverrides, FieldKind, JournalRow, NodeRow};
use hydrascale_types::{NodeId, Timestamp, UserId};
use prost::Message;

use super::policy;
use crate::dns::extra_records::record_to_proto;
use crate::rights::Area;
use crate::settings::Setting;
use crate::tables::codec::encode;
use crate::{AttributeKind, Node, Service, State, User};

/// Smallest unit that an undo compares and reverts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Field {
    pub(super) kind: FieldKind,
    /// Node or user; 0 for other objects.
    pub(super) id: u64,
    pub(super) name: String,
}

/// Part of the state whose fields are read together.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    Policy,
    Overrides,
    DnsRecords,
    User(UserId),
    Node(NodeId),
    Service(String),
}

/// Encoded values of fields.
#[derive(Default)]
pub(super) struct Values(pub(super) BTreeMap<Field, Bytes>);

impl Field {
    pub(super) fn of(change: &JournalRow) -> Self {
        Self { kind: change.kind(), id: change.object_id, name: change.name.clone() }
    }

    /// Returns the object of the field, and the area whose scope allows a change.
    pub(super) fn place(&self) -> (Object, Area) {
        let node = Object::Node(NodeId(self.id));
        match self.kind {
            FieldKind::Policy => (Object::Policy, Area::Policy),
            FieldKind::Setting => (Object::Overrides, Area::Settings),
            FieldKind::RequestableGroup => (Object::Overrides, Area::Policy),
            FieldKind::DnsSetting | FieldKind::DnsProfile => (Object::Overrides, Area::Dns),
            FieldKind::DnsRecords => (Object::DnsRecords, Area::Dns),
            FieldKind::User | FieldKind::UserName | FieldKind::UserRole => {
                (Object::User(UserId(self.id)), Area::Users)
            }
            FieldKind::Service | FieldKind::ServiceHost => {
                (Object::Service(self.name.clone()), Area::Services)
            }
            FieldKind::Node
            | FieldKind::NodeOwner
            | FieldKind::NodeExpiry
            | FieldKind::NodeName
            | FieldKind::NodeAddress
            | FieldKind::NodeApproval => (node, Area::Devices),
            FieldKind::NodeRoutes => (node, Area::Routes),
            FieldKind::NodePosture => (node, Area::Posture),
            FieldKind::NodeCapability => (node, Area::Policy),
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, id, name } = self;
        match kind {
            FieldKind::Policy => f.write_str("policy"),
            FieldKind::Setting | FieldKind::DnsSetting => write!(f, "setting {name}"),
            FieldKind::User => write!(f, "user {id}"),
            FieldKind::UserName => write!(f, "name of user {id}"),
            FieldKind::UserRole => write!(f, "role of user {id}"),
            FieldKind::Service => write!(f, "service {name}"),
            FieldKind::Node => write!(f, "node {id}"),
            FieldKind::NodeOwner => write!(f, "user or tags of node {id}"),
            FieldKind::NodeExpiry => write!(f, "key expiry of node {id}"),
            FieldKind::NodeName => write!(f, "name of node {id}"),
            FieldKind::NodeAddress => write!(f, "address of node {id}"),
            FieldKind::NodeApproval => write!(f, "approval of node {id}"),
            FieldKind::NodeRoutes => write!(f, "routes of node {id}"),
            FieldKind::NodePosture => write!(f, "attribute {name} of node {id}"),
            FieldKind::NodeCapability => write!(f, "capability {name} of node {id}"),
            FieldKind::ServiceHost => write!(f, "node {id} as a host of {name}"),
            FieldKind::DnsProfile => write!(f, "DNS profile {name}"),
            FieldKind::DnsRecords => write!(f, "DNS records of {name}"),
            FieldKind::RequestableGroup => write!(f, "requestable group {name}"),
        }
    }
}

impl Values {
    /// Reads the fields of an object. One that does not exist has none.
    pub(super) fn of(state: &State, object: &Object) -> Self {
        let mut values = Self::default();
        match object {
            Object::Policy => {
                let field = Field { kind: FieldKind::Policy, id: 0, name: String::new() };
                values.0.insert(field, policy::current_hash(state));
            }
            Object::Overrides => values.add_overrides(state),
            Object::DnsRecords => values.add_dns_records(state),
            Object::User(id) => state.user(*id).into_iter().for_each(|user| values.add_user(user)),
            Object::Node(id) if state.awaits_deletion(*id) => {}
            Object::Node(id) => state.node(*id).into_iter().for_each(|node| values.add_node(node)),
            Object::Service(name) => {
                state
                    .services
                    .get(name)
                    .into_iter()
                    .for_each(|service| values.add_service(service));
            }
        }
        values
    }

    fn add(&mut self, kind: FieldKind, id: u64, name: &str, value: &impl Message) {
        self.0.insert(Field { kind, id, name: name.to_owned() }, encode(value));
    }

    fn add_overrides(&mut self, state: &State) {
        for setting in Setting::all() {
            self.add(FieldKind::Setting, 0, setting.key(), &state.saved_setting(setting));
        }
        for (key, part) in dns_parts(state) {
            self.add(FieldKind::DnsSetting, 0, key, &part);
        }
        for profile in state.dns_profiles() {
            self.add(FieldKind::DnsProfile, 0, &profile.target, profile);
        }
        for group in state.requestable_groups() {
            self.add(FieldKind::RequestableGroup, 0, &group.name, group);
        }
    }

    fn add_dns_records(&mut self, state: &State) {
        let mut by_name = BTreeMap::<&str, v1::ExtraRecordsRow>::new();
        for record in state.added_dns_records() {
            by_name.entry(&record.name).or_default().added.push(record_to_proto(record));
        }
        for (name, records) in by_name {
            self.add(FieldKind::DnsRecords, 0, name, &records);
        }
    }

    fn add_user(&mut self, user: &User) {
        let user_id = user.id.0;
        self.add(FieldKind::User, user_id, "", &());
        let name = v1::RenameUser { user_id, name: user.name.clone() };
        self.add(FieldKind::UserName, user_id, "", &name);
        let role = v1::SetUserRole { user_id, role: user.role.into() };
        self.add(FieldKind::UserRole, user_id, "", &role);
    }

    fn add_node(&mut self, node: &Node) {
        let node_id = node.id.0;
        let user_id = node.user_id.map(|id| id.0);
        self.add(FieldKind::Node, node_id, "", &());
        let owner = NodeRow { user_id, tags: node.tags.clone(), ..NodeRow::default() };
        self.add(FieldKind::NodeOwner, node_id, "", &owner);
        let expiry = NodeRow {
            user_id,
            expires_at_ms: node.expires_at.map(Timestamp::unix_ms),
            expiry_is_chosen: node.expiry_is_chosen,
            scheduled_expiry_ms: node.scheduled_expiry.map(Timestamp::unix_ms),
            ..NodeRow::default()
        };
        self.add(FieldKind::NodeExpiry, node_id, "", &expiry);
        let given_name = node.given_name.clone();
        let name = v1::RenameNode { node_id, given_name, follows_hostname: !node.name_is_chosen };
        self.add(FieldKind::NodeName, node_id, "", &name);
        if let Some(ip) = node.ipv4 {
            let address = v1::SetNodeIpv4 { node_id, address: ip.to_bits() };
            self.add(FieldKind::NodeAddress, node_id, "", &address);
        }
        if !node.awaits_approval {
            self.add(FieldKind::NodeApproval, node_id, "", &());
        }
        self.add(FieldKind::NodeRoutes, node_id, "", &route_list(node.approved_routes.iter()));
        for attribute in node.attributes.0.iter() {
            if attribute.kind() == AttributeKind::Assigned {
                self.add(FieldKind::NodePosture, node_id, &attribute.name, attribute);
            } else if attribute.kind() == AttributeKind::Capability {
                self.add(FieldKind::NodeCapability, node_id, &attribute.name, attribute);
            }
        }
    }

    fn add_service(&mut self, service: &Service) {
        self.add(FieldKind::Service, 0, &service.name, &service.to_definition());
        for (id, approved) in &service.decisions {
            let name = service.name.clone();
            let decision = v1::DecideServiceHost { name, node_id: id.0, approved: Some(*approved) };
            self.add(FieldKind::ServiceHost, id.0, &service.name, &decision);
        }
    }
}

/// Splits the DNS overrides into one message for each key of the configuration file.
pub(super) fn dns_parts(state: &State) -> [(&'static str, DnsOverrides); 5] {
    let DnsOverrides { global, split, search, magic_dns, override_local_dns } =
        state.dns_overrides().cloned().unwrap_or_default();
    let none = DnsOverrides::default;
    [
        ("dns.nameservers.global", DnsOverrides { global, ..none() }),
        ("dns.nameservers.split", DnsOverrides { split, ..none() }),
        ("dns.search_domains", DnsOverrides { search, ..none() }),
        ("dns.magic_dns", DnsOverrides { magic_dns, ..none() }),
        ("dns.override_local_dns", DnsOverrides { override_local_dns, ..none() }),
    ]
}

pub(super) fn route_list<'a>(routes: impl Iterator<Item = &'a ipnet::IpNet>) -> NodeRow {
    NodeRow { approved_routes: routes.map(ToString::to_string).collect(), ..NodeRow::default() }
}

/// Returns the value before a change; `None` if the field did not exist.
pub(super) fn former<M: Message + Default>(change: &JournalRow) -> Option<M> {
    M::decode(change.before.clone()?).ok()
}

/// Returns the encoded value before a change, without the choice of routes that is saved with an owner.
pub(super) fn comparable_former(change: &JournalRow) -> Option<Bytes> {
    if change.kind() != FieldKind::NodeOwner {
        return change.before.clone();
    }
    former::<NodeRow>(change).map(|owner| encode(&NodeRow { routes_set_under: 0, ..owner }))
}

/// Returns the values before and after a change of a field that is stored as a [`NodeRow`].
pub(super) fn node_values(change: &JournalRow) -> [NodeRow; 2] {
    [&change.before, &change.after]
        .map(|value| NodeRow::decode(value.clone().unwrap_or_default()).unwrap_or_default())
}
