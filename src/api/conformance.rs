//! Replays headscale's golden responses of the REST API v1 on one in-memory replica.

mod cases;

use hydrascale_types::Timestamp;
use serde_json::json;

use self::cases::Seed::{self, ApiKeys, Login, Nodes, Nothing, Policy, TwoKeys, Users, ZeroApiKey};
use self::cases::{AUTH, POLICY};
use super::testing::TestTailnet;

#[tokio::test]
#[ignore = "needs the data in HYDRASCALE_CONFORMANCE_DIR"]
async fn answers_equal_headscales() {
    let mut wrong = Vec::new();
    for case in cases::load().unwrap() {
        let mut tailnet = TestTailnet::new().await;
        seed_tailnet(&mut tailnet, case.seed).await;
        let (method, path, body) = case.parts().unwrap();
        let (status, body) = tailnet.call(method, path, body).await;
        wrong.extend(case.check(status, body).err().map(|mismatch| mismatch.to_string()));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

async fn seed_tailnet(tailnet: &mut TestTailnet, seed: Seed) {
    match seed {
        Nothing => {}
        Users(names) => {
            for name in names {
                tailnet.user(name).await;
            }
        }
        Nodes(nodes) => {
            for (user, hostname, tags) in nodes {
                tailnet.node(user, hostname, tags).await;
            }
        }
        ApiKeys(count) => {
            for seed in 1..=count {
                tailnet.api_key(seed, None).await;
            }
        }
        ZeroApiKey => drop(tailnet.api_key(1, Some(Timestamp::GO_ZERO)).await),
        TwoKeys => {
            tailnet.user("alice").await;
            tailnet.ok("POST", "/preauthkey", json!({"user": "1", "reusable": true})).await;
            let tagged = json!({"ephemeral": true, "aclTags": ["tag:test"]});
            tailnet.ok("POST", "/preauthkey", tagged).await;
        }
        Policy => {
            tailnet.ok("PUT", "/policy", json!({ "policy": POLICY })).await;
        }
        Login(user, hostname) => {
            tailnet.user(user).await;
            tailnet.pending_login(AUTH, hostname).await;
        }
    }
}
