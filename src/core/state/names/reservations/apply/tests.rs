use hydrascale_proto::state::v1::{self, UserRole};
use hydrascale_types::{NodeId, UserId};

use super::*;
use crate::testing::{Tailnet, done_id, op, proof_of, refusal, registration_with};

fn policy(references: PolicyReferences) -> v1::SetPolicy {
    v1::SetPolicy {
        text: format!("{references:?}"),
        references: Some(references),
        ..Default::default()
    }
}

fn naming_users(users: &[&str]) -> v1::SetPolicy {
    policy(PolicyReferences { users: op::owned(users), ..Default::default() })
}

/// Returns the label and the address that a device gets.
fn join(net: &mut Tailnet, device: u8, user: &str, hostinfo: &str) -> String {
    let applied = net.ok(v1::RegisterNode {
        hostinfo_json: hostinfo.to_owned().into(),
        ..registration_with(device, device, proof_of(user))
    });
    let node = net.state.node(NodeId(done_id(&applied))).unwrap();
    format!("{} {}", node.given_name, node.ipv4.unwrap())
}

fn rename_at_provider(net: &mut Tailnet, subject: &str, name: &str) -> String {
    let applied = net.ok(v1::SyncUser {
        provider_id: format!("https://id.example/{subject}"),
        name: name.into(),
        ..Default::default()
    });
    net.state.user(UserId(done_id(&applied))).unwrap().name.clone()
}

#[test]
fn the_name_of_a_deleted_user_does_not_go_to_another_at_a_refresh() {
    let mut net = Tailnet::new();
    net.ok(naming_users(&["carol"]));
    assert_eq!(rename_at_provider(&mut net, "real", "carol"), "carol");
    assert_eq!(rename_at_provider(&mut net, "false", "carol"), "");
    net.ok(v1::DestroyUser { user_id: 1 });
    assert_eq!(rename_at_provider(&mut net, "false", "Carol"), "");
    assert_eq!(rename_at_provider(&mut net, "real", "carol"), "carol");
    assert_eq!(rename_at_provider(&mut net, "real", "caroline"), "caroline");
    assert_eq!(rename_at_provider(&mut net, "false", "carol"), "");
    net.ok(ReleaseName { name: "user:carol".into() });
    assert_eq!(rename_at_provider(&mut net, "false", "carol"), "carol");
}

#[test]
fn a_suspended_user_who_is_deleted_cannot_sign_in_again() {
    let mut net = Tailnet::new();
    let user = net.sign_in("ann", UserRole::Admin);
    net.ok(op::suspend(user.0, true));
    net.ok(v1::DestroyUser { user_id: user.0 });
    let provider_id = "https://id.example/ann".to_owned();
    let name = format!("account:{provider_id}");
    let (_, text) = refusal(&net.apply(v1::SyncUser { provider_id, ..Default::default() }));
    assert!(text.contains("suspended and removed"), "{text}");
    net.ok(ReleaseName { name });
    net.sign_in("ann", UserRole::Member);
}

#[test]
fn the_allocator_skips_the_addresses_of_the_policy_of_records_and_of_name_servers() {
    let mut net = Tailnet::builder().user("ann").build();
    let prefixes = op::owned(&["100.64.0.1/32", "100.64.0.0/24"]);
    net.ok(policy(PolicyReferences { prefixes, ..Default::default() }));
    net.ok(v1::AddDnsRecord {
        name: "a.example".into(),
        kind: "A".into(),
        value: "100.64.0.2".into(),
    });
    let servers = vec![v1::Nameserver { address: "100.64.0.3:5353".into(), ..Default::default() }];
    let global = Some(v1::Nameservers { servers });
    net.ok(v1::OverrideDns { set: Some(v1::DnsOverrides { global, ..Default::default() }) });
    net.ok(v1::ReserveNames { addresses: op::owned(&["100.64.0.4"]), ..Default::default() });
    assert_eq!(join(&mut net, 1, "ann", "{}"), "node 100.64.0.5");
}

