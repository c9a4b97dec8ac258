//! Members and uses of groups, and the rules that concern a name.

use hydrascale_proto::state::v1::SyncUser;
use hydrascale_state::testing::op;
use serde_json::{Value, json};

use super::permissions::call;
use super::scopes::local_key;
use crate::testing::TestTailnet;

const POLICY: &str = r#"{
    "groups": {
        "group:dev": ["Dave@Example.com", "gone@"],
        "group:prod": [],
        "group:target": ["ann@"],
        "group:owners": [], "group:leads": ["bob@"], "group:dns": [], "group:idle": []},
    "tagOwners": {"tag:db": ["group:owners"], "tag:new": []},
    "acls": [{"action": "accept", "src": ["group:dev"], "dst": ["group:target:22"]}],
    "grants": [
        {"src": ["group:prod"], "dst": ["tag:db"], "ip": ["5432"]},
        {"src": ["ann@", "group:none@idp"], "dst": ["tag:new"], "ip": ["80"]}]}"#;

async fn start() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "db", &["tag:db"]).await;
    let dave = SyncUser {
        provider_id: "https://id/dave".to_owned(),
        name: "dave".to_owned(),
        email: "dave@example.com".to_owned(),
        groups: vec!["ops@idp".to_owned()],
        ..SyncUser::default()
    };
    tailnet.propose(dave).await;
    tailnet.ok("PUT", "/policy", json!({ "policy": POLICY })).await;
    let declaration =
        json!({"requesters": ["ann", "bob"], "approvers": ["group:leads"], "maxDurationMs": 60000});
    tailnet.ok("PUT", "/access/group/group:prod", declaration).await;
    tailnet.propose(op::grant_access(2, "group:prod", 60_000)).await;
    tailnet.ok("PUT", "/dns/profile/group:dns", json!({"searchPaths": ["a.example"]})).await;
    tailnet
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

/// Returns each group with the IDs of its members, and the places that use it.
fn lines(list: &Value) -> Vec<String> {
    let line = |group: &Value| {
        let members = items(&group["members"]).map(|member| member["id"].as_str().unwrap_or("?"));
        let places = items(&group["uses"]).map(|place| place["place"].as_str().unwrap());
        let name = group["name"].as_str().unwrap();
        format!(
            "{name} [{}] {}",
            Vec::from_iter(members).join(" "),
            Vec::from_iter(places).join(", ")
        )
    };
    items(&list["groups"]).map(line).collect()
}

#[tokio::test]
async fn a_group_has_the_members_that_rules_match_and_every_use() {
    let list = start().await.call("GET", "/group", None).await.1;
    assert_eq!(
        lines(&list),
        [
            "group:dev [3 ?] acls",
            "group:dns [] DNS profiles",
            "group:idle [] ",
            "group:leads [2] access requests",
            "group:none@idp [] grants",
            "group:ops@idp [3] ",
            "group:owners [] tagOwners",
            "group:prod [2] grants, access requests",
            "group:target [1] acls",
        ]
    );
    let dev = &list["groups"][0];
    assert_eq!([&dev["line"], &dev["uses"][0]["line"]], [3, 8]);
}

#[tokio::test]
async fn the_groups_of_a_user_have_no_other_members() {
    let tailnet = start().await;
    let of_user =
        async |id| lines(&tailnet.call("GET", &format!("/group?user={id}"), None).await.1);
    assert_eq!(of_user(3).await, ["group:dev [3] acls", "group:ops@idp [3] "]);
    assert_eq!(of_user(4).await, [""; 0]);
}

#[tokio::test]
async fn a_key_that_may_not_read_the_policy_gets_only_the_groups_of_providers() {
    let tailnet = start().await;
    let key = local_key(&tailnet, json!(["users:read"])).await;
    let list = call(&tailnet, &key, "GET /group", json!({})).await.1;
    assert_eq!(lines(&list), ["group:ops@idp [3] "]);
    assert_eq!(list["hasPolicy"], false);
}

#[tokio::test]
async fn a_filter_finds_the_rules_of_a_name_even_without_nodes_on_the_other_side() {
    let tailnet = start().await;
    let of_ann =
        ["group:dev group:target idle", "group:prod tag:db idle request", "ann@ tag:new idle"];
    for (filter, expected) in [
        ("of=laptop", &of_ann[..]),
        ("of=ANN", &of_ann),
        ("of=dave@example.com", &["group:dev group:target idle"]),
        ("of=bob", &["group:prod tag:db idle"]),
        ("of=tag:db", &["group:prod tag:db idle"]),
        ("of=tag:new", &["ann@ tag:new idle", "group:none@idp tag:new idle"]),
        ("of=targ", &["group:dev group:target idle"]),
        ("of=laptop&port=80", &["ann@ tag:new idle"]),
    ] {
        let list = tailnet.call("GET", &format!("/policy/access?idle=true&{filter}"), None).await.1;
        let line = |entry: &Value| {
            let [src, dst] = ["src", "dst"].map(|end| entry[end]["selector"].as_str().unwrap());
            let mark = |field: &str, text| if entry[field] == true { text } else { "" };
            format!("{src} {dst}{}{}", mark("isIdle", " idle"), mark("needsRequest", " request"))
        };
        assert_eq!(Vec::from_iter(items(&list["entries"]).map(line)), expected, "{filter}");
    }
    let list = tailnet.call("GET", "/policy/access", None).await.1;
    assert_eq!(list["entries"], json!([]));
}

#[tokio::test]
async fn the_names_of_a_policy_do_not_depend_on_its_spelling() {
    let tailnet = TestTailnet::new().await;
    let names = async || tailnet.ok("GET", "/policy/names", json!({})).await;
    assert_eq!(names().await["tags"], json!([]));
    let service = json!({"name": "svc:web", "ports": ["tcp:443"]});
    let key = local_key(&tailnet, json!([])).await;
    let (status, _) = call(&tailnet, &key, "PUT /api/v2/tailnet/-/services/svc:web", service).await;
    assert_eq!(status, 200);
    let policy = r#"{"TagOwners": {"tag:edge": []}, "Groups": {"group:eng": []},
        "nodeAttrs": [{"target": [" group:eng "], "attr": ["funnel"]},
                      {"target": ["tag:edge"], "attr": ["funnel-ingress"]}],
        "acls": [{"action": "accept", "src": ["group:eng"], "dst": ["svc:web:443"]}]}"#;
    tailnet.ok("PUT", "/policy", json!({ "policy": policy })).await;
    let expected = json!({"tags": ["tag:edge"], "definesAllTags": false, "groups": ["group:eng"],
        "funnel": ["group:eng"], "funnelIngresses": ["tag:edge"], "services": {"svc:web": [4]}});
    assert_eq!(names().await, expected);
}

#[tokio::test]
async fn the_report_tells_apart_two_users_with_one_address() {
    let tailnet = start().await;
    let twin = json!({"name": "david", "email": "dave@example.com"});
    tailnet.ok("PUT", "/policy", json!({"policy": "{\"groups\": {\"group:prod\": []}}"})).await;
    tailnet.ok("POST", "/user", twin).await;
    let report = tailnet.ok("GET", "/access/report?destination=db", json!({})).await;
    let names = report["rows"].as_array().unwrap().iter().map(|row| row["name"].as_str().unwrap());
    assert_eq!(
        Vec::from_iter(names.filter(|name| name.contains('@'))),
        ["dave@example.com (ID 3)", "dave@example.com (ID 4)"]
    );
}
