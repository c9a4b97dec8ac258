mod connections;
mod operators;

use std::collections::BTreeMap;

use axum::http::Method;
use hydrascale_api_types::Route;
use hydrascale_cluster::testing::op;
use hydrascale_cluster::{Alarm, Cluster};
use hydrascale_config::PolicyMode;
use hydrascale_delivery::WebhookOptions;
use hydrascale_findings::FindingCode;
use hydrascale_netmap::NetmapConfig;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::table_name;
use hydrascale_state::testing::login;
use serde_json::{Value, json};

use super::*;
use crate::routes::SERVED;
use crate::testing::TestTailnet;

const NAMES: [&str; 3] = ["default", "acme", "evil"];

/// Cluster with the tailnets of [`NAMES`]. Each has an owner and a node named `NAME-secret`.
struct World {
    first: TestTailnet,
    tailnets: BTreeMap<&'static str, Cluster>,
    remote: Router,
    local: Router,
}

impl World {
    async fn new() -> Self {
        let first = TestTailnet::new().await;
        let api = first.api_state(Access::ApiKey);
        let mut tailnets = BTreeMap::from([("default", first.cluster.clone())]);
        let mut routers = BTreeMap::new();
        for name in &NAMES[1..] {
            let cluster = first.cluster.create_tailnet(name).await;
            let streams = api.streams.for_tailnet(
                cluster.clone(),
                NetmapConfig::default().into(),
                std::future::pending(),
            );
            let own = api.for_tailnet(ApiState::remote(
                &cluster,
                &streams,
                PolicyMode::Database.into(),
                &WebhookOptions::for_tests(),
            ));
            let quotas =
                vec![pb::QuotaValue { quota: pb::Quota::ChangesPerSecond.into(), max: 1_000_000 }];
            first
                .propose(pb::UpdateTailnet {
                    id: cluster.state().id().0,
                    quotas,
                    ..Default::default()
                })
                .await;
            routers.insert(cluster.state().id(), crate::router(own));
            tailnets.insert(*name, cluster);
        }
        for (device, (name, cluster)) in (1..).zip(&tailnets) {
            let name = format!("{name}-secret");
            let auth_id = format!("hskey-authreq-{device:024x}");
            let user_id = cluster.ok(op::create_user(&name)).await.id;
            cluster.ok(op::set_role(user_id, pb::UserRole::Owner)).await;
            let hostinfo_json = json!({ "Hostname": name }).to_string().into();
            cluster
                .ok(pb::StartLogin { hostinfo_json, ..login(&auth_id, device, device + 100) })
                .await;
            cluster.ok(pb::ApproveLogin { auth_id, user_id, ..Default::default() }).await;
        }
        let open: OpenRoutes =
            Arc::new(move |id| Box::pin(std::future::ready(routers.get(&id).cloned())));
        let front = |api: ApiState| {
            with_additional_tailnets(crate::router(api.clone()), api, Arc::clone(&open))
        };
        let local = front(api.local());
        let remote = front(api);
        Self { first, tailnets, remote, local }
    }

    /// Returns a new API key of a tailnet.
    async fn key(&self, tailnet: &str, scopes: &[&str]) -> String {
        let cluster = &self.tailnets[tailnet];
        let secret = SecretText::from_random(SecretKind::ApiKey, rand::random(), &rand::random());
        let op = pb::CreateApiKey {
            prefix: secret.prefix().to_owned(),
            secret_hash: secret.hash(cluster.state().secret_pepper().unwrap()).to_vec().into(),
            scopes: scopes.iter().map(|scope| (*scope).to_owned()).collect(),
            ..Default::default()
        };
        cluster.ok(op).await;
        secret.expose().to_string()
    }

