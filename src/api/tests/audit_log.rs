//! Tests of the audit log on an in-memory cluster.

use std::time::Duration;

use hydrascale_api_types::audit::{AuditRecord, SUDO_USER, Verifier, VerifyError};
use hydrascale_config::SyslogAddress;
use hydrascale_delivery::SyslogExport;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::{AuditEntry, RecordAudit, TrimAudit};
use hydrascale_state::testing::op;
use serde_json::{Value, json};
use tokio::net::UnixDatagram;

use crate::testing::TestTailnet;

#[tokio::test]
async fn a_record_has_the_values_before_and_after() {
    let mut tailnet = with_users(0).await;
    tailnet.node("alice", "laptop", &[]).await;
    for (path, object, field, before, after) in [
        ("/node/1/rename/desk", "node 1", "name", "laptop", "desk"),
        ("/user/1/role/it-admin", "user 1", "role", "member", "it-admin"),
        ("/user/1/suspend", "user 1", "suspended by", "", "admin"),
    ] {
        tailnet.ok("POST", path, json!({})).await;
        let page = tailnet.ok("GET", "/audit", json!({})).await;
        let change = json!({"object": object, "field": field, "before": before, "after": after});
        assert_eq!(page["records"][0]["changes"][0], change);
    }
}

#[tokio::test]
async fn a_policy_is_found_by_the_users_and_groups_whose_membership_it_changed() {
    let tailnet = with_users(3).await;
    for members in [["user0@", "user1@"], ["user0@", "user2@"]] {
        let policy = json!({"groups": {"group:ops": members, "group:dev": ["user0@"]}, "acls": []});
        tailnet.ok("PUT", "/policy", json!({"policy": policy.to_string()})).await;
    }
    for (filter, count) in [
        ("object=user0", 1),
        ("object=user1", 2),
        ("target=user1", 2),
        ("object=user%203", 1),
        ("object=group:dev", 1),
        ("object=group:ops", 2),
        ("object=group:op", 0),
    ] {
        let page = tailnet.ok("GET", &format!("/audit?action=policy&{filter}"), json!({})).await;
        assert_eq!(page["records"].as_array().unwrap().len(), count, "{filter}");
    }
    assert_eq!(verify(&export(&tailnet).await), Ok(5));
}

#[tokio::test]
async fn an_edited_or_removed_record_is_detected() {
    let records = export(&with_users(4).await).await;
    assert_eq!(verify(&records), Ok(4));
    let mut removed = records.clone();
    removed.remove(1);
    assert_eq!(verify(&removed), Err(VerifyError::Removed(1, 3)));
    assert_eq!(verify(&[&records[..], &records[3..]].concat()), Err(VerifyError::Order(4)));
    let edits: [fn(&mut AuditRecord); 4] = [
        |record| record.actor = "another".to_owned(),
        |record| record.changes.clear(),
        |record| record.reason = "added".to_owned(),
        |record| record.chain = "logins".to_owned(),
    ];
    for edit in edits {
        let mut edited = records.clone();
        edit(&mut edited[2]);
        assert_eq!(verify(&edited), Err(VerifyError::Edited("3".to_owned())));
    }
}

#[tokio::test]
async fn records_of_logouts_and_withdrawn_routes_are_not_reported_as_edited() {
    let tailnet = with_users(0).await;
    let entry = |action: &str| AuditEntry { action: action.to_owned(), ..AuditEntry::default() };
    let entries = vec![entry("node.logout"), entry("node.withdraw_routes")];
    tailnet.propose(RecordAudit { entries }).await;
    assert_eq!(verify(&export(&tailnet).await), Ok(2));
}

#[tokio::test(start_paused = true)]
async fn the_removal_of_a_whole_chain_is_detected_and_retention_is_not_reported() {
    let tailnet = with_users(2).await;
    tailnet.call("DELETE", "/user/9", None).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    for name in ["ann", "bob"] {
        tailnet.user(name).await;
    }
    let mut records = export(&tailnet).await;
    assert_eq!(records.remove(2).chain, "refusals:operator");
    assert_eq!(verify(&records), Err(VerifyError::Removed(2, 4)));

    tailnet.user("carol").await;
    tailnet.cluster.ok(TrimAudit { before_id: 6, bytes_max: u64::MAX, ..Default::default() }).await;
    let records = export(&tailnet).await;
    let ids: Vec<&str> = records.iter().map(|record| &*record.id).collect();
    assert_eq!((ids, verify(&records)), (vec!["3", "6", "7"], Ok(3)));
    let truncated = |name: &str| Err(VerifyError::Truncated(name.to_owned()));
    assert_eq!(verify(&records[1..]), truncated("refusals:operator"));
    assert_eq!(verify(&records[..2]), truncated("changes"));
    assert_eq!(verify(&[records[0].clone(), records[2].clone()]), truncated("changes"));
}

