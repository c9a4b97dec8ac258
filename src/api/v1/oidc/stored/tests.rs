//! Tests of the routes. The package `identity` tests the sign-in itself.

use hydrascale_api_types::oidc::TestReport;
use hydrascale_config::{ApiSecret, ClientSecret};
use hydrascale_delivery::WebhookOptions;
use hydrascale_identity::oidc::open_provider;
use hydrascale_proto::state::v1::{CreateUser, StartSignIn};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::testing::op;
use hydrascale_state::{State, UserRole};
use serde_json::{Value, json};

use crate::testing::TestTailnet;

fn provider(issuer: &str, secret: &str) -> Value {
    let settings = json!({"issuer": issuer, "client_id": "vpn"});
    json!({"settings": settings, "clientSecret": secret, "allowAll": true})
}

/// Stores a provider with Ann as the owner, and checks that this fails until she has signed in.
async fn set(tailnet: &TestTailnet, provider: Value) {
    let before = tailnet.cluster.state();
    let owner = format!("{}/1", provider["settings"]["issuer"].as_str().unwrap());
    let test = tailnet.ok("POST", "/oidc/provider/test", provider).await;
    let tested = json!({"testId": test["id"], "owner": owner});
    assert_eq!(tailnet.call("POST", "/oidc/provider", Some(tested.clone())).await.0, 400);
    assert_eq!(tailnet.cluster.state().stored_provider(), before.stored_provider());

    sign_in_as_ann(tailnet, &test).await;
    tailnet.ok("POST", "/oidc/provider", tested).await;
}

async fn sign_in_as_ann(tailnet: &TestTailnet, test: &Value) {
    finish_test(tailnet, test, false).await;
}

async fn finish_test(tailnet: &TestTailnet, test: &Value, has_refreshed: bool) {
    let mut outcome = json!(TestReport::default());
    outcome["has_refreshed"] = json!(has_refreshed);
    outcome["account"] =
        json!({"sub": "1", "user_name": "ann", "email": "ann@a.example", "email_verified": true});
    let sign_in = StartSignIn {
        id: format!("report of test {}", test["id"].as_str().unwrap()),
        details: outcome.to_string().into(),
        ..StartSignIn::default()
    };
    tailnet.propose(sign_in).await;
}

#[tokio::test]
async fn the_tester_becomes_the_owner_and_is_not_created_twice() {
    for has_local_user in [false, true] {
        let tailnet = TestTailnet::new().await;
        if has_local_user {
            tailnet.propose(op::create_user("ann")).await;
        }
        set(&tailnet, provider("https://id", "hush")).await;
        let state = tailnet.cluster.state();
        let users = state.users().map(|user| (user.id.0, &*user.provider_id, user.role));
        assert_eq!(Vec::from_iter(users), [(1, "https://id/1", UserRole::Owner)]);
    }
}

#[tokio::test]
async fn a_chosen_name_does_not_take_over_the_user_of_another_person() {
    let tailnet = TestTailnet::new().await;
    let other = CreateUser {
        name: "ann".to_owned(),
        email: "ann.lee@a.example".to_owned(),
        ..CreateUser::default()
    };
    tailnet.propose(other).await;
    set(&tailnet, provider("https://id", "hush")).await;
    let state = tailnet.cluster.state();
    let users = state.users().map(|user| (&*user.provider_id, user.role));
    assert_eq!(Vec::from_iter(users), [("", UserRole::Member), ("https://id/1", UserRole::Owner)]);
}

