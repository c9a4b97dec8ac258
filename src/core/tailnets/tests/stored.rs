//! Tests of the quota `stored_bytes`.

use hydrascale_proto::state::v1::{self, Command, Quota};
use hydrascale_state::State;
use hydrascale_state::testing::{large_router, login, op};

use super::{ACME, Cluster, with_node};

/// ID of the first user and of the first node of `acme`.
const FIRST_ID: u64 = 3_000_000_001;

#[test]
fn large_keys_cannot_fill_the_memory_within_the_quota_of_keys() {
    let mut cluster = with_quota(100_000);
    for number in 0..2 {
        cluster.ok(ACME, large_key(number));
    }
    let before = acme(&cluster).clone();
    let refusal = cluster.refusal(ACME, large_key(2));
    assert!(refusal.contains("stored_bytes is 100000, and CreateApiKey would raise"), "{refusal}");
    assert!(refusal.contains("by adding 38684 bytes to api_keys"), "{refusal}");
    assert!(*acme(&cluster) == before);
    cluster.ok(ACME, v1::DeleteApiKey { key_id: 1 });
    cluster.ok(ACME, large_key(2));
}

#[test]
fn approved_routes_count_with_their_memory_in_the_compiled_policy() {
    let mut cluster = with_quota(4 << 20);
    let [_, many] = large_router(FIRST_ID, "ann", 1024);
    assert!(cluster.refusal(ACME, many).contains("stored_bytes"));
    let [_, fewer] = large_router(FIRST_ID, "ann", 256);
    cluster.ok(ACME, fewer);
}

