//! Values before and after a change, as texts for its audit record.
//!
//! The texts are stored, so they never change within a feature level. They contain no secret.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use hydrascale_proto::state::v1::{
    AccessState, AuditChange, InventoryRow, LogStreamRow, Nameserver, OauthClientRow, ReviewRow,
    TailnetEntry, WebhookRow,
};
use hydrascale_types::Timestamp;
use imbl::OrdMap;

use super::AUDIT_TEXT_BYTES_MAX;
use crate::rights::authority::role_text;
use crate::tables::difference::differing;
use crate::{
    ApiKey, Change, Node, PreAuthKey, Replica, Service, State, User, quota_name, settings,
};

/// Maximum number of changed fields in a record: enough for a new user and a new node.
pub(super) const CHANGES_MAX: usize = 32;

/// Values of an object by the names of its fields.
pub(super) type Fields = BTreeMap<String, String>;
type Rows<K, V> = OrdMap<K, Arc<V>>;

/// Returns the fields that differ, and true if there are too many to return all.
pub(crate) fn describe_changes(
    before: &State,
    after: &State,
    change: &Change,
) -> (Vec<AuditChange>, bool) {
    let users = change.users.iter().copied();
    let nodes = change.nodes.keys().copied();
    let states = (before, after);
    let mut all = tailnet_changes(before, after)
        .into_iter()
        .chain(rows("user", users, (&before.users.rows, &after.users.rows), user))
        .chain(table("API key", states, |state| &state.api_keys, api_key))
        .chain(table("pre-auth key", states, |state| &state.pre_auth_keys, pre_auth_key))
        .chain(table("OAuth client", states, |state| &state.oauth_clients, oauth_client))
        .chain(table(
            "federated identity",
            states,
            |state| &state.oauth_clients,
            federated_identity,
        ))
        .chain(table("webhook", states, |state| &state.webhooks.rows, webhook))
        .chain(table("log stream", states, |state| &state.log_streams, log_stream))
        .chain(table("inventory", states, |state| &state.inventories, inventory))
        .chain(compare("managing files", &managing_files(states.0), &managing_files(states.1)))
        .chain(table("review", states, |state| &state.reviews.rows, review))
        .chain(table("service", states, |state| &state.services.rows, service))
        .chain(table("replica", states, |state| &state.replicas, replica))
        .chain(rows(
            "tailnet",
            change.tailnets.iter().copied(),
            (&before.additional_tailnets.rows, &after.additional_tailnets.rows),
            tailnet_entry,
        ))
        .chain(rows("node", nodes, (&before.nodes, &after.nodes), node));
    (all.by_ref().take(CHANGES_MAX).collect(), all.next().is_some())
}

/// Returns the differences in the name, the owner and the IPv4 address of a node.
pub(crate) fn describe_identity(old: Option<&Node>, new: &Node) -> Vec<AuditChange> {
    let old = old.map(identity).unwrap_or_default();
    compare(&format!("node {}", new.id), &old, &identity(new))
}

/// Returns the name, the owner, the IPv4 address and the last contact of a deleted node.
pub(crate) fn describe_deletion(node: &Node) -> Vec<AuditChange> {
    let mut old = identity(node);
    old.insert("last seen".to_owned(), node.last_contact().to_string());
    compare(&format!("node {}", node.id), &old, &Fields::new())
}

/// Compares the rows of a table that [`Change`] does not list.
fn table<'a, K: Clone + Display + Ord + 'a, V: 'a>(
    kind: &'a str,
    (before, after): (&'a State, &'a State),
    select: fn(&State) -> &Rows<K, V>,
    describe: fn(&V) -> Fields,
) -> impl Iterator<Item = AuditChange> + 'a {
    let (before, after) = (select(before), select(after));
    let ids = differing(before, after, Arc::ptr_eq).into_iter();
    rows(kind, ids, (before, after), describe)
}

