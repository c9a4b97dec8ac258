//! What dry runs report about dangerous changes, and writes that depend on a dry run.

use hydrascale_api_types::dry_run::DryRun;
use hydrascale_cluster::spawn_route_approval;
use hydrascale_cluster::testing::op;
use hydrascale_types::NodeId;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::permissions::call;
use super::scopes::local_key;
use crate::Access;
use crate::testing::{TestTailnet, session};

#[tokio::test]
async fn an_auto_approver_shows_the_laptop_that_would_take_over_the_subnet() {
    let tailnet = office().await;
    // This also holds before the upgrade is finished.
    let preview = preview_policy(&tailnet, &with_auto_approver()).await;
    assert!(has_host_change(&preview, "takeover") && preview.effects.is_risky(), "{preview:?}");
    assert!(!is_laptop_a_router(&tailnet));
}

#[tokio::test]
async fn only_a_rollback_withdraws_an_automatic_approval() {
    let tailnet = office().await;
    let mut tasks = JoinSet::new();
    let mut changes = tailnet.cluster.subscribe();
    spawn_route_approval(tailnet.cluster.clone(), &mut tasks);
    tailnet.propose(op::set_policy(&with_auto_approver().to_string())).await;
    while !is_laptop_a_router(&tailnet) {
        changes.recv().await.unwrap();
    }

    let notes = preview_policy(&tailnet, &policy()).await.notes.concat();
    assert!(notes.contains("stay approved: 192.168.1.0/24 of laptop"), "{notes}");
    let preview = dry_run(&tailnet, "POST /policy/rollback", json!({"version": "1"})).await;
    assert!(preview.changes.iter().any(|change| change.before == "192.168.1.0/24"), "{preview:?}");
    tailnet.ok("POST", "/policy/rollback", json!({"version": "1"})).await;
    while is_laptop_a_router(&tailnet) {
        changes.recv().await.unwrap();
    }
}

#[tokio::test]
async fn wider_requests_and_new_tag_owners_show_who_could_gain_access() {
    let tailnet = office().await;
    let group = json!({"requesters": ["ann"], "approvers": ["bob"], "maxDurationMs": 60000});
    tailnet.ok("PUT", "/access/group/group:oncall", group).await;
    for (place, value, means) in
        [("/grants/1/dst", "*", "request"), ("/tagOwners/tag:db", "autogroup:member", "tag")]
    {
        let mut draft = policy();
        *draft.pointer_mut(place).unwrap() = json!([value]);
        let effects = preview_policy(&tailnet, &draft).await.effects;
        assert!(effects.potential.items.iter().any(|item| item.means == means), "{effects:?}");
    }
}

#[tokio::test]
async fn an_empty_policy_is_risky() {
    let effects = preview_policy(&office().await, &json!({})).await.effects;
    assert!(effects.is_risky() && effects.gained.total > 0, "{effects:?}");
}

#[tokio::test]
async fn deleting_the_only_router_and_tagging_a_laptop_are_risky() {
    let tailnet = office().await;
    let deletion = dry_run(&tailnet, "DELETE /node/2", json!({})).await;
    assert!(has_host_change(&deletion, "last_host") && deletion.effects.is_risky(), "{deletion:?}");
    let effects = dry_run(&tailnet, "POST /node/1/tags", json!({"tags": ["tag:db"]})).await.effects;
    assert!(effects.is_risky() && effects.nodes.items[0].change == "owner_lost", "{effects:?}");
}

#[tokio::test]
async fn work_that_was_due_anyway_is_not_an_effect() {
    let tailnet = office().await;
    tailnet.propose(op::set_policy(&with_auto_approver().to_string())).await;
    let preview = dry_run(&tailnet, "POST /user", json!({"name": "zoe"})).await;
    assert_eq!(preview.effects.hosts.total, 0);
    assert!(preview.changes.iter().all(|change| change.object == "user 4"), "{preview:?}");
    assert!(preview.changes.iter().any(|change| change.after == "zoe"), "{preview:?}");
}

#[tokio::test]
async fn a_write_is_refused_if_its_effects_have_changed_even_at_a_replica_that_lags() {
    let tailnet = office().await;
    let seen = dry_run(&tailnet, "DELETE /node/1", json!({})).await.fingerprint;
    let replica = tailnet.lagging().await;
    tailnet.propose(op::set_routes(1, &["192.168.1.0/24"])).await;
    let delete = async |fingerprint: &str| {
        let headers = [("if-effects", fingerprint)];
        replica.send(Access::LocalTrust, "DELETE", "/api/v2/device/1", &headers, None).await
    };
    let (response, error) = delete(&seen).await;
    assert_eq!(response.status(), 412);
    assert!(is_laptop_a_router(&tailnet));

    tailnet.propose(op::report_home(3, 7)).await;
    let (response, _) = delete(error["dryRun"]["fingerprint"].as_str().unwrap()).await;
    assert_eq!(response.status(), 200);
}

