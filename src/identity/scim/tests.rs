//! Tests through HTTP, on two replicas in memory with the providers `default` and `other`.

mod groups;
mod users;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use hydrascale_cluster::testing::{Start as _, Tailnet};
use hydrascale_cluster::{Cluster, LocalControl};
use hydrascale_config::{Config, Environment};
use hydrascale_proto::state::v1::{TailnetProvider, UpdateTailnet};
use hydrascale_types::{ReplicaId, Timestamp};
use serde_json::{Value, json};
use tempfile::TempDir;
use tower::ServiceExt;

use super::limits::BODY_BYTES_MAX;
use super::{ScimMetrics, router};

const CONFIG: &str = "
server_url: https://hs.example.org
prefixes: {v4: 100.64.0.0/10}
dns: {base_domain: net.example.com, nameservers: {global: [1.1.1.1]}}
oidc:
  issuer: https://idp.example.org
  client_id: a
  client_secret: a
  scim: {token_path: a}
  providers:
    other: {issuer: 'https://idp.example.org/b', client_id: b, client_secret: b, scim: {token_path: b}}
";

#[tokio::test]
async fn a_token_reaches_only_the_resources_of_its_provider() {
    let mut api = Api::new().await;
    let user = api.user("ann").await;
    let group = api.group("ops", &[]).await;
    api.token = "b".repeat(32);
    for path in [format!("Users/{user}"), format!("Groups/{group}")] {
        for method in ["GET", "PUT", "DELETE"] {
            let body = json!({"userName": "x", "displayName": "x"});
            assert_eq!(api.send(method, &path, body).await.0, 404);
        }
    }
    assert_eq!(api.get("Users").await["totalResults"], 0);
    let foreign = json!({"displayName": "ops", "members": [{"value": user}]});
    assert_eq!(api.send("POST", "Groups", foreign).await.0, 400);
    api.user("ann").await;
}

#[tokio::test(start_paused = true)]
async fn a_replaced_shared_or_empty_token_is_refused_and_audited() {
    let mut api = Api::new().await;
    for (stored, sent, status) in
        [("a", "a", 200), ("c", "a", 401), ("c", "c", 200), ("b", "b", 401), ("", "", 401)]
    {
        std::fs::write(api.dir.path().join("a"), stored.repeat(32)).unwrap();
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        api.token = sent.repeat(32);
        assert_eq!(api.send("GET", "Schemas", Value::Null).await.0, status);
    }
    assert_eq!(api.last_record(), " scim.authenticate GET /scim/v2/Schemas");
}

#[tokio::test]
async fn the_service_describes_itself() {
    let api = Api::new().await;
    let config = api.get("ServiceProviderConfig").await;
    assert_eq!(config["patch"]["supported"], true);
    assert_eq!(api.get("Schemas").await["totalResults"], 3);
    let kind = api.get("ResourceTypes/Group").await;
    let path = format!("Schemas/{}", kind["schema"].as_str().unwrap());
    let schema = api.get(&path).await;
    assert_eq!(schema["attributes"][1]["name"], "members");
    let location = format!("https://hs.example.org/scim/v2/{path}");
    assert_eq!(schema["meta"]["location"], location);
}

#[tokio::test]
async fn bad_requests_get_typed_errors() {
    let api = Api::new().await;
    api.user("ann").await;
    for (body, expected) in [
        (json!({"userName": "ANN"}), "409 uniqueness"),
        (json!({}), "400 invalidValue"),
        (json!({"userName": "a\nb"}), "400 invalidValue"),
        (json!({"userName": "b", "active": "no"}), "400 invalidValue"),
        (json!([]), "400 invalidSyntax"),
        (json!("x".repeat(BODY_BYTES_MAX)), "413 "),
    ] {
        assert_eq!(error(&api.send("POST", "Users", body).await), expected);
    }
    for (method, path, expected) in [
        ("GET", "Users?filter=userName", "400 invalidFilter"),
        ("GET", "Users?filter=password pr", "400 invalidFilter"),
        ("GET", "Users?count=x", "400 invalidValue"),
        ("GET", "Users/%ff", "404 "),
        ("GET", "Users/1", "404 "),
        ("DELETE", "Users", "405 "),
        ("POST", "Schemas", "405 "),
        ("POST", "Bulk", "501 "),
    ] {
        assert_eq!(error(&api.send(method, path, json!({})).await), expected);
    }
    api.control.set_available(false);
    assert_eq!(api.send("GET", "Users", Value::Null).await.0, 503);
}

#[tokio::test]
async fn a_write_takes_one_round_on_a_replica_that_has_missed_other_writes() {
    let api = Api::new().await;
    let ann = api.user("ann").await;
    api.user("bob").await;
    let group = format!("Groups/{}", api.group("ops", &[]).await);
    let user = format!("Users/{ann}");
    let writes = [
        ("POST", "Users", json!({"userName": "carol"}), 201),
        ("PUT", &group, json!({"displayName": "dev", "members": [{"value": ann}]}), 200),
        ("PUT", &user, json!({"userName": "ann", "active": false}), 200),
        ("DELETE", &user, Value::Null, 204),
        ("DELETE", &group, Value::Null, 204),
    ];
    for (number, (method, path, body, status)) in writes.into_iter().enumerate() {
        api.user(&format!("other{number}")).await;
        api.control.take_rounds();
        assert_eq!(api.send(method, path, body).await.0, status);
        assert_eq!(api.control.take_rounds(), 1, "{method} {path}");
    }
}