fn rows<'a, K: Clone + Display + Ord, V>(
    kind: &'a str,
    ids: impl Iterator<Item = K> + 'a,
    (before, after): (&'a Rows<K, V>, &'a Rows<K, V>),
    describe: fn(&V) -> Fields,
) -> impl Iterator<Item = AuditChange> + 'a {
    let is_written =
        move |id: &K| before.get(id).map(Arc::as_ptr) != after.get(id).map(Arc::as_ptr);
    ids.filter(is_written).flat_map(move |id| {
        let of = |table: &Rows<K, V>| table.get(&id).map(|row| describe(row));
        let [old, new] = [before, after].map(|table| of(table).unwrap_or_default());
        compare(&format!("{kind} {id}"), &old, &new)
    })
}

pub(super) fn compare(object: &str, old: &Fields, new: &Fields) -> Vec<AuditChange> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let change = |name: &String| {
        let [before, after] = [old, new].map(|fields| fields.get(name).map_or("", String::as_str));
        (before != after).then(|| AuditChange {
            object: line(object),
            field: line(name),
            before: line(before),
            after: line(after),
        })
    };
    names.into_iter().filter_map(change).collect()
}

/// Returns a bounded line in ASCII. Which other characters are visible depends on the version of
/// Unicode, and so on the build.
fn line(text: &str) -> String {
    let mut line = String::new();
    for c in text.chars().take(AUDIT_TEXT_BYTES_MAX + 1) {
        match c {
            ' '..='~' => line.push(c),
            _ => line.extend(c.escape_default()),
        }
    }
    if line.len() > AUDIT_TEXT_BYTES_MAX {
        line.truncate(AUDIT_TEXT_BYTES_MAX - 3);
        line.push_str("...");
    }
    line
}

fn tailnet_changes(before: &State, after: &State) -> Vec<AuditChange> {
    // Everything that `tailnet` reads. Most commands change none of it.
    let is_same = Arc::ptr_eq(&before.overrides, &after.overrides)
        && Arc::ptr_eq(&before.acme, &after.acme)
        && std::ptr::eq(before.added_dns_records(), after.added_dns_records())
        && before.current_policy_version() == after.current_policy_version()
        && before.requires_device_approval() == after.requires_device_approval();
    if is_same { Vec::new() } else { compare("tailnet", &tailnet(before), &tailnet(after)) }
}

fn tailnet(state: &State) -> Fields {
    let overrides = &state.overrides;
    let dns = overrides.dns.clone().unwrap_or_default();
    let mut all = fields([
        ("policy version", state.current_policy_version().to_string()),
        ("device approval", state.requires_device_approval().to_string()),
        ("member page", state.has_member_page().to_string()),
        ("automatic updates", list(overrides.auto_update)),
        ("node expiry in ms", list(overrides.node_expiry_ms)),
        ("ACME", word(state.acme.mode().as_str_name(), "ACME_MODE_")),
        ("MagicDNS", list(dns.magic_dns)),
        ("override local DNS", list(dns.override_local_dns)),
        ("name servers", servers(&dns.global.unwrap_or_default().servers)),
        ("search domains", list(dns.search.unwrap_or_default().domains)),
    ]);
    for (setting, value) in settings::decode(&overrides.api_values) {
        all.insert(setting.key().to_owned(), setting.format(value));
    }
    for (setting, value) in settings::decode(&overrides.operator_limits) {
        all.insert(format!("limit of {}", setting.key()), setting.format(value));
    }
    for split in dns.split.unwrap_or_default().domains {
        all.insert(format!("name servers of {}", split.domain), servers(&split.servers));
    }
    for profile in state.dns_profiles() {
        let mut add =
            |field: &str, value| all.insert(format!("{field} for {}", profile.target), value);
        add("DNS priority", profile.priority.to_string());
        add("name servers", servers(&profile.servers));
        add("search domains", list(&profile.search));
        for split in &profile.split {
            add(&format!("name servers of {}", split.domain), servers(&split.servers));
        }
    }
    for group in state.requestable_groups() {
        let mut add = |field: &str, value| all.insert(format!("{field} of {}", group.name), value);
        add("requesters", list(&group.requesters));
        add("approvers", list(&group.approvers));
        add("longest access in ms", group.max_duration_ms.to_string());
    }
    for record in state.added_dns_records() {
        let values = all.entry(format!("DNS record {}", record.name)).or_default();
        if values.is_empty() {
            values.push_str(record.value.trim_start());
        } else {
            values.extend([" ", record.value.as_str()]);
        }
    }
    all
}