    /// Sends a request such as `GET /api/v1/node`; without a key to the local socket. A body that is
    /// a text is a form.
    async fn send(&self, key: &str, line: &str, body: &Value) -> (u16, String) {
        let (method, uri) = line.split_once(' ').unwrap();
        let mut request =
            Request::builder().method(Method::from_bytes(method.as_bytes()).unwrap()).uri(uri);
        if body.is_string() {
            request = request.header("content-type", "application/x-www-form-urlencoded");
        } else if !key.is_empty() {
            request = request.header("authorization", format!("Bearer {key}"));
        }
        // Each request has its own source, so that refusals reach no limit.
        let source =
            ClientAddress(std::net::Ipv4Addr::from(rand::random::<u32>() >> 8 | 11 << 24).into());
        let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
        let routes = if key.is_empty() { &self.local } else { &self.remote };
        let response = routes
            .clone()
            .oneshot(request.extension(source).body(Body::from(body)).unwrap())
            .await
            .unwrap();
        let (parts, body) = response.into_parts();
        let text = String::from_utf8_lossy(&to_bytes(body, 1 << 22).await.unwrap()).into_owned();
        (parts.status.as_u16(), text)
    }

    async fn ok(&self, key: &str, line: &str, body: Value) -> Value {
        let (status, text) = self.send(key, line, &body).await;
        assert_eq!(status, 200, "{line}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    async fn status(&self, key: &str, line: &str) -> u16 {
        self.send(key, line, &json!({})).await.0
    }

    /// Returns the rows of a tailnet, except the records of refused requests.
    fn rows(&self, tailnet: &str) -> Vec<hydrascale_machine::Row> {
        let state = self.tailnets[tailnet].state();
        state.rows().filter(|row| table_name(&row.key) != Some("audit")).collect()
    }
}

/// Identifiers with which a request names a tailnet and its objects.
struct Names {
    tailnet: String,
    id: String,
    name: String,
}

impl Names {
    fn request(&self, route: &Route, is_in_path: bool) -> (String, Value) {
        let Self { tailnet, id, name } = self;
        let placeholders = route.path.split('/').filter(|segment| segment.starts_with('{'));
        let values = placeholders.map(|placeholder| match placeholder {
            "{tailnet}" | "{organization}" => "-".to_owned(),
            "{entity}" => format!("node:{id}"),
            _ if placeholder.to_lowercase().contains("id") => id.clone(),
            _ => name.clone(),
        });
        let prefix = if is_in_path { format!("/t/{tailnet}") } else { String::new() };
        let body = json!({ "user": id, "userId": id, "nodeId": id, "nodeIds": [id] });
        (format!("{} {prefix}{}", route.method.as_str(), route.fill(values)), body)
    }

