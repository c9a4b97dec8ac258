//! Descriptions of changes in the plan of an undo.

use hydrascale_proto::state::v1::{DnsOverrides, FieldKind, JournalRow};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::fields::{Field, Object, former};
use crate::rights::Area;
use crate::rights::authority::role_text;
use crate::settings::Setting;
use crate::{Entity, State};

/// Names of the DNS settings for people, by their keys.
const DNS_TITLES: [(&str, &str); 5] = [
    ("dns.magic_dns", "MagicDNS"),
    ("dns.nameservers.global", "global name servers"),
    ("dns.nameservers.split", "split DNS"),
    ("dns.override_local_dns", "override of local DNS"),
    ("dns.search_domains", "search domains"),
];

/// Describes a field, with the name of its node or user if the scope of the field can read that.
pub(super) fn describe(state: &State, change: &JournalRow) -> String {
    let field = Field::of(change);
    let name = match field.place() {
        (Object::Node(id), Area::Devices) => {
            let deleted = || Some(state.deleted_node(id)?.row.given_name);
            state.node(id).map(|node| node.given_name.clone()).or_else(deleted)
        }
        (Object::User(id), _) => {
            let deleted = || Some(state.deleted_user(id)?.row.name);
            state.user(id).map(|user| user.name.clone()).or_else(deleted)
        }
        _ => None,
    };
    if let Some((_, title)) = DNS_TITLES.iter().find(|(key, _)| *key == change.name) {
        return (*title).to_owned();
    }
    name.map_or_else(|| field.to_string(), |name| format!("{field} ({name})"))
}

/// Describes who made a change, and when.
pub(super) fn origin(change: &JournalRow) -> String {
    let record = change.records.last().copied().unwrap_or_default();
    format!("record {record}, by {} at {}", change.actor, Timestamp::from_unix_ms(change.at_ms))
}

/// Describes what the undo of a change does to its field. `after` is the state after the undo.
pub(super) fn outcome(after: &State, change: &JournalRow) -> String {
    match (&change.before, &change.after) {
        (None, _) => "deleted".to_owned(),
        (_, None) => "restored".to_owned(),
        _ => format!("back to {}", value(after, change).as_deref().unwrap_or("the earlier value")),
    }
}

/// Returns the reverted value of a field, if it has a short form.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other values are long")]
fn value(after: &State, change: &JournalRow) -> Option<String> {
    let node = after.node(NodeId(change.object_id));
    let user = after.user(UserId(change.object_id));
    Some(match change.kind() {
        FieldKind::Policy if change.object_id == 0 => "an empty policy".to_owned(),
        FieldKind::Policy => format!("version {}", change.object_id),
        FieldKind::Setting => {
            let setting = Setting::from_key(&change.name)?;
            setting.format(after.settings()?.get(setting))
        }
        FieldKind::DnsSetting => dns_value(&former(change)?),
        FieldKind::UserName => user?.name.clone(),
        FieldKind::UserRole => role_text(user?.role),
        FieldKind::NodeName => node?.given_name.clone(),
        FieldKind::NodeAddress => node?.ipv4?.to_string(),
        FieldKind::NodeExpiry => node?.expires_at?.to_string(),
        FieldKind::NodeOwner if node?.is_tagged() => node?.tags.join(", "),
        FieldKind::NodeOwner => after.name_of(&Entity::User(node?.user_id?))?,
        FieldKind::NodeRoutes => list(node?.approved_routes.iter()),
        _ => return None,
    })
}

fn dns_value(part: &DnsOverrides) -> String {
    if let Some(global) = &part.global {
        list(global.servers.iter().map(|server| &server.address))
    } else if let Some(search) = &part.search {
        list(search.domains.iter())
    } else if let Some(is_on) = part.magic_dns.or(part.override_local_dns) {
        if is_on { "on" } else { "off" }.to_owned()
    } else if let Some(split) = &part.split {
        list(split.domains.iter().map(|domain| &domain.domain))
    } else {
        "the configured value".to_owned()
    }
}

fn list(items: impl Iterator<Item = impl ToString>) -> String {
    let texts = Vec::from_iter(items.map(|item| item.to_string()));
    if texts.is_empty() { "none".to_owned() } else { texts.join(", ") }
}