fn user(user: &User) -> Fields {
    let suspended_by = user.suspended_by.iter().map(|by| word(by.as_str_name(), "SUSPENDED_BY_"));
    let mut all = fields([
        ("name", user.name.clone()),
        ("display name", user.display_name.clone()),
        ("email", user.email.clone()),
        ("account", user.provider_id.clone()),
        ("awaited issuer", user.awaited_issuer.clone()),
        ("provider ID", user.provider_id.clone()),
        ("role", role_text(user.role)),
        ("groups", list(&user.groups)),
        ("suspended by", list(suspended_by)),
        ("must log in by", list(user.must_log_in_by())),
        ("end date", list(user.ends_at())),
        ("guest", list(user.is_guest().then_some(true))),
        ("groups as a guest", list(user.guest_groups())),
    ]);
    for request in &user.access {
        let mut state = word(request.state().as_str_name(), "ACCESS_STATE_");
        if request.state() == AccessState::Active {
            state += &format!(" until {}", Timestamp::from_unix_ms(request.until_ms));
        }
        all.insert(format!("request {} for {}", request.id, request.group), state);
    }
    all
}

fn identity(node: &Node) -> Fields {
    fields([
        ("name", node.given_name.clone()),
        ("user", list(node.user_id)),
        ("tags", list(&node.tags)),
        ("IPv4", list(node.ipv4)),
    ])
}

fn node(node: &Node) -> Fields {
    let mut all = identity(node);
    all.extend(fields([
        ("node key", node.node_key.to_string()),
        ("IPv6", list(node.ipv6)),
        ("approved routes", list(&node.approved_routes)),
        ("expiry", list(node.expires_at)),
        ("authorized", node.is_authorized().to_string()),
        (
            "serial numbers of its device",
            list(node.serial_numbers.iter().flat_map(|serials| &serials.claims)),
        ),
    ]));
    let attributes = node.attributes.0.iter();
    all.extend(
        attributes
            .map(|attribute| (format!("attribute {}", attribute.name), attribute.json.clone())),
    );
    all
}

fn api_key(key: &ApiKey) -> Fields {
    fields([
        ("prefix", key.prefix.clone()),
        ("user", list(key.user_id)),
        ("scopes", list(&key.scopes)),
        ("expiry", list(key.expires_at)),
    ])
}

/// The prefix is left out: the prefix of an imported key can be a part of its secret.
fn pre_auth_key(key: &PreAuthKey) -> Fields {
    let all_flags = [
        (key.reusable, "reusable"),
        (key.ephemeral, "ephemeral"),
        (key.preapproved, "preapproved"),
        (key.revoked, "revoked"),
    ];
    let flags = all_flags.into_iter().filter_map(|(is_set, name)| is_set.then_some(name));
    fields([
        ("user", list(key.user_id)),
        ("tags", list(&key.tags)),
        ("flags", list(flags)),
        ("expiry", list(key.expires_at)),
    ])
}

fn oauth_client(client: &OauthClientRow) -> Fields {
    match client.trust {
        Some(_) => Fields::new(),
        None => client_settings(client),
    }
}

fn federated_identity(client: &OauthClientRow) -> Fields {
    let Some(trust) = &client.trust else {
        return Fields::new();
    };
    let mut all = client_settings(client);
    all.extend(fields([
        ("issuer", trust.issuer.clone()),
        ("audience", trust.audience.clone()),
        ("subject", trust.subject.clone()),
    ]));
    let claims = trust.claims.iter();
    all.extend(claims.map(|rule| (format!("claim {}", rule.name), rule.pattern.clone())));
    all
}

fn client_settings(client: &OauthClientRow) -> Fields {
    fields([
        ("scopes", list(&client.scopes)),
        ("tags", list(&client.tags)),
        ("description", client.description.clone()),
    ])
}