    fn without(&self, text: &str) -> String {
        text.replace(&self.name, "NAME").replace(&self.id, "ID").replace(&self.tailnet, "TAILNET")
    }
}

/// Calls every route with the IDs of the victim's objects, at the plain URL and at the victim's.
async fn attack(attacker: &str, scopes: &[&str], victim: &str) {
    let world = World::new().await;
    let id = world.tailnets[victim].state().nodes().next().unwrap().id.to_string();
    let real = Names { tailnet: victim.to_owned(), id, name: format!("{victim}-secret") };
    let absent = Names {
        tailnet: "void".to_owned(),
        id: "7777777777".to_owned(),
        name: "void-secret".to_owned(),
    };
    let before = world.rows(victim);
    // The deletion of its own tailnet would end the attack.
    for route in SERVED.iter().filter(|route| route.path != "/tailnet/{tailnet}") {
        // A key of the first tailnet can delete itself at any URL.
        let signs_out = attacker == "default" && route.action == DELETE_SESSION.route.action;
        for is_in_path in [!signs_out, false] {
            let mut answers = Vec::new();
            for names in [&real, &absent] {
                let (line, body) = names.request(route, is_in_path);
                let key = world.key(attacker, scopes).await;
                let (status, text) = world.send(&key, &line, &body).await;
                let may_repeat = names.name == real.name && !line.contains(&real.name);
                assert!(
                    !may_repeat
                        || !text.contains(&real.name)
                        || attacker != "default" && text.contains("\"target\""),
                    "{line}: {text}"
                );
                assert!(
                    attacker == "default" || !text.contains("local-1"),
                    "{line} names a replica: {text}"
                );
                answers.push((status, names.without(&text)));
            }
            let names_object = is_in_path
                || route.path.replace("{tailnet}", "").replace("{organization}", "").contains('{');
            let (line, _) = real.request(route, is_in_path);
            assert!(!names_object || answers[0].0 == answers[1].0, "{line}: {answers:?}");
            // A short ID also occurs in other words.
            assert!(
                !names_object
                    || answers[0].0 < 300
                    || victim == "default"
                    || answers[0] == answers[1],
                "{line}: {answers:?}"
            );
            assert!(!is_in_path || [401, 403].contains(&answers[0].0), "{line}: {answers:?}");
        }
    }
    assert!(world.rows(victim) == before, "the victim has changed");
}

#[tokio::test]
async fn no_route_lets_an_owner_reach_another_additional_tailnet() {
    attack("evil", &["all", "cluster:secrets"], "acme").await;
}

#[tokio::test]
async fn no_route_lets_an_owner_reach_the_first_tailnet() {
    attack("evil", &["all", "cluster:secrets"], "default").await;
}

#[tokio::test]
async fn no_route_lets_an_administrator_of_the_first_tailnet_reach_an_additional_one() {
    attack("default", &["all"], "acme").await;
}

#[tokio::test]
async fn a_key_decides_its_tailnet_at_the_plain_url() {
    let world = World::new().await;
    for name in NAMES {
        let key = world.key(name, &[]).await;
        for prefix in [String::new(), format!("/t/{name}")] {
            let users = world.ok(&key, &format!("GET {prefix}/api/v1/user"), json!({})).await;
            assert_eq!(users["users"][0]["name"], format!("{name}-secret"));
        }
    }
}

#[tokio::test]
async fn the_routes_of_operators_do_not_exist_in_an_additional_tailnet() {
    let world = World::new().await;
    let key = world.key("acme", &["all", "cluster:secrets"]).await;
    let of_operators = SERVED
        .iter()
        .filter(|route| route.permission.rights().within(Rights::OF_OPERATORS) != Rights::NONE);
    for route in of_operators {
        let line =
            format!("{} {}", route.method.as_str(), route.fill(std::iter::repeat("1".to_owned())));
        assert_eq!(world.status(&key, &line).await, 404, "{line}");
    }
    assert_eq!(world.status("", "GET /t/acme/api/v1/cluster/status").await, 400);
}

#[tokio::test]
async fn a_scope_without_effect_in_an_additional_tailnet_gets_a_warning() {
    let world = World::new().await;
    let scopes = ["all:read", "cluster:read", "dns"];
    for (line, body) in [
        ("POST /api/v1/apikey", json!({ "scopes": scopes, "lifetimeMs": 60_000 })),
        ("POST /api/v2/tailnet/-/keys", json!({ "scopes": scopes, "keyType": "client" })),
    ] {
        for (tailnet, count) in [("default", 0), ("acme", 1)] {
            let key = world.key(tailnet, &["all"]).await;
            let warnings = world.ok(&key, line, body.clone()).await["warnings"].to_string();
            assert_eq!(warnings.matches("has no effect").count(), count, "{line}: {warnings}");
            assert_eq!(warnings.matches("cluster:read").count(), count, "{line}: {warnings}");
        }
    }
}

#[tokio::test]
async fn an_additional_tailnet_is_told_why_it_cannot_have_an_operator_scope() {
    let world = World::new().await;
    let key = world.key("acme", &["all"]).await;
    let body = json!({ "scopes": ["tailnets"], "lifetimeMs": 60_000 });
    let (status, text) = world.send(&key, "POST /api/v1/apikey", &body).await;
    assert!(status == 403 && text.contains("a key from the default tailnet"), "{text}");
}

#[tokio::test]
async fn an_additional_tailnet_is_told_why_its_oauth_client_cannot_have_an_operator_scope() {
    let world = World::new().await;
    let key = world.key("acme", &["all"]).await;
    let body = |scope: &str| json!({ "keyType": "client", "scopes": [scope] });
    let create = "POST /api/v2/tailnet/-/keys";
    let client = world.ok(&key, create, body("dns")).await;
    let update = format!("PUT /api/v2/tailnet/-/keys/{}", client["id"].as_str().unwrap());
    for line in [create, update.as_str()] {
        let (status, text) = world.send(&key, line, &body("tailnets")).await;
        assert!(status == 403 && text.contains("a key from the default tailnet"), "{line}: {text}");
    }
}

#[tokio::test]
async fn an_additional_tailnet_does_not_get_the_error_of_an_old_server() {
    let world = World::new().await;
    let key = world.key("acme", &["all"]).await;
    let (_, text) = world.send(&key, "DELETE /api/v1/oidc/provider", &json!({})).await;
    assert!(text.contains("oidc_provider.remove is only available"), "{text}");
}

#[tokio::test]
async fn the_reads_and_changes_of_an_operator_are_in_the_audit_log_of_the_tailnet() {
    let world = World::new().await;
    let key = world.key("default", &["tailnets"]).await;
    for _ in 0..2 {
        world.ok(&key, "GET /t/acme/api/v1/node", json!({})).await;
        world.ok(&key, "POST /t/acme/api/v1/dry-run/user", json!({ "name": "bob" })).await;
    }
    world.ok(&key, "POST /t/acme/api/v1/user", json!({ "name": "bob" })).await;
    let state = world.tailnets["acme"].state();
    let entries = state.audit_log().after(0).flat_map(|record| &record.entry);
    let of_operator = entries.filter(|entry| entry.actor.starts_with("operator: API key "));
    assert_eq!(
        Vec::from_iter(of_operator.map(|entry| entry.action.as_str())),
        ["node.list", "api.dry_run", "user.create"]
    );

    assert_eq!(world.status(&key, "GET /t/nowhere/api/v1/node").await, 404);
    let reader = world.key("default", &["tailnets:read"]).await;
    assert_eq!(world.status(&reader, "GET /t/acme/api/v1/node").await, 403);
}

#[tokio::test]
async fn the_keys_of_a_suspended_tailnet_end_but_an_operator_comes_in() {
    let world = World::new().await;
    let key = world.key("acme", &[]).await;
    for (suspended, status) in [(true, 401), (false, 200)] {
        world.ok("", "PATCH /api/v1/tailnet/acme", json!({ "suspended": suspended })).await;
        assert_eq!(world.status(&key, "GET /api/v1/node").await, status);
        assert_eq!(world.status("", "GET /t/acme/api/v1/node").await, 200);
    }
}

#[tokio::test]
async fn a_client_with_the_scope_gets_a_token_for_one_tailnet_and_can_delete_it() {
    let world = World::new().await;
    let token = async |scope: &str| {
        let body = json!({ "keyType": "client", "scopes": [scope] });
        let client = world.ok("", "POST /api/v2/tailnet/-/keys", body).await;
        let form = json!(format!("client_secret={}", client["key"].as_str().unwrap()));
        world.send("remote", "POST /api/v2/oauth/token?tailnet=2", &form).await
    };
    assert_eq!(token("all").await.0, 400);
    let answer: Value = serde_json::from_str(&token("tailnets").await.1).unwrap();
    let token = answer["access_token"].as_str().unwrap();
    let users = world.ok(token, "GET /api/v2/tailnet/-/users", json!({})).await;
    assert_eq!(users["users"][0]["loginName"], "acme-secret");
    assert_eq!(world.status(token, "GET /t/evil/api/v2/tailnet/-/users").await, 404);
    assert_eq!(world.status(token, "DELETE /api/v2/tailnet/3").await, 404);
    world.ok(token, "DELETE /api/v2/tailnet/2", json!({})).await;
    assert!(world.tailnets["acme"].state().is_deleted());
    assert_eq!(world.status("", "DELETE /api/v2/tailnet/-").await, 400);
}

#[tokio::test]
async fn a_lagging_replica_does_not_treat_a_token_for_one_tailnet_as_an_operator() {
    let world = World::new().await;
    let replica = world.first.lagging().await;
    let api = replica.api_state(Access::ApiKey);
    let open: OpenRoutes = Arc::new(|_| Box::pin(std::future::ready(None)));
    let front = with_additional_tailnets(crate::router(api.clone()), api, open);
    let get = async |path: &str, token: &str| {
        let request = Request::get(path).header("authorization", format!("Bearer {token}"));
        front.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap().status().as_u16()
    };
    let body = json!({ "keyType": "client", "scopes": ["tailnets"] });
    let client = world.ok("", "POST /api/v2/tailnet/-/keys", body).await;
    let form = json!(format!("client_secret={}", client["key"].as_str().unwrap()));
    // Uses up the limit on lookups.
    for _ in 0..300 {
        get("/t/void/console", "").await;
    }
    let answer = world.ok("remote", "POST /api/v2/oauth/token?tailnet=2", form).await;
    let token = answer["access_token"].as_str().unwrap();
    // If the limit has recovered meanwhile, the request goes to the token's tailnet.
    let status = get("/api/v2/organizations/-/tailnets", token).await;
    assert!(matches!(status, 429 | 404), "{status}");
}

#[tokio::test]
async fn a_repeated_creation_gives_no_second_client() {
    let world = World::new().await;
    let create =
        || world.ok("", "POST /api/v2/organizations/-/tailnets", json!({ "displayName": "Acme" }));
    let new = create().await;
    let again = create().await;
    assert_eq!(
        (&new["dnsName"], &new["alreadyExists"]),
        (&json!("acme-1.ts.internal"), &json!(false))
    );
    assert!(new["oauthClient"]["secret"].is_string() && again["oauthClient"].is_null());
    assert_eq!((&again["id"], &again["alreadyExists"]), (&new["id"], &json!(true)));
}

#[tokio::test]
async fn a_derived_name_avoids_the_name_of_a_deleted_tailnet() {
    let world = World::new().await;
    world.ok("", "DELETE /api/v1/tailnet/acme?now=true", json!({})).await;
    let body = json!({ "displayName": "Acme" });
    let new = world.ok("", "POST /api/v2/organizations/-/tailnets", body).await;
    assert_eq!(new["dnsName"], "acme-1.ts.internal");
}

#[tokio::test]
async fn a_finding_appears_only_in_its_own_tailnet() {
    let world = World::new().await;
    for (name, cluster) in &world.tailnets {
        cluster.raise_alarm("webhook 1", &Alarm::new(FindingCode::WebhookFailing, name)).await;
    }
    let stranger = world.key("evil", &[]).await;
    for (name, request) in
        [("default", "GET /api/v1/cluster/status"), ("acme", "GET /api/v1/tailnet/acme")]
    {
        let (_, text) = world.send("", request, &Value::Null).await;
        let body: Value = serde_json::from_str(&text).unwrap();
        let expected = json!([{
            "code": "webhook_failing",
            "severity": "warning",
            "subject": "webhook 1",
            "problem": format!("webhook 1: {name}"),
            "remedy": "fix the endpoint or run `webhooks delete`",
        }]);
        assert_eq!(body["findings"], expected);
        let (status, text) = world.send(&stranger, request, &Value::Null).await;
        assert!(matches!(status, 403 | 404), "{request}: {status} {text}");
    }
}

#[tokio::test]
async fn a_test_login_without_a_provider_names_the_remedy_for_its_tailnet() {
    let world = World::new().await;
    for (tailnet, remedy) in [("default", "oidc.issuer"), ("acme", "tailnets sso set")] {
        let key = world.key(tailnet, &["all"]).await;
        let (status, text) = world.send(&key, "POST /api/v1/oidc/test", &json!({})).await;
        assert!(status == 400 && text.contains(remedy), "{status}: {text}");
    }
}