#[tokio::test]
async fn syslog_gets_each_record_continues_after_a_restart_and_is_told_about_a_gap() {
    let tailnet = with_users(1).await;
    let dir = tempfile::tempdir().unwrap();
    let (path, position_file) = (dir.path().join("log"), dir.path().join("position"));
    let server = UnixDatagram::bind(&path).unwrap();
    let exporter = SyslogExport {
        cluster: tailnet.cluster.clone(),
        host_name: "a".to_owned(),
        position_file: position_file.clone(),
    };
    let first_message = async || {
        let mut buffer = vec![0; 4096];
        let len = tokio::select! {
            () = exporter.clone().run(Some(SyslogAddress::Unix(path.clone()))) => unreachable!(),
            len = server.recv(&mut buffer) => len.unwrap(),
        };
        String::from_utf8_lossy(&buffer[..len]).into_owned()
    };
    let message = first_message().await;
    let (head, json) = message.split_once(" - audit - ").unwrap();
    assert_eq!(head, "<109>1 2025-06-15T15:06:40.123Z a hydrascale");
    let first: AuditRecord = serde_json::from_str(json).unwrap();

    tailnet.user("ann").await;
    std::fs::write(&position_file, format!("1 {}", first.hash)).unwrap();
    assert!(first_message().await.contains(r#"{"id":"2","#));

    tailnet.user("bob").await;
    tailnet.propose(TrimAudit { before_id: 3, bytes_max: u64::MAX, ..Default::default() }).await;
    let server = UnixDatagram::bind(dir.path().join("other")).unwrap();
    let position_file = dir.path().join("other position");
    std::fs::write(&position_file, format!("1 {}", first.hash)).unwrap();
    let exporter = SyslogExport { position_file, ..exporter.clone() };
    let mut buffer = vec![0; 4096];
    let len = tokio::select! {
        () = exporter.run(Some(SyslogAddress::Unix(dir.path().join("other")))) => unreachable!(),
        len = server.recv(&mut buffer) => len.unwrap(),
    };
    let message = String::from_utf8_lossy(&buffer[..len]);
    let gap: Value = serde_json::from_str(message.split_once(" - gap - ").unwrap().1).unwrap();
    assert_eq!(json!([gap["after"], gap["before"], gap["missing"]]), json!(["1", "3", 1]));
}

#[tokio::test]
async fn the_records_of_a_member_have_their_own_chain_and_can_be_verified() {
    let mut tailnet = with_users(0).await;
    tailnet.node("ann", "laptop", &[]).await;
    let rename = op::with_caller(Credential::UserId(1), op::rename_node(1, "desk"));
    tailnet.propose(rename).await;
    let mut records = export(&tailnet).await;
    assert_eq!(verify(&records), Ok(4));
    assert_eq!((&*records[0].chain, &*records[3].chain), ("changes", "changes:member"));
    records[3].chain = "changes:admin".to_owned();
    assert_eq!(verify(&records), Err(VerifyError::Edited("4".to_owned())));
}

async fn with_users(count: usize) -> TestTailnet {
    let tailnet = TestTailnet::new().await;
    for number in 0..count {
        tailnet.user(&format!("user{number}")).await;
    }
    tailnet
}

async fn export(tailnet: &TestTailnet) -> Vec<AuditRecord> {
    let mut page: Value = tailnet.ok("GET", "/audit?after=0", json!({})).await;
    serde_json::from_value(page["records"].take()).unwrap()
}

/// Returns the number of verified records.
fn verify(records: &[AuditRecord]) -> Result<u64, VerifyError> {
    let mut verifier = Verifier::default();
    records.iter().try_for_each(|record| verifier.push(record))?;
    Ok(verifier.finish()?.iter().map(|chain| chain.records).sum())
}

#[tokio::test]
async fn routine_successes_can_be_left_out() {
    let tailnet = with_users(1).await;
    let entry = |refusal: Option<&str>| AuditEntry {
        actor: "backup schedule".to_owned(),
        refusal: refusal.map(str::to_owned),
        ..AuditEntry::default()
    };
    tailnet.propose(RecordAudit { entries: vec![entry(None), entry(Some("disk full"))] }).await;
    for (query, count) in [("", 3), ("?routine=false", 2)] {
        let page = tailnet.ok("GET", &format!("/audit{query}"), json!({})).await;
        assert_eq!(page["records"].as_array().unwrap().len(), count);
    }
}

#[tokio::test]
async fn the_local_socket_names_the_person_behind_sudo() {
    let tailnet = with_users(0).await;
    for (name, sudo_user, actor) in
        [("one", "ann", "local socket, sudo by ann"), ("two", "x (bob)", "local socket")]
    {
        let body = Some(json!({ "name": name }));
        tailnet
            .send(crate::Access::LocalTrust, "POST", "/user", &[(SUDO_USER, sudo_user)], body)
            .await;
        assert_eq!(export(&tailnet).await.pop().unwrap().actor, actor);
    }
}