fn webhook(webhook: &WebhookRow) -> Fields {
    fields([("subscriptions", list(&webhook.subscriptions))])
}

fn log_stream(stream: &LogStreamRow) -> Fields {
    let records = stream.records().as_str_name().trim_start_matches("STREAM_RECORDS_");
    fields([("records", records.to_lowercase()), ("destination", stream.summary.clone())])
}

fn inventory(inventory: &InventoryRow) -> Fields {
    fields([("source", inventory.summary.clone())])
}

fn managing_files(state: &State) -> Fields {
    let rows = state.managed_sections.values();
    rows.map(|row| (word(row.section().as_str_name(), "CONFIG_SECTION_"), row.file.clone()))
        .collect()
}

fn review(review: &ReviewRow) -> Fields {
    fields([
        ("name", review.name.clone()),
        ("subjects", list(&review.subjects)),
        ("reviewers", list(review.reviewers.iter().map(|reviewer| &reviewer.name))),
        ("repeats", review.repeats.to_string()),
    ])
}

fn service(service: &Service) -> Fields {
    let mut all = fields([
        ("addresses", list(&service.addresses)),
        ("display name", service.display_name.clone()),
        ("comment", service.comment.clone()),
        ("ports", list(&service.ports)),
        ("tags", list(&service.tags)),
    ]);
    for (id, approved) in &service.decisions {
        let decision = if *approved { "approved" } else { "refused" };
        all.insert(format!("host {id}"), decision.to_owned());
    }
    all
}

fn tailnet_entry(entry: &TailnetEntry) -> Fields {
    let mut all = fields([
        ("name", entry.name.clone()),
        ("display name", entry.display_name.clone()),
        ("base domain", entry.base_domain.clone()),
        ("suspended", entry.suspended.to_string()),
        ("deleted", entry.deleted_at_ms.is_some().to_string()),
        ("certificates", entry.certificates.to_string()),
        ("Funnel addresses", list(&entry.funnel_addresses)),
    ]);
    for value in &entry.quotas {
        all.insert(format!("quota {}", quota_name(value.quota())), value.max.to_string());
    }
    all.extend(sign_in_rules(entry));
    all
}

/// Returns who can sign in to an additional tailnet, and with which role.
pub(super) fn sign_in_rules(entry: &TailnetEntry) -> Fields {
    let mut all = Fields::new();
    for provider in &entry.providers {
        let mut add =
            |field: &str, value| all.insert(format!("{field} of {}", provider.name), value);
        add("allowed domains", list(&provider.allowed_domains));
        add("allowed users", list(&provider.allowed_users));
        add("allowed groups", list(&provider.allowed_groups));
        add("SCIM", (!provider.scim_token_hash.is_empty()).to_string());
        for role in &provider.roles {
            add(
                &format!("{} groups", role_text(role.role.try_into().unwrap_or_default())),
                list(&role.groups),
            );
        }
    }
    all
}

fn replica(replica: &Replica) -> Fields {
    fields([("drained", replica.drained_since.is_some().to_string())])
}

fn fields<const N: usize>(values: [(&str, String); N]) -> Fields {
    values.map(|(name, value)| (name.to_owned(), value)).into()
}

fn servers(servers: &[Nameserver]) -> String {
    list(servers.iter().map(|server| &server.address))
}

fn list(items: impl IntoIterator<Item: Display>) -> String {
    let texts: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    texts.join(" ")
}

/// Converts the name of a protobuf enum value, such as `SUSPENDED_BY_ADMIN`, to `admin`.
fn word(name: &str, prefix: &str) -> String {
    let name = name.trim_start_matches(prefix);
    name.to_ascii_lowercase().replace('_', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_one_bounded_line() {
        assert_eq!(line("Zoë\n\u{202e}"), r"Zo\u{eb}\n\u{202e}");
        let long = line(&"a".repeat(1000));
        assert!(long.len() == AUDIT_TEXT_BYTES_MAX && long.ends_with("a..."));
    }
}
