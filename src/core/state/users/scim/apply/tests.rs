use hydrascale_proto::state::v1::{CreateUser, DestroyUser, RefusalCode, ScimLoginRow};

use crate::testing::scim::Status::{Active, Deleted, Inactive};
use crate::testing::scim::{delete_group, group, login, new_group, user};
use crate::testing::{Tailnet, refusal};

#[test]
fn users_are_linked_by_subject_or_name_in_both_orders() {
    for (external_id, name) in [("a", "other"), ("nickname", "ann"), ("", "ann")] {
        for status in [Inactive, Deleted] {
            let mut early = Tailnet::new();
            let mut late = Tailnet::new();
            early.ok(user(1, 0, external_id, name, status));
            early.ok(login("a", "ann", &[]));
            late.ok(login("a", "ann", &[]));
            late.ok(user(1, 0, external_id, name, status));
            assert_eq!([access(&early, "a"), access(&late, "a")], ["suspended"; 2]);
        }
    }
}

#[test]
fn a_new_name_escapes_no_deactivation_and_gains_no_groups() {
    for status in [Inactive, Deleted] {
        let mut net = Tailnet::new();
        net.ok(user(1, 0, "", "ann", Active));
        net.ok(user(2, 0, "", "bob", Active));
        net.ok(new_group(1, "ops", &[2]));
        net.ok(login("a", "ann", &[]));
        net.ok(login("a", "bob", &[]));
        assert_eq!(access(&net, "a"), "Member");
        net.ok(user(1, 1, "", "ann", status));
        net.ok(DestroyUser { user_id: 1 });
        net.ok(login("a", "bob", &[]));
        assert_eq!(access(&net, "a"), "suspended");
        net.ok(login("b", "bob", &[]));
        net.ok(login("c", "bob", &[]));
        assert_eq!(access(&net, "b"), "Admin ops@idp");
        assert_eq!(access(&net, "c"), "Member");
    }
}

#[test]
fn a_subject_removes_links_by_name() {
    let mut net = Tailnet::new();
    net.ok(user(1, 0, "a", "ann", Active));
    net.ok(user(2, 0, "b", "bob", Active));
    net.ok(new_group(1, "ops", &[1, 2]));
    net.ok(login("m", "ann", &[]));
    net.ok(login("a", "", &[]));
    assert_eq!(access(&net, "m"), "Member");
    net.ok(login("m", "bob", &[]));
    assert_eq!(access(&net, "m"), "Member");
}

#[test]
fn a_reused_name_restores_a_deleted_user_only_at_a_login() {
    let mut net = Tailnet::new();
    net.ok(login("a", "ann", &[]));
    net.ok(user(1, 0, "ann", "ann", Deleted));
    net.ok(user(2, 0, "ann", "ann", Active));
    assert_eq!(access(&net, "a"), "suspended");
    net.ok(login("a", "ann", &[]));
    assert_eq!(access(&net, "a"), "Member");
}

#[test]
fn the_link_of_an_imported_user_follows_a_new_provider_id() {
    let mut net = Tailnet::new();
    deactivate_imported(&mut net, "k/9", "");
    net.ok(login("k%2F9", "ann", &[]));
    assert_eq!(access(&net, "k%2F9"), "suspended");
    let directory = net.state.scim().of("idp");
    assert!(directory.login("https://idp/k/9").is_none());
}

#[test]
fn an_imported_user_is_deactivated_after_others_were_linked_by_oid() {
    let mut net = Tailnet::new();
    let mut bob = login("b", "bob", &[]);
    let identity = bob.scim_identity.as_mut().unwrap();
    identity.subjects.push("oid-b".into());
    net.ok(bob);
    net.ok(user(2, 0, "oid-b", "bob", Active));
    deactivate_imported(&mut net, "a", "oid-a");
    assert_eq!(access(&net, "a"), "suspended");
}

#[test]
fn a_user_waits_for_required_provisioning() {
    let mut net = Tailnet::new();
    let mut op = login("a", "ann", &[]);
    op.scim_provider.as_mut().unwrap().required = true;
    net.ok(op);
    assert_eq!(access(&net, "a"), "suspended");
    net.ok(user(1, 0, "a", "ann", Active));
    assert_eq!(access(&net, "a"), "Member");
}

#[test]
fn a_scim_group_overrides_the_claim_under_both_of_its_names() {
    let mut net = Tailnet::new();
    let claim = login("a", "ann", &["7f", "all", "ops"]);
    net.ok(claim.clone());
    net.ok(user(1, 0, "a", "ann", Active));
    let mut ops = new_group(1, "ops", &[1]);
    ops.external_id = Some("7f".into());
    net.ok(ops);
    assert_eq!(access(&net, "a"), "Admin 7f@idp all@idp ops@idp");
    net.ok(group(1, "ops", &[]));
    assert_eq!(access(&net, "a"), "Member all@idp");
    assert!(net.ok(claim).writes.is_empty());
    net.ok(group(1, "dev", &[1]));
    assert_eq!(access(&net, "a"), "Member 7f@idp all@idp dev@idp");
    net.ok(delete_group(1));
    assert_eq!(access(&net, "a"), "Member all@idp");
}

#[test]
fn a_list_of_members_writes_only_its_difference() {
    let mut net = Tailnet::new();
    let ids: Vec<u64> = (1..=20).collect();
    for id in &ids {
        net.ok(user(*id, 0, "", &id.to_string(), Active));
    }
    net.ok(new_group(1, "all", &ids));
    assert!(net.ok(group(1, "all", &ids)).writes.is_empty());
    assert_eq!(net.ok(group(1, "all", &ids[1..])).writes.len(), 2);
}

#[test]
fn a_change_of_an_outdated_version_is_refused() {
    let mut net = Tailnet::new();
    net.ok(user(1, 0, "", "ann", Active));
    net.ok(user(1, 1, "", "ann", Inactive));
    let late = net.apply(user(1, 1, "", "anne", Active));
    assert_eq!(refusal(&late).0, RefusalCode::Precondition);
}

/// Imports `ann`, and provisions her as inactive.
fn deactivate_imported(net: &mut Tailnet, subject: &str, external_id: &str) {
    let former = login(subject, "ann", &[]);
    net.ok(CreateUser {
        provider: "oidc".into(),
        provider_id: former.provider_id.clone(),
        ..Default::default()
    });
    let mut op = user(1, 0, external_id, "ann", Inactive);
    op.imported.push(ScimLoginRow {
        provider_id: former.provider_id,
        identity: former.scim_identity,
        ..Default::default()
    });
    net.ok(op);
}

/// Describes the role and the groups of the user with this subject.
fn access(net: &Tailnet, subject: &str) -> String {
    let id = format!("https://idp/{subject}");
    let user = net.state.user_by_provider_id(&id).unwrap();
    if user.is_suspended() {
        return "suspended".to_owned();
    }
    let role = format!("{:?}", user.role);
    user.groups.iter().fold(role, |text, group| text + " " + group)
}
