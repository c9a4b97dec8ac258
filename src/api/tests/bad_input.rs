//! Answers to invalid requests.

use serde_json::json;

use crate::testing::TestTailnet;

#[tokio::test]
async fn an_invalid_value_gets_400_with_its_field_and_changes_nothing() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "web", &[]).await;
    let before = tailnet.cluster.state();
    #[rustfmt::skip]
    let cases = [
        ("/user", json!({"name": "a b"}), "body.name"),
        ("/user", json!({"name": "bob", "email": "\""}), "body.email"),
        ("/user", json!(["bob", null, null, null]), "body"),
        ("/user/1/rename/a%20b", json!({}), "path.newName"),
        ("/user/1/rename/%ff", json!({}), "path"),
        ("/preauthkey", json!({"aclTags": ["tag:a", 1]}), "body.aclTags[1]"),
        ("/preauthkey", json!({"aclTags": ["a"]}), "body.aclTags"),
        ("/apikey", json!({"expiration": "soon"}), "body.expiration"),
        ("/node/1/rename/-", json!({}), "path.newName"),
        ("/node/1/approve_routes", json!({"routes": ["10.0.0.0/8", "x"]}), "body.routes"),
        ("/node/1/debug/log", json!({"component": "a"}), "body.seconds"),
    ];
    for (path, body, field) in cases {
        let (status, answer) = tailnet.call("POST", path, Some(body)).await;
        assert_eq!(status, 400, "{path}: {answer}");
        assert_eq!(answer["errors"][0]["location"], field, "{path}");
    }
    let after = tailnet.cluster.state();
    assert!(after.nodes().eq(before.nodes()) && after.users().eq(before.users()));
}

#[tokio::test]
async fn a_time_outside_the_years_of_rfc_3339_leaves_the_lists_readable() {
    for (given, shown) in [
        ("0000-01-01T00:00:00+01:00", "0001-01-01T00:00:00Z"),
        ("9999-12-31T23:59:59-01:00", "9999-12-31T23:59:59.999Z"),
    ] {
        let tailnet = TestTailnet::new().await;
        tailnet.ok("POST", "/apikey", json!({"expiration": given})).await;
        let (_, list) = tailnet.call("GET", "/apikey", None).await;
        assert_eq!(list["apiKeys"][0]["expiration"], shown);
    }
}

#[tokio::test]
async fn flags_have_the_spellings_of_go_and_empty_parameters_are_absent() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "web", &[]).await;
    for (query, count) in [
        ("waiting=True", 0),
        ("waiting=1", 0),
        ("waiting=f", 1),
        ("waiting=&user=&consistency=", 1),
    ] {
        let (status, list) = tailnet.call("GET", &format!("/node?{query}"), None).await;
        assert_eq!(status, 200, "{query}: {list}");
        assert_eq!(list["nodes"].as_array().unwrap().len(), count, "{query}");
    }
    assert_eq!(tailnet.call("GET", "/node?waiting=no", None).await.0, 400);
    let backfill = "/node/backfillips?confirmed=True";
    tailnet.ok("POST", backfill, json!({})).await;
}

#[tokio::test]
async fn an_unusable_name_is_refused_with_a_remedy() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "web", &[]).await;
    for (path, body, remedy) in [
        ("/user", json!({"name": "cy@"}), "leave out the '@'"),
        ("/user/1/rename/cy@", json!({}), "leave out the '@'"),
        ("/user/1/rename/", json!({}), "is empty: give a value"),
        ("/node/1/rename/", json!({}), "is empty: give a value"),
    ] {
        let (status, answer) = tailnet.call("POST", path, Some(body)).await;
        assert!(status >= 400 && answer.to_string().contains(remedy), "{path}: {answer}");
    }
}

#[tokio::test]
async fn a_host_as_ssh_source_is_refused_with_a_remedy() {
    let tailnet = TestTailnet::new().await;
    for source in ["jump", "100.64.0.1"] {
        let rule =
            json!({"action": "accept", "src": [source], "dst": ["tag:a"], "users": ["root"]});
        let policy =
            json!({"hosts": {"jump": "100.64.0.1"}, "tagOwners": {"tag:a": []}, "ssh": [rule]});
        let (_, answer) =
            tailnet.call("PUT", "/policy", Some(json!({"policy": policy.to_string()}))).await;
        assert!(answer.to_string().contains("give a single host a tag"), "{answer}");
    }
}

#[tokio::test]
async fn a_value_of_the_wrong_kind_is_described_without_the_words_of_the_parser() {
    let tailnet = TestTailnet::new().await;
    for (path, body, expected) in [
        ("/apikey", json!({"lifetimeMs": -1}), "must be a whole number, 0 or more"),
        ("/apikey", json!({"lifetimeMs": 1.5}), "must be a whole number, 0 or more"),
        ("/apikey", json!({"scopes": "all"}), "must be a list"),
        ("/user", json!({"name": 5}), "must be a string"),
    ] {
        let (status, error) = tailnet.call("POST", path, Some(body)).await;
        let text = error.to_string();
        assert!(status == 400 && text.contains(expected), "{text}");
        assert!(!text.contains("u64") && !text.contains("column"), "{text}");
    }
}
