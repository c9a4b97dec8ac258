//! Tests of the records that commands leave, and of the objects by which they are found.

use hydrascale_proto::state::v1::{self, command::Op};

use crate::AuditHistory;
use crate::testing::{Tailnet, op, registration, scim};

#[test]
fn a_cascade_is_found_by_the_nodes_beyond_the_listed_changes() {
    let mut net = Tailnet::builder().user("ann").nodes(40).build();
    net.ok(audited("user.suspend", op::suspend(1, true)));
    assert!(net.state.audit.before(u64::MAX).next().unwrap().has_more_changes);
    assert_eq!(history(&net, "node 40").last(), Some(&"user.suspend"));
    assert!(history(&net, "node 41").is_empty());
}

#[test]
fn a_deleted_node_is_found_by_its_id_its_owner_and_each_of_its_names() {
    let mut net = Tailnet::new();
    let user = net.create_user("ann");
    let key = net.auth_key(user);
    net.ok(registration(1, 1, &key));
    net.ok(audited("node.rename", op::rename_node(1, "first")));
    net.ok(audited("node.rename", op::rename_node(1, "second")));
    net.ok(audited("node.delete", op::delete_node(1)));
    net.ok(audited("user.create", op::create_user("anna")));
    let dns_name = format!("second.{}.", net.state.base_domain());
    let of_node =
        ["node 1", "node:1", "first", "second", "SECOND", dns_name.as_str(), "100.64.0.1"];
    for query in of_node.into_iter().chain(["user 1", "user:1", "id:1", "name:ann", "ann", "ann@"])
    {
        let actions = ["node.login", "node.rename", "node.rename", "node.delete"];
        assert_eq!(history(&net, query), actions, "{query}");
    }
}

#[test]
fn a_change_of_groups_is_found_by_the_user_and_by_those_groups() {
    let mut net = Tailnet::new();
    let login = |groups: &[&str]| v1::SyncUser {
        scim_provider: None,
        scim_identity: None,
        ..scim::login("1", "ann", groups)
    };
    net.ok(login(&["kept", "left"]));
    net.ok(audited("node.login", login(&["kept", "joined"])));
    for query in ["user 1", "group:left@idp", "group:joined@idp"] {
        assert_eq!(history(&net, query), ["node.login"], "{query}");
    }
    assert!(history(&net, "group:kept@idp").is_empty());
}

#[test]
fn a_changed_configuration_has_one_record_and_an_unchanged_one_has_none() {
    let mut net = Tailnet::new();
    for (replica_id, incarnation, issuer) in
        [(1, 1, "a"), (2, 1, "a"), (1, 2, "a"), (1, 2, "b"), (1, 2, "b"), (2, 2, "b"), (3, 1, "c")]
    {
        let values = vec![v1::ConfigValue { key: "oidc.issuer".into(), text: issuer.into() }];
        let config = Some(v1::ConfigSummary { values, ..Default::default() });
        net.ok(v1::ReplicaUp { replica_id, incarnation, config, ..Default::default() });
    }
    assert_eq!(history(&net, "oidc.issuer"), ["config.reload", "config.load", "config.load"]);
    let change = &net.state.audit.after(0).next().unwrap().changes[0];
    assert_eq!([&change.before, &change.after], ["a", "b"]);
    assert_eq!(net.state.audit.last_user_change(), None);
}

#[test]
fn an_ephemeral_node_does_not_vanish_without_a_record() {
    let mut net = Tailnet::new();
    let user = net.create_user("ann");
    let key = net.auth_key(user);
    net.ok(v1::RegisterNode { ephemeral: true, ..registration(1, 1, &key) });
    net.tick_after(120_000);
    assert_eq!(history(&net, "ann"), ["node.login", "node.delete"]);
}

#[test]
fn many_long_names_do_not_make_a_huge_record() {
    let mut net = Tailnet::new();
    let record = |number| v1::ExtraRecord {
        name: format!("{0}.{0}.{0}.n{number}.test", "a".repeat(60)),
        kind: "A".to_owned(),
        value: "192.0.2.1".to_owned(),
    };
    let records = (0..400).map(record).collect();
    net.ok(audited("dns.load", v1::SetExtraRecords { records, replaces: 0 }));
    assert_eq!(history(&net, "dns"), ["dns.load"]);
    assert!(net.state.audit.after(0).all(|row| row.objects.concat().len() < 40_000));
}

#[test]
fn a_user_is_found_by_an_email_address_that_no_record_has() {
    let mut net = Tailnet::new();
    net.ok(v1::CreateUser {
        name: "ann".into(),
        email: "ann@example.com".into(),
        ..Default::default()
    });
    net.ok(audited("user.suspend", op::suspend(1, true)));
    assert_eq!(history(&net, "ann@example.com"), ["user.suspend"]);
}

fn audited(action: &str, op: impl Into<Op>) -> Op {
    Op::Audited(Box::new(v1::Audited {
        command: Some(Box::new(v1::Command { op: Some(op.into()) })),
        entry: Some(v1::AuditEntry { action: action.to_owned(), ..Default::default() }),
        ..Default::default()
    }))
}

/// Returns the actions of the records of an object, the oldest first.
fn history<'a>(net: &'a Tailnet, query: &str) -> Vec<&'a str> {
    let filter = AuditHistory::of(&net.state, query);
    let records = net.state.audit.after(0).filter(|record| filter.contains(record));
    records.map(|record| record.entry.as_ref().unwrap().action.as_str()).collect()
}