#[tokio::test]
async fn a_replica_that_lags_refuses_the_revoked_token_of_an_additional_tailnet() {
    for (method, status) in [("GET", 200), ("POST", 201)] {
        let api = Api::new().await;
        let id = api.cluster.create_tailnet("acme").await.state().id();
        let update = UpdateTailnet { id: id.0, ..UpdateTailnet::default() };
        let put_provider = Some(TailnetProvider {
            name: "default".to_owned(),
            allowed_domains: vec!["acme.example".to_owned()],
            scim_token_hash: blake3::hash(api.token.as_bytes()).as_bytes().to_vec().into(),
            ..TailnetProvider::default()
        });
        api.cluster.ok(UpdateTailnet { put_provider, ..update.clone() }).await;
        let acme = api.control.join_lagging(ReplicaId(3)).await.unwrap().open(id).unwrap();
        let config = api.config.of_additional_tailnet(acme.state().entry().unwrap());
        let providers = super::Providers::new(&config.oidc).into();
        api.routers.lock().fill(router(&config.url, providers, &acme, &ScimMetrics::default()));
        assert_eq!(api.send(method, "Users", json!({"userName": "ann"})).await.0, status);

        let delete_provider = Some("default".to_owned());
        api.cluster.ok(UpdateTailnet { delete_provider, ..update }).await;
        assert_eq!(api.send(method, "Users", json!({"userName": "bob"})).await.0, 401);
    }
}

/// Client whose requests go to the two replicas in turn.
struct Api {
    cluster: Cluster,
    control: LocalControl,
    routers: parking_lot::Mutex<[Router; 2]>,
    token: String,
    dir: TempDir,
    config: Config,
}

impl Api {
    async fn new() -> Self {
        let dir = TempDir::new().unwrap();
        for name in ["a", "b"] {
            std::fs::write(dir.path().join(name), name.repeat(32) + "\n").unwrap();
        }
        let environment = Environment::new([], Some("host".to_owned()));
        let path = dir.path().join("config.yaml");
        let config = Config::from_text(&environment, &path, CONFIG).unwrap();
        let start = Timestamp::from_unix_ms(1_750_000_000_000);
        let (cluster, control) = Tailnet::builder().at(start).start().await;
        let lagging = control.join_lagging(ReplicaId(2)).await.unwrap();
        let routers = [&cluster, &lagging].map(|replica| {
            let providers = super::Providers::new(&config.oidc).into();
            router(config.server_url.as_str(), providers, replica, &ScimMetrics::default())
        });
        Self { cluster, control, routers: routers.into(), token: "a".repeat(32), dir, config }
    }

    fn next_router(&self) -> Router {
        let mut routers = self.routers.lock();
        routers.reverse();
        routers[0].clone()
    }

    async fn send(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let path = path.replace(' ', "+").replace('\'', "%22");
        let request = Request::builder()
            .method(method)
            .uri(format!("/scim/v2/{path}"))
            .header("authorization", format!("Bearer {}", self.token))
            .body(Body::from(body.to_string()));
        let response = self.next_router().oneshot(request.unwrap()).await.unwrap();
        let status = response.status().as_u16();
        assert!(status == 204 || response.headers()["content-type"] == "application/scim+json");
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    async fn get(&self, path: &str) -> Value {
        let (status, body) = self.send("GET", path, Value::Null).await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    async fn patch(&self, path: &str, operations: Value) -> (u16, Value) {
        self.send("PATCH", path, json!({"Operations": operations})).await
    }

    async fn create(&self, path: &str, resource: Value) -> String {
        let (status, body) = self.send("POST", path, resource).await;
        assert_eq!(status, 201, "{body}");
        body["id"].as_str().unwrap().to_owned()
    }

    async fn user(&self, name: &str) -> String {
        self.create("Users", json!({"userName": name})).await
    }

    async fn group(&self, name: &str, members: &[&str]) -> String {
        let members: Value = members.iter().map(|id| json!({"value": id})).collect();
        let group = json!({"displayName": name, "members": members});
        self.create("Groups", group).await
    }

    fn last_record(&self) -> String {
        let state = self.cluster.state();
        let record = state.audit_log().before(u64::MAX).next().unwrap();
        let entry = record.entry.as_ref().unwrap();
        format!("{} {} {}", entry.actor, entry.action, entry.target)
    }
}

/// Returns the status and the `scimType` of an error.
fn error((status, body): &(u16, Value)) -> String {
    assert_eq!(body["status"], status.to_string());
    format!("{status} {}", body["scimType"].as_str().unwrap_or_default())
}