#[test]
fn many_empty_strings_cost_more_than_their_encoding() {
    let mut cluster = with_quota(1 << 30);
    let json = format!(r#"{{"sshHostKeys":{:?}}}"#, vec![""; 10_000]);
    cluster.ok(ACME, op::report_hostinfo(FIRST_ID, &json));
    assert!(acme(&cluster).stored_bytes() > 10_000 * size_of::<String>() as u64);
}

#[test]
fn a_tailnet_above_the_hard_limit_serves_its_nodes_and_can_be_cleaned_up() {
    let mut cluster = with_quota(1 << 30);
    for number in 0..30 {
        cluster.ok(ACME, large_key(number));
    }
    cluster.ok(ACME, op::set_routes(FIRST_ID, &["10.0.0.0/24", "10.0.1.0/24"]));
    cluster.set_quota(Quota::StoredBytes, 1).unwrap();
    assert!(cluster.log_in(51).unwrap_err().contains("stored_bytes"));
    assert!(
        cluster
            .refusal(ACME, op::report_hostinfo(FIRST_ID, &hostinfo(8000)))
            .contains("stored_bytes")
    );
    cluster.sign_in().unwrap();
    let auth_id = format!("hskey-authreq-{:024x}", 1);
    for command in [
        op::report_hostinfo(FIRST_ID, &hostinfo(4000)),
        login(&auth_id, 50, 200).into(),
        v1::ApproveLogin { auth_id, user_id: FIRST_ID, ..Default::default() }.into(),
        op::set_policy(r#"{"grants": []}"#),
        op::set_routes(FIRST_ID, &["10.0.0.0/24"]),
        op::suspend(FIRST_ID, true),
        op::set_tags(FIRST_ID, &["tag:quarantine"]),
        op::set_expiry(FIRST_ID, Some(0)),
        v1::ExpireApiKey { key_id: 1 }.into(),
        op::delete_node(FIRST_ID),
    ] {
        cluster.ok(ACME, command);
    }
}

#[test]
fn linking_one_user_again_and_again_cannot_reserve_accounts_without_limit() {
    let link = |number: u32| v1::LinkUsers {
        links: vec![v1::UserLink {
            user_id: FIRST_ID,
            provider_id: format!("https://idp.example/{number:02}"),
            issuer: String::new(),
        }],
    };
    let mut cluster = with_quota(1 << 30);
    // The user's row stops growing when its list of former accounts is full.
    for number in 0..12 {
        cluster.ok(ACME, link(number));
    }
    cluster.set_quota(Quota::StoredBytes, 1).unwrap();
    cluster.ok(ACME, link(12));

    cluster.set_quota(Quota::StoredBytes, 1 << 30).unwrap();
    for number in 0..30 {
        cluster.ok(ACME, large_key(number));
    }
    cluster.set_quota(Quota::StoredBytes, 1).unwrap();
    let refusal = cluster.refusal(ACME, link(13));
    assert!(refusal.contains("stored_bytes") && refusal.contains("reservations"), "{refusal}");
}

#[test]
fn an_existing_node_can_grow_a_little_above_the_quota() {
    let mut cluster = with_quota(1);
    cluster.ok(ACME, op::report_hostinfo(FIRST_ID, &hostinfo(8000)));
    cluster.refusal(ACME, op::report_hostinfo(FIRST_ID, &hostinfo(60_000)));
}

#[test]
fn one_member_cannot_use_up_the_quota() {
    let mut cluster = with_quota(100_000);
    let refusal = (51..70).find_map(|device| cluster.log_in(device).err()).unwrap();
    assert!(refusal.contains("the nodes of user:3000000001 would use 52224 bytes"), "{refusal}");
    cluster.refusal(ACME, op::report_hostinfo(FIRST_ID, &hostinfo(8000)));

    let user_id = cluster.ok(ACME, op::create_user("bob"));
    let auth_id = format!("hskey-authreq-{:024x}", 1);
    cluster.ok(ACME, login(&auth_id, 80, 180));
    cluster.ok(ACME, v1::ApproveLogin { auth_id, user_id, ..Default::default() });
}

#[test]
fn large_logins_of_strangers_evict_each_other() {
    let mut cluster = with_quota(1 << 20);
    let start = |device: u8| login(&format!("hskey-authreq-{device:024x}"), device, device + 100);
    cluster.ok(ACME, start(60));
    let large = |device| v1::StartLogin { hostinfo_json: hostinfo(60_000).into(), ..start(device) };
    cluster.ok(ACME, batch((61..80).map(large)));
    assert!((100_000..150_000).contains(&acme(&cluster).stored_bytes()));
    assert!(acme(&cluster).pending_login(&start(60).auth_id).is_some());
}

#[test]
fn events_sign_ins_and_old_policies_stay_within_their_shares() {
    let mut cluster = with_quota(1 << 20);
    let id = cluster.ok(ACME, v1::CreateWebhook::default());
    for number in 0..20 {
        cluster.ok(ACME, batch((0..50).map(|_| v1::TestWebhook { id })));
        let text = hostinfo(30_000 + number);
        cluster.ok(ACME, op::set_policy(&text));
        let details = text.into();
        cluster.ok(ACME, v1::StartSignIn { id: number.to_string(), details, ..Default::default() });
    }
    assert!(acme(&cluster).webhooks().dropped_events() > 800);
    assert!(acme(&cluster).stored_bytes() < 250_000);
}

#[test]
fn the_default_follows_the_quota_of_nodes() {
    let mut cluster = Cluster::new();
    for (nodes, mebibytes) in [(5, 256), (100_000, 2560)] {
        cluster.set_quota(Quota::Nodes, nodes).unwrap();
        assert_eq!(acme(&cluster).quota(Quota::StoredBytes), Some(mebibytes << 20));
    }
}

#[test]
fn the_conversion_of_a_data_directory_ignores_the_quota() {
    let mut cluster = with_quota(1);
    assert!(cluster.apply(ACME, large_key(1)).is_err());
    cluster.level = hydrascale_machine::CONVERTIBLE_LEVEL_MIN;
    cluster.ok(ACME, large_key(1));
}

#[test]
fn a_deleted_node_counts_as_stored_bytes_and_its_restore_needs_the_quota_of_nodes() {
    let mut cluster = with_quota(1 << 30);
    let key = cluster.ok(ACME, op::api_key(1, None, &[]));
    cluster.set_quota(Quota::Nodes, 1).unwrap();
    cluster.ok(ACME, op::report_hostinfo(FIRST_ID, &hostinfo(30_000)));
    cluster.ok(ACME, op::with_key(key, op::delete_node(FIRST_ID)));
    assert!(acme(&cluster).stored_bytes() > 30_000);

    let changes = acme(&cluster).deleted_nodes().map(|deleted| deleted.change).collect();
    let undo = op::with_key(key, v1::Undo { changes, policy_references: None });
    cluster.log_in(51).unwrap();
    assert!(cluster.refusal(ACME, undo.clone()).contains("quota"));
    cluster.set_quota(Quota::Nodes, 2).unwrap();
    cluster.ok(ACME, undo);
    assert_eq!(acme(&cluster).node_count(), 2);
}

#[test]
fn a_full_undo_journal_does_not_block_a_deletion() {
    let mut cluster = with_quota(1 << 30);
    let key = cluster.ok(ACME, op::api_key(1, None, &[]));
    cluster.set_quota(Quota::StoredBytes, 1).unwrap();
    cluster.ok(ACME, op::with_key(key, op::delete_node(FIRST_ID)));
    assert_eq!(acme(&cluster).journal().count(), 0);
}

#[test]
fn large_policies_do_not_displace_the_small_one_that_an_undo_needs() {
    let mut cluster = with_quota(1_000_000);
    let key = cluster.ok(ACME, op::api_key(1, None, &[]));
    cluster.ok(ACME, op::set_policy("// good"));
    for number in 0..5 {
        let text = format!("// {number} {}", "x".repeat(95_000));
        cluster.ok(ACME, op::with_key(key, op::set_policy(&text)));
    }
    let changes = Vec::from_iter(acme(&cluster).journal().map(|change| change.id));
    assert_eq!(acme(&cluster).undo_policy(&changes), Some("// good"));
}

fn with_quota(bytes: u64) -> Cluster {
    let mut cluster = with_node();
    cluster.set_quota(Quota::StoredBytes, bytes).unwrap();
    cluster
}

fn acme(cluster: &Cluster) -> &State {
    cluster.tailnets.get(ACME).unwrap()
}

fn large_key(number: u64) -> v1::CreateApiKey {
    let scopes = (0..128).map(|tag| format!("tag:{tag:0246}")).collect();
    v1::CreateApiKey { scopes, ..op::api_key(number, None, &[]) }
}

fn hostinfo(padding: usize) -> String {
    format!(r#"{{"Padding":"{}"}}"#, "x".repeat(padding))
}

fn batch(ops: impl Iterator<Item = impl Into<v1::command::Op>>) -> v1::Batch {
    v1::Batch { commands: ops.map(|inner| Command { op: Some(inner.into()) }).collect() }
}
