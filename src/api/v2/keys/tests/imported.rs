//! Tests of requests with the credentials of headscale.

use hydrascale_cluster::{argon2_of, bcrypt_of};
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_proto::state::v1::{ApiKeyRow, OauthClientRow, OauthTokenRow};
use hydrascale_state::secret::UNVERIFIED;
use prost::Message;
use serde_json::json;

use super::{KEYS, OauthCaller, auth_key};

#[tokio::test]
async fn api_keys_of_all_versions_are_verified_once() {
    let mut oauth = OauthCaller::new(&["dns"]).await;
    oauth.tailnet.user("ann").await;
    let cluster = oauth.tailnet.cluster.clone();
    for (id, start, prefix, length) in [
        (1, "hskey-api-A-b_cdefghi--", "A-b_cdefghi-", 64),
        (2, "-Abcde_.", "-Abcde_", 32),
        (3, "Abcde-ghij.", "Abcde-ghij", 43),
    ] {
        let row = ApiKeyRow {
            id,
            prefix: prefix.into(),
            secret_hash: UNVERIFIED.to_vec().into(),
            imported_hash: bcrypt_of(&b"z".repeat(length)),
            owner_id: Some(1),
            ..Default::default()
        };
        cluster.import_row(Change::ApiKey(row.encode_to_vec().into())).await;
        let index = cluster.applied_index();
        for (letter, status) in [("y", 401), ("z", 200), ("y", 401), ("z", 200)] {
            oauth.token = format!("{start}{}", letter.repeat(length));
            let request = || oauth.expect(status, "GET", "/user", json!({}));
            tokio::join!(request(), request());
        }
        // The first refusal of a minute is also written, to the audit log.
        assert_eq!(cluster.applied_index(), index + 1 + u64::from(id == 1));
        assert_eq!(cluster.state().api_key(id).unwrap().imported_hash, row.imported_hash);
        assert_eq!(oauth.expect(200, "POST", KEYS, auth_key(&[])).await["userId"], "1");
        let listed = oauth.expect(200, "GET", "/apikey", json!({})).await;
        let path = format!("/apikey/{}", listed["apiKeys"][0]["prefix"].as_str().unwrap());
        for status in [200, 401] {
            oauth.expect(status, "DELETE", &path, json!({})).await;
        }
    }
}

#[tokio::test]
async fn oauth_clients_and_their_tokens_stay_valid() {
    let mut oauth = OauthCaller::new(&["dns"]).await;
    let client = OauthClientRow {
        id: "0123456789ab".into(),
        secret_hash: UNVERIFIED.to_vec().into(),
        imported_hash: argon2_of(&[b'a'; 64]),
        scopes: vec!["auth_keys:read".into(), "unknown".into()],
        ..Default::default()
    };
    let token = OauthTokenRow {
        prefix: "ba9876543210".into(),
        secret_hash: UNVERIFIED.to_vec().into(),
        imported_hash: client.imported_hash.clone(),
        client_id: client.id.clone(),
        scopes: client.scopes.clone(),
        tags: Vec::new(),
        expires_at_ms: oauth.tailnet.control.now().unix_ms() + 1000,
        ..Default::default()
    };
    for change in [Change::OauthClient(client), Change::OauthToken(token)] {
        oauth.tailnet.cluster.import_row(change).await;
    }
    for (letter, status, result) in [("b", 401, "401 invalid_client"), ("a", 200, "200")] {
        oauth.token = format!("hskey-oauthtok-ba9876543210-{}", letter.repeat(64));
        oauth.expect(status, "GET", KEYS, json!({})).await;
        oauth.secret = format!("hskey-client-0123456789ab-{}", letter.repeat(64));
        assert_eq!(oauth.request_token("").await, result);
    }
}