#[tokio::test]
async fn a_dry_run_returns_the_refusal_of_its_command() {
    let tailnet = office().await;
    let refusal = tailnet.call("DELETE", "/dry-run/user/1", None).await;
    assert_ne!(refusal.0, 200);
    assert_eq!(refusal, tailnet.call("DELETE", "/user/1", None).await);
}

#[tokio::test]
async fn a_key_for_users_learns_nothing_about_nodes() {
    let tailnet = office().await;
    let key = local_key(&tailnet, json!(["users"])).await;
    let (status, body) = call(&tailnet, &key, "POST /dry-run/user/1/suspend", json!({})).await;
    assert_eq!(status, 200);
    let text = body.to_string();
    assert!(!["laptop", "node 1", "192.168"].iter().any(|hidden| text.contains(*hidden)), "{text}");
}

#[tokio::test]
async fn a_dry_run_parameter_is_refused_instead_of_ignored() {
    let tailnet = office().await;
    for query in ["dryRun=All", "dry_run=true", "dry-run", "validateOnly=1"] {
        let (status, error) = tailnet.call("DELETE", &format!("/node/1?{query}"), None).await;
        assert_eq!(status, 400, "{query}");
        assert!(error.to_string().contains("DELETE /api/v1/dry-run/node/"), "{error}");
    }
    assert_eq!(tailnet.call("DELETE", "/node/1?dryRun=false", None).await.0, 200);
}

#[tokio::test]
async fn a_dry_run_field_or_header_is_refused_instead_of_ignored() {
    let tailnet = office().await;
    for (method, path, body) in [
        ("DELETE", "/node/1", json!({"dryRun": ["All"]})),
        ("PUT", "/policy", json!({"policy": "{}", "dry_run": true})),
        ("POST", "/api/v2/device/1/tags", json!({"tags": ["tag:db"], "preview": "true"})),
    ] {
        let (status, error) = tailnet.call(method, path, Some(body)).await;
        assert!(status == 400 && error.to_string().contains("/dry-run/"), "{path}: {error}");
    }
    for name in ["Dry-Run", "X-Dry-Run"] {
        let headers = [(name, "true")];
        let (response, _) =
            tailnet.send(Access::LocalTrust, "DELETE", "/node/1", &headers, None).await;
        assert_eq!(response.status(), 400, "{name}");
    }
    tailnet.ok("DELETE", "/node/1", json!({"dryRun": false, "preview": null})).await;
}

#[tokio::test]
async fn only_a_reader_of_the_audit_log_sees_what_an_offboarding_would_revoke() {
    let tailnet = office().await;
    tailnet.propose(op::create_user("dave")).await;
    for (scopes, is_shown) in
        [(json!(["users", "devices:core", "auth_keys"]), false), (json!(["all"]), true)]
    {
        let key = local_key(&tailnet, scopes).await;
        let request = json!({"revoke": ["all"]});
        let (status, body) = call(&tailnet, &key, "POST /dry-run/user/4/offboard", request).await;
        assert_eq!(status, 200, "{body}");
        assert_eq!(body["response"].is_object(), is_shown, "{body}");
    }
}

#[tokio::test]
async fn the_fingerprint_covers_the_setting_that_would_be_overwritten() {
    let tailnet = office().await;
    let mut fingerprints = Vec::new();
    for current in ["192.0.2.1", "192.0.2.2"] {
        tailnet.ok("POST", "/api/v2/tailnet/-/dns/nameservers", json!({"dns": [current]})).await;
        let path = "/api/v2/dry-run/tailnet/-/dns/nameservers";
        let preview = tailnet.ok("POST", path, json!({"dns": ["192.0.2.53"]})).await;
        fingerprints.push(preview["fingerprint"].clone());
    }
    assert_ne!(fingerprints[0], fingerprints[1]);
}

#[tokio::test]
async fn only_the_weakening_of_a_setting_is_risky() {
    let tailnet = office().await;
    let group = |ms: u64| json!({"requesters": ["ann"], "approvers": ["bob"], "maxDurationMs": ms});
    let approval = |is_on: bool| json!({"devicesApprovalOn": is_on});
    let expiry = |days: u64| json!({"devicesKeyDurationDays": days});
    for (method, path, [safe, weak], risk) in [
        ("PUT", "/dry-run/access/group/group:oncall", [60_000, 7_200_000].map(group), "up to 2h"),
        (
            "PATCH",
            "/api/v2/dry-run/tailnet/-/settings",
            [true, false].map(approval),
            "without approval",
        ),
        (
            "PATCH",
            "/api/v2/dry-run/tailnet/-/settings",
            [1, 90].map(expiry),
            "node.expiry becomes less",
        ),
    ] {
        let real = path.replace("/dry-run", "");
        tailnet.ok(method, &real, safe.clone()).await;
        let preview = tailnet.ok(method, path, weak.clone()).await;
        assert!(preview["effects"]["risks"].to_string().contains(risk), "{preview}");
        tailnet.ok(method, &real, weak).await;
        assert_eq!(tailnet.ok(method, path, safe).await["effects"]["risks"], json!([]), "{risk}");
    }
}

