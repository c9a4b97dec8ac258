//! Tests of registration with the pre-auth keys of headscale.

use hydrascale_cluster::bcrypt_of;
use hydrascale_proto::state::v1::PreAuthKeyRow;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_state::secret::{SecretKind, SecretText, UNVERIFIED};
use prost::Message;
use serde_json::json;

use super::super::testing::{TestClient, TestServer};

#[tokio::test]
async fn hashed_and_plaintext_keys_admit_nodes_and_wrong_ones_write_nothing() {
    let hashed = format!("hskey-auth-Ab-cdefghij_-{}", "z".repeat(64));
    for text in [hashed.clone(), "ab".repeat(24)] {
        let server = TestServer::start().await;
        let key = SecretText::parse(SecretKind::PreAuthKey, &text).unwrap();
        let (hash, imported_hash) = if text == hashed {
            (UNVERIFIED, bcrypt_of(&[b'z'; 64]))
        } else {
            (key.hash(server.cluster.state().secret_pepper().unwrap()), String::new())
        };
        let row = PreAuthKeyRow {
            id: 1,
            prefix: key.prefix().to_owned(),
            secret_hash: hash.to_vec().into(),
            imported_hash,
            expires_at_ms: Some(server.log.now().unix_ms() + 60_000),
            tags: vec!["tag:a".into()],
            ..Default::default()
        };
        server.cluster.import_row(Change::PreAuthKey(row.encode_to_vec().into())).await;
        let client = TestClient::new(1);
        let session = client.dial(&server).await;
        let request = |key: &str| client.register_request(json!({"Auth": {"AuthKey": key}}));
        let changes = server.changes();
        let wrong = request(&format!("{}0", &text[..text.len() - 1]));
        assert_eq!(session.register(&wrong).await["Error"], "invalid pre auth key");
        assert_eq!(server.changes(), changes);
        assert_eq!(session.register(&request(&text)).await["MachineAuthorized"], true);
    }
}