#[test]
fn only_its_owner_gets_the_name_of_a_renamed_funnel_node() {
    let mut net = Tailnet::builder().user("ann").user("eve").build();
    join(&mut net, 1, "ann", r#"{"Hostname":"shop","IngressEnabled":true}"#);
    net.ok(op::report_hostinfo(1, r#"{"Hostname":"shop"}"#));
    net.ok(op::rename_node(1, "old-shop"));
    assert_eq!(join(&mut net, 2, "eve", r#"{"Hostname":"shop"}"#), "shop-1 100.64.0.2");
    assert_eq!(join(&mut net, 3, "ann", r#"{"Hostname":"shop"}"#), "shop 100.64.0.3");
    net.ok(op::delete_node(3));
    net.ok(op::api_key(1, None, &["devices:core"]));
    let (_, text) = refusal(&net.apply(op::with_key(1, op::rename_node(2, "shop"))));
    assert!(text.starts_with("host:shop is reserved for its former holder, node 1"), "{text}");
    net.ok(op::rename_node(2, "shop"));
    assert_eq!(net.state.reservations().count(), 0);
}

#[test]
fn a_member_does_not_get_the_name_of_a_deleted_service_or_one_above_a_record() {
    let mut net = Tailnet::builder().user("eve").build();
    let definition = Some(v1::ServiceDefinition { name: "svc:web".into(), ..Default::default() });
    net.ok(v1::PutService { definition, ..Default::default() });
    net.ok(v1::DeleteService { name: "svc:web".into() });
    assert_eq!(join(&mut net, 1, "eve", r#"{"Hostname":"web"}"#), "web-1 100.64.0.2");
    net.ok(v1::ReserveNames { base_domain: "tn.example".into(), ..Default::default() });
    net.ok(v1::AddDnsRecord {
        name: "login.corp.tn.example".into(),
        kind: "A".into(),
        value: "10.0.0.1".into(),
    });
    assert_eq!(join(&mut net, 2, "eve", r#"{"Hostname":"corp"}"#), "corp-1 100.64.0.3");
}

#[test]
fn a_node_does_not_undo_the_rename_of_an_administrator() {
    let mut net = Tailnet::builder().user("eve").nodes(1).build();
    net.ok(op::rename_node(1, "quarantine"));
    for hostname in ["quarantine", "host1"] {
        net.ok(op::report_hostinfo(1, &format!(r#"{{"Hostname":"{hostname}"}}"#)));
        assert_eq!(net.state.node(NodeId(1)).unwrap().given_name, "quarantine");
    }
}

#[test]
fn a_tag_that_has_left_the_policy_joins_no_new_node() {
    let key =
        v1::CreatePreAuthKey { tags: op::owned(&["tag:ci"]), ..crate::testing::auth_key("ci", 1) };
    let mut net = Tailnet::builder().user("ann").with(key).build();
    let defining = |tags| policy(PolicyReferences { tags: op::owned(tags), ..Default::default() });
    net.ok(defining(&["tag:ci"]));
    join(&mut net, 1, "ci", "{}");
    net.ok(defining(&["tag:db"]));
    net.ok(defining(&["tag:db", "tag:web"]));
    let (_, text) = refusal(&net.apply(registration_with(2, 2, proof_of("ci"))));
    assert!(text.starts_with("tag:ci has been removed from tagOwners"), "{text}");
    net.ok(registration_with(1, 9, proof_of("ci")));
    net.ok(defining(&["tag:ci"]));
    join(&mut net, 2, "ci", "{}");
}

#[test]
fn a_place_depends_on_the_label_next_to_the_base_domain() {
    for (place, name) in [
        ("https://a.ID.tn.example.:8443/x", "host:id"),
        ("[fd7a:115c:a1e0::9]:53", "address:fd7a:115c:a1e0::9"),
        ("::ffff:100.64.0.9", "address:100.64.0.9"),
        ("xtn.example", ""),
        ("tn.example", ""),
    ] {
        assert_eq!(Name::in_place(place, "tn.example"), name.parse().ok(), "{place}");
    }
}

#[test]
fn a_member_does_not_get_the_name_above_a_search_domain() {
    let mut net = Tailnet::builder().user("eve").build();
    net.ok(v1::ReserveNames { base_domain: "tn.example".into(), ..Default::default() });
    let domains = op::owned(&["eu.corp.tn.example"]);
    net.ok(v1::OverrideDns {
        set: Some(v1::DnsOverrides {
            search: Some(v1::SearchDomains { domains }),
            ..Default::default()
        }),
    });
    assert_eq!(join(&mut net, 1, "eve", r#"{"Hostname":"corp"}"#), "corp-1 100.64.0.1");
}