#[tokio::test]
async fn a_narrow_key_is_warned_about_its_own_change() {
    let tailnet = office().await;
    let configuration = json!({
        "nameservers": [{"address": "192.0.2.1"}], "preferences": {"overrideLocalDNS": true},
    });
    tailnet.ok("POST", "/api/v2/tailnet/-/dns/configuration", configuration).await;
    let servers = json!({"dns": ["192.0.2.53"]});
    for (scopes, request, body, code) in [
        (json!(["dns"]), "POST /api/v2/dry-run/tailnet/-/dns/nameservers", servers, "dns"),
        (json!(["devices:core", "tag:router"]), "DELETE /dry-run/node/2", json!({}), "router"),
    ] {
        let key = local_key(&tailnet, scopes).await;
        let (_, preview) = call(&tailnet, &key, request, body).await;
        assert_eq!(preview["effects"]["risks"][0]["code"], code, "{preview}");
    }
}

#[tokio::test]
async fn the_summary_has_names_and_no_fields_of_a_deleted_node() {
    let tailnet = office().await;
    let tagged = dry_run(&tailnet, "POST /node/1/tags", json!({"tags": ["tag:db"]})).await;
    assert_eq!(tagged.summary, ["node laptop, tags: tag:db", "node laptop, user: ann -> none"]);
    assert!(dry_run(&tailnet, "DELETE /node/1", json!({})).await.summary.is_empty());
}

#[tokio::test]
async fn a_stolen_parameter_is_refused_instead_of_ignored() {
    let (status, error) = office().await.call("DELETE", "/node/1?stolen=true", None).await;
    assert!(status == 400 && error.to_string().contains("/node/ID/stolen"), "{error}");
}

#[tokio::test]
async fn a_member_sees_the_request_that_a_dry_run_would_create() {
    let tailnet = office().await;
    let group = json!({"requesters": ["ann"], "approvers": ["bob"], "maxDurationMs": 60000});
    tailnet.ok("PUT", "/access/group/group:oncall", group).await;
    let ann = session(&tailnet, 1).await;
    let request = json!({"group": "group:oncall", "reason": "incident", "durationMs": 60000});
    let (_, preview) = call(&tailnet, &ann, "POST /dry-run/access/request", request).await;
    assert!(
        preview["summary"].to_string().contains("user ann, request 1 for group:oncall"),
        "{preview}"
    );
}

/// Returns a tailnet with a laptop that advertises a part of the router's subnet, and a database.
async fn office() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "router", &["tag:router"]).await;
    tailnet.node("carol", "db", &["tag:db"]).await;
    for (id, name, route) in [(1, "laptop", "192.168.1.0/24"), (2, "router", "192.168.0.0/16")] {
        let hostinfo = json!({"Hostname": name, "RoutableIPs": [route]});
        tailnet.propose(op::report_hostinfo(id, &hostinfo.to_string())).await;
    }
    tailnet.propose(op::set_routes(2, &["192.168.0.0/16"])).await;
    tailnet.ok("PUT", "/policy", json!({"policy": policy().to_string()})).await;
    tailnet
}

fn policy() -> Value {
    json!({
        "groups": {"group:oncall": []},
        "tagOwners": {"tag:router": [], "tag:db": []},
        "grants": [
            {"src": ["autogroup:member", "tag:db"], "dst": ["192.168.0.0/16"], "ip": ["443"]},
            {"src": ["group:oncall"], "dst": ["tag:db"], "ip": ["5432"]},
            {"src": ["tag:db"], "dst": ["tag:router"], "ip": ["22"]},
        ],
    })
}

fn with_auto_approver() -> Value {
    let mut draft = policy();
    draft["autoApprovers"] = json!({"routes": {"192.168.0.0/16": ["autogroup:member"]}});
    draft
}

async fn preview_policy(tailnet: &TestTailnet, draft: &Value) -> DryRun {
    dry_run(tailnet, "PUT /policy", json!({"policy": draft.to_string()})).await
}

async fn dry_run(tailnet: &TestTailnet, request: &str, body: Value) -> DryRun {
    let (method, path) = request.split_once(' ').unwrap();
    serde_json::from_value(tailnet.ok(method, &format!("/dry-run{path}"), body).await).unwrap()
}

fn has_host_change(preview: &DryRun, change: &str) -> bool {
    preview.effects.hosts.items.iter().any(|host| host.change == change)
}

fn is_laptop_a_router(tailnet: &TestTailnet) -> bool {
    !tailnet.cluster.state().node(NodeId(1)).unwrap().approved_routes.is_empty()
}