#[tokio::test]
async fn the_client_secret_is_unreadable_and_stays_with_its_issuer() {
    let tailnet = TestTailnet::new().await;
    let key = WebhookOptions::for_tests().noise_key;
    for (issuer, sent, expected) in [
        ("https://id", "top-secret", "top-secret"),
        ("https://id", "", "top-secret"),
        ("https://other", "", ""),
    ] {
        set(&tailnet, provider(issuer, sent)).await;
        let state = tailnet.cluster.state();
        let stored = open_provider(&key, &state, state.stored_provider().unwrap()).unwrap();
        assert_eq!(stored.client_secret, ClientSecret::Value(ApiSecret::new(expected.to_owned())));
        assert!(
            state.rows().all(|row| !String::from_utf8_lossy(&row.value).contains("top-secret"))
        );
        let (_, status) = tailnet.call("GET", "/oidc", None).await;
        assert_eq!(status["storedSettings"], json!({"issuer": issuer, "client_id": "vpn"}));
    }
    assert_eq!(tailnet.call("DELETE", "/oidc/provider", None).await.0, 200);
    assert_eq!(tailnet.cluster.state().stored_provider(), None);
}

#[tokio::test]
async fn unsafe_or_misspelled_settings_get_no_test_link() {
    let tailnet = TestTailnet::new().await;
    for (key, value, allow_all, error) in [
        ("issuer", "https://id", false, "anyone with an account"),
        ("issuer", "https://accounts.google.com/", true, "anyone with an account"),
        ("issuer", "", true, "issuer is missing"),
        ("client_secret", "plain", true, "only in the configuration file"),
        ("client_secret_path", "/etc/passwd", true, "only in the configuration file"),
        ("scim", "on", true, "only in the configuration file"),
        ("allowed_domains", "@a.example", true, "matches nobody"),
        ("allowed_groups", "Domain Users", true, "may separate groups"),
        ("alowed_groups", "ops", true, "did you mean oidc.allowed_groups"),
    ] {
        let mut body = provider("https://id", "hush");
        body["settings"][key] = json!(value);
        body["allowAll"] = json!(allow_all);
        let (status, response) = tailnet.call("POST", "/oidc/provider/test", Some(body)).await;
        assert!(status == 400 && response.to_string().contains(error), "{key}: {response}");
    }
}

#[tokio::test]
async fn roles_without_an_owner_must_say_so() {
    let tailnet = TestTailnet::new().await;
    set(&tailnet, provider("https://id", "hush")).await;
    for (roles, expected) in [
        (json!({"admin": ["ops"]}), 400),
        (json!({"admin": ["ops"], "owner": []}), 200),
        (json!({"owner": ["leads"]}), 200),
    ] {
        let mut body = provider("https://id", "hush");
        body["settings"]["roles"] = roles;
        let (status, response) = tailnet.call("POST", "/oidc/provider/test", Some(body)).await;
        assert_eq!(status, expected, "{response}");
    }
}

#[tokio::test]
async fn an_import_cannot_replace_the_key_of_the_secret_and_new_keys_discard_the_provider() {
    let tailnet = TestTailnet::new().await;
    set(&tailnet, provider("https://id", "hush")).await;
    let mut state = State::clone(&tailnet.cluster.state());
    assert_eq!(state.noise_key_dependent(), Some("a stored identity provider"));
    state.replace_noise_key(&vec![9_u8; 84].into(), tailnet.control.now());
    assert_eq!(state.stored_provider(), None);
}

#[tokio::test]
async fn revoking_someone_who_may_have_set_the_provider_says_that_it_stays() {
    let tailnet = TestTailnet::new().await;
    set(&tailnet, provider("https://id", "hush")).await;
    tailnet.propose(op::api_key(1, None, &["cluster:secrets"])).await;
    tailnet.propose(op::api_key(2, None, &["all"])).await;
    for (path, warns) in [
        ("/credential/api-key:1/revoke", true),
        ("/credential/api-key:2/revoke", false),
        ("/user/1/offboard", true),
    ] {
        let response = tailnet.ok("POST", path, json!({})).await;
        assert_eq!(response["warnings"].to_string().contains("single sign-on"), warns, "{path}");
    }
    assert!(tailnet.cluster.state().stored_provider().is_some());
}

