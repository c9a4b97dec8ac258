//! An OAuth client with tags changes only the nodes and keys of those tags.

use hydrascale_api_types::Route;

use super::*;
use crate::routes::SERVED;

const SCOPES: &[&str] =
    &["devices:core", "devices:routes", "devices:posture_attributes", "auth_keys", "oauth_keys"];

/// Returns a client with the nodes 1 and 2 of others, and its own node 3.
async fn world() -> OauthCaller {
    let mut oauth = OauthCaller::new(SCOPES).await;
    oauth.tailnet.node("ann", "laptop", &[]).await;
    oauth.tailnet.node("bob", "database", &["tag:own", "tag:other"]).await;
    oauth.tailnet.node("eve", "runner", &["tag:owned"]).await;
    oauth
}

#[tokio::test]
async fn no_route_changes_a_foreign_node() {
    let oauth = world().await;
    let body = json!({
        "authorized": true, "name": "taken", "tags": ["tag:own"], "keyExpiryDisabled": false,
        "ipv4": "100.64.0.99", "routes": ["10.0.0.0/8"], "value": true,
    });
    let mut routes: Vec<_> = SERVED
        .iter()
        .filter(|route| route.path.starts_with("/device/") && route.permission.has_effect())
        .collect();
    routes.sort_by_key(|route| (route.action == "node.delete", route.path.ends_with("expire")));
    for Route { method, path, .. } in routes {
        for (id, status) in [("1", 403), ("2", 403), ("3", 200)] {
            let path = path.replace("{id}", id).replace("{attribute}", "custom:a");
            oauth.expect(status, method.as_str(), &format!("/api/v2{path}"), body.clone()).await;
        }
    }
}

#[tokio::test]
async fn an_own_node_does_not_get_a_free_address_that_the_policy_or_a_dns_record_names() {
    let oauth = world().await;
    let policy = json!({
        "tagOwners": {"tag:own": [], "tag:owned": ["tag:own"]},
        "hosts": {"vault": "100.64.1.1"},
        "ipsets": {"ipset:office": ["100.64.2.0/24"]},
        "grants": [{"src": ["100.64.3.0/24", "100.64.0.0/10"], "dst": ["vault"], "ip": ["*"]}],
    });
    let policy = json!({"policy": policy.to_string()});
    oauth.tailnet.ok("PUT", "/policy", policy).await;
    let record = json!({"name": "wiki.example.com", "type": "A", "value": "100.64.4.1"});
    oauth.tailnet.ok("POST", "/dns/record", record).await;
    for (network, status) in [(1, 403), (2, 403), (3, 403), (4, 403), (5, 200)] {
        let body = json!({"ipv4": format!("100.64.{network}.1")});
        oauth.expect(status, "POST", "/api/v2/device/3/ip", body).await;
    }
}

#[tokio::test]
async fn a_client_does_not_undo_an_expiry_or_a_revoked_approval() {
    let oauth = world().await;
    let path = "/api/v2/device/3/authorized";
    let [yes, no] = [true, false].map(|authorized| json!({"authorized": authorized}));
    oauth.expect(200, "POST", path, no.clone()).await;
    oauth.expect(200, "POST", path, yes.clone()).await;
    oauth.tailnet.ok("POST", path, no.clone()).await;
    oauth.expect(200, "POST", path, no).await;
    oauth.expect(403, "POST", path, yes).await;
    oauth.expect(403, "DELETE", "/api/v2/device/3", json!({})).await;
    oauth.tailnet.ok("POST", "/node/3/expire", json!({})).await;
    let body = json!({"keyExpiryDisabled": true});
    oauth.expect(403, "POST", "/api/v2/device/3/key", body).await;
}

#[tokio::test]
async fn a_client_revokes_no_foreign_key_and_creates_no_client_without_a_limit() {
    let oauth = world().await;
    oauth.expect(403, "DELETE", &format!("{KEYS}/1"), json!({})).await;
    let own = oauth.expect(200, "POST", KEYS, auth_key(&["tag:owned"])).await;
    oauth.expect(200, "DELETE", &path_of(&own), json!({})).await;
    for scope in ["devices:routes", "oauth_keys"] {
        let body = json!({"keyType": "client", "scopes": [scope]});
        oauth.expect(403, "POST", KEYS, body.clone()).await;
        oauth.expect(403, "PUT", &oauth.path, body).await;
    }
}

#[tokio::test]
async fn a_client_without_tags_sets_the_posture_of_every_node() {
    let mut oauth = world().await;
    let body = json!({"keyType": "client", "scopes": ["devices:posture_attributes"]});
    oauth.tailnet.ok("PUT", &oauth.path, body).await;
    let path = "/api/v2/device/1/attributes/custom:a";
    oauth.expect(403, "POST", path, json!({"value": 1})).await;
    oauth.request_token("").await;
    oauth.expect(200, "POST", path, json!({"value": 1})).await;
}