#[tokio::test]
async fn another_account_than_the_confirmed_one_does_not_become_the_owner() {
    let tailnet = TestTailnet::new().await;
    let test = tailnet.ok("POST", "/oidc/provider/test", provider("https://id", "hush")).await;
    sign_in_as_ann(&tailnet, &test).await;
    let tested = json!({"testId": test["id"], "owner": "https://id/2"});
    assert_eq!(tailnet.call("POST", "/oidc/provider", Some(tested)).await.0, 409);
    let state = tailnet.cluster.state();
    assert!(state.users().next().is_none() && state.stored_provider().is_none());
}

#[tokio::test]
async fn a_slow_test_login_does_not_revert_the_change_of_someone_else() {
    let tailnet = TestTailnet::new().await;
    for (other_secret, expected) in [(Some("first"), 409), (Some("rotated"), 409), (None, 200)] {
        let (_, status) = tailnet.call("GET", "/oidc", None).await;
        let test = tailnet.ok("POST", "/oidc/provider/test", provider("https://id", "")).await;
        if let Some(secret) = other_secret {
            set(&tailnet, provider("https://id", secret)).await;
        }
        sign_in_as_ann(&tailnet, &test).await;
        let revision = status["storedRevision"].as_str().unwrap_or_default();
        let tested = json!({"testId": test["id"], "replaces": revision});
        for attempt in ["first", "repeated"] {
            let (code, body) = tailnet.call("POST", "/oidc/provider", Some(tested.clone())).await;
            assert_eq!(code, expected, "{attempt}: {body}");
        }
    }
}

#[tokio::test]
async fn the_check_is_on_by_default_only_for_a_new_provider_whose_refresh_works() {
    let tailnet = TestTailnet::new().await;
    for (issuer, interval, has_refreshed, expected) in [
        ("https://a", None, false, None),
        ("https://a", None, true, None),
        ("https://b", Some(""), true, Some("auto")),
        ("https://b", None, false, Some("auto")),
        ("https://c", Some("0"), true, Some("0")),
        ("https://d", Some("10m"), true, Some("10m")),
        ("https://d", None, false, Some("auto")),
    ] {
        let mut body = provider(issuer, "hush");
        body["settings"]["allowed_domains"] = json!(["a.example", " b.example"]);
        if let Some(interval) = interval {
            body["settings"]["refresh_interval"] = json!(interval);
        }
        let test = tailnet.ok("POST", "/oidc/provider/test", body).await;
        finish_test(&tailnet, &test, has_refreshed).await;
        tailnet.ok("POST", "/oidc/provider", json!({"testId": test["id"]})).await;
        let (_, status) = tailnet.call("GET", "/oidc", None).await;
        let settings = &status["storedSettings"];
        assert_eq!(settings["refresh_interval"].as_str(), expected, "{issuer}");
        assert_eq!(settings["allowed_domains"], json!(["a.example", "b.example"]));
        let warnings = tailnet.cluster.report().warnings.concat();
        assert_eq!(
            warnings.contains("keeps access"),
            matches!(expected, None | Some("0")),
            "{warnings}"
        );
    }
}

#[tokio::test]
async fn settings_that_the_previous_release_cannot_read_wait_for_the_upgrade() {
    let tailnet = TestTailnet::new().await;
    tailnet.control.set_feature_level(FEATURE_LEVELS.min);
    for (key, value) in [("refresh_interval", "auto"), ("refresh_token_lifetime", "30d")] {
        let mut body = provider("https://id", "hush");
        body["settings"][key] = json!(value);
        let (code, error) = tailnet.call("POST", "/oidc/provider/test", Some(body)).await;
        assert!(code == 400 && error.to_string().contains("a finished upgrade"), "{error}");
    }
    let test = tailnet.ok("POST", "/oidc/provider/test", provider("https://id", "hush")).await;
    finish_test(&tailnet, &test, true).await;
    tailnet.ok("POST", "/oidc/provider", json!({"testId": test["id"]})).await;
    let settings = tailnet.cluster.state().stored_provider().unwrap().settings.clone();
    assert!(!settings.contains("refresh_interval"), "{settings}");
}