#[tokio::test]
async fn only_services_with_its_tags_can_be_changed_and_not_to_the_address_of_a_record() {
    let oauth = OauthCaller::new(&["services", "devices:core"]).await;
    let path = |name| format!("/api/v2/tailnet/-/services/svc:{name}");
    let definition = hydrascale_proto::state::v1::ServiceDefinition {
        name: "svc:foreign".into(),
        ..Default::default()
    };
    let foreign = hydrascale_proto::state::v1::PutService {
        definition: Some(definition),
        ..Default::default()
    };
    let op = hydrascale_proto::state::v1::command::Op::PutService(foreign);
    oauth.tailnet.cluster.ok(op).await;
    let own = json!({"tags": ["tag:owned"]});
    let placed = json!({"tags": ["tag:owned"], "addrs": ["100.64.9.9"]});
    let record = json!({"name": "wiki.example.com", "type": "A", "value": "100.64.9.9"});
    oauth.tailnet.ok("POST", "/dns/record", record).await;
    for (status, method, name, body) in [
        (200, "PUT", "own", &own),
        (403, "PUT", "own", &placed),
        (403, "PUT", "own", &json!({})),
        (403, "PUT", "foreign", &own),
        (403, "DELETE", "foreign", &own),
        (200, "DELETE", "own", &own),
    ] {
        oauth.expect(status, method, &path(name), body.clone()).await;
    }
}

#[tokio::test]
async fn a_service_that_the_policy_names_cannot_be_taken_over() {
    let oauth = OauthCaller::new(&["services"]).await;
    let policy = json!({
        "tagOwners": {"tag:own": [], "tag:owned": ["tag:own"]},
        "autoApprovers": {"services": {"tag:owned": ["tag:owned"], "svc:shop": ["tag:owned"]}},
        "grants": [{"src": ["*"], "dst": ["svc:payroll", "svc:shop"], "ip": ["*"]}],
    });
    let policy = json!({"policy": policy.to_string()});
    oauth.tailnet.ok("PUT", "/policy", policy).await;
    for (name, status) in [("payroll", 403), ("shop", 200), ("other", 200)] {
        let path = format!("/api/v2/tailnet/-/services/svc:{name}");
        oauth.expect(status, "PUT", &path, json!({"tags": ["tag:owned"]})).await;
    }
}

#[tokio::test]
async fn the_refusal_of_a_host_is_not_undone_by_deleting_the_service() {
    let mut oauth = OauthCaller::new(&["services"]).await;
    oauth.tailnet.node("eve", "runner", &["tag:owned"]).await;
    let service = "/api/v2/tailnet/-/services/svc:web";
    let host = format!("{service}/device/1/approved");
    for (status, method, path, body) in [
        (200, "PUT", service, json!({"tags": ["tag:owned"]})),
        (200, "POST", &host, json!({"approved": false})),
        (403, "POST", &host, json!({"approved": true})),
        (403, "DELETE", &host, json!({})),
        (403, "DELETE", service, json!({})),
    ] {
        oauth.expect(status, method, path, body).await;
    }
}

#[tokio::test]
async fn a_client_with_services_creates_none_without_tags() {
    let oauth = OauthCaller::new(&["services", "oauth_keys"]).await;
    let body = json!({"keyType": "client", "scopes": ["services"]});
    oauth.expect(403, "POST", KEYS, body).await;
}

#[tokio::test]
async fn the_refusal_of_a_host_outlasts_its_deletion_and_an_approval_ends_with_the_tags() {
    let mut oauth = OauthCaller::new(&["services", "devices:core"]).await;
    oauth.tailnet.node("eve", "runner", &["tag:owned"]).await;
    let admin = &oauth.tailnet;
    let service = "/api/v2/tailnet/-/services/svc:web";
    let host = format!("{service}/device/1/approved");
    admin.ok("PUT", service, json!({"tags": ["tag:owned"]})).await;
    admin.ok("POST", &host, json!({"approved": true})).await;
    admin.ok("PUT", service, json!({"tags": ["tag:other"]})).await;
    assert_eq!(admin.ok("GET", &host, json!({})).await["approved"], false);
    admin.ok("POST", &host, json!({"approved": false})).await;
    oauth.expect(403, "DELETE", "/api/v2/device/1", json!({})).await;
}

#[tokio::test]
async fn a_client_takes_its_own_former_address_but_not_a_name_server_a_pool_or_a_tailnet_route() {
    let mut oauth = world().await;
    let policy = json!({
        "tagOwners": {"tag:own": [], "tag:owned": ["tag:own"], "tag:other": []},
        "hosts": {"runner": "100.64.0.3"},
        "nodeAttrs": [{"target": ["tag:other"], "ipPool": ["100.81.0.0/16"]}],
    });
    let admin = &mut oauth.tailnet;
    admin.ok("PUT", "/policy", json!({"policy": policy.to_string()})).await;
    let servers = json!({"dns": ["100.64.0.53"]});
    admin.ok("POST", "/api/v2/tailnet/-/dns/nameservers", servers).await;
    admin.ok("DELETE", "/node/3", json!({})).await;
    admin.node("own", "own", &["tag:own"]).await;
    admin.node("new", "runner", &["tag:owned"]).await;
    for (status, node, address) in [
        (403, 5, "100.64.0.53"),
        (403, 5, "100.81.0.1"),
        (403, 4, "100.64.0.3"),
        (200, 5, "100.64.0.3"),
    ] {
        let path = format!("/api/v2/device/{node}/ip");
        oauth.expect(status, "POST", &path, json!({"ipv4": address})).await;
    }
    let routes = json!({"routes": ["100.64.0.1/32"]});
    oauth.expect(403, "POST", "/api/v2/device/5/routes", routes).await;
}
