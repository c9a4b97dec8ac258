use futures::future::join_all;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{CreateUser, ScimIdentity, ScimProvider, SyncUser};
use serde_json::{Value, json};

use super::{Api, error};
use crate::scim::schema::ENTERPRISE;

#[tokio::test]
async fn okta_creates_replaces_and_deactivates_a_user() {
    let api = Api::new().await;
    let ann = json!({"userName": "Ann@a.org", "title": "Dr", "password": "s3cret", "groups": []});
    let path = format!("Users/{}", api.create("Users", ann).await);
    assert!(!format!("{:?}", api.cluster.state()).contains("s3cret"));
    let user = api.get(&path).await;
    let index = api.cluster.applied_index();
    assert_eq!(api.send("PUT", &path, user.clone()).await, (200, user));
    assert_eq!(api.cluster.applied_index(), index);
    let off = json!([{"op": "replace", "value": {"active": false}}]);
    assert_eq!(api.patch(&path, off).await.1["active"], false);
    let record = "scim:default scim.user.deactivate user ann@a.org";
    assert_eq!(api.last_record(), record);
    let (_, user) = api.send("PUT", &path, json!({"userName": "an"})).await;
    assert!(user["title"].is_null() && user["active"] == false);
    assert_eq!(api.send("DELETE", &path, Value::Null).await.0, 204);
    assert_eq!(api.send("GET", &path, Value::Null).await.0, 404);
    api.user("an").await;
}

#[tokio::test]
async fn entra_patches_a_user() {
    let api = Api::new().await;
    let id = api.user("ann").await;
    let urn = ENTERPRISE.name;
    let operations = json!([
        {"op": "Add", "path": "emails[type eq \"work\"].value", "value": "old@a.org"},
        {"op": "Add", "path": "emails[type eq \"home\"].value", "value": "ann@b.org"},
        {"op": "Replace", "path": "emails[type eq \"Work\"].value", "value": "ann@a.org"},
        {"op": "Remove", "path": "emails[type eq \"home\"]"},
        {"op": "Add", "path": "roles[primary eq \"True\"].value", "value": "user"},
        {"op": "Add", "path": format!("{urn}:manager"), "value": "7"},
        {"op": "Add", "path": "urn:example:2.0:User:desk", "value": "12"},
        {"op": "replace", "value": {"name.givenName": "Ann", urn: {"Department": "IT"}}},
        {"op": "replace", "path": "name", "value": {"familyName": "Lee"}},
        {"op": "Replace", "path": "active", "value": "False"},
    ]);
    let path = format!("Users/{id}?aadOptscim062020&excludedAttributes=meta");
    let expected = json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:User", urn],
        "id": id,
        "userName": "ann",
        "active": false,
        "name": {"givenName": "Ann", "familyName": "Lee"},
        "emails": [{"type": "work", "value": "ann@a.org"}],
        "roles": [{"primary": true, "value": "user"}],
        urn: {"manager": {"value": "7"}, "department": "IT"},
    });
    assert_eq!(api.patch(&path, operations).await, (200, expected));
    let part = api.get(&format!("Users/{id}?attributes=NAME.givenName")).await;
    assert_eq!(part["name"], json!({"givenName": "Ann"}));
    assert_eq!(part.as_object().unwrap().len(), 3);
}

#[tokio::test]
async fn invalid_operations_get_typed_errors() {
    let api = Api::new().await;
    let user = format!("Users/{}", api.user("ann").await);
    for (op, path, kind) in [
        ("move", "title", "invalidSyntax"),
        ("remove", "", "noTarget"),
        ("remove", "active", "mutability"),
        ("add", "name", "invalidValue"),
        ("add", "password", "invalidPath"),
        ("add", "emails[", "invalidPath"),
        ("add", "title[value pr]", "invalidPath"),
        ("replace", "emails[type pr].value", "noTarget"),
    ] {
        let operations = json!([{"op": op, "path": path, "value": "x"}]);
        let response = api.patch(&user, operations).await;
        assert_eq!(error(&response), format!("400 {kind}"), "{op} {path}");
    }
}

#[tokio::test]
async fn a_refused_profile_changes_nothing_and_prevents_no_deactivation() {
    let api = Api::new().await;
    api.user("taken").await;
    let path = format!("Users/{}", api.user("ann").await);
    let send = async |method: &str, user: &Value| match method {
        "PUT" => api.send(method, &path, user.clone()).await,
        _ => api.patch(&path, json!([{"op": "add", "value": user}])).await,
    };
    for (mut profile, refused) in [
        (json!({"userName": "taken"}), 409),
        (json!({"userName": null}), 400),
        (json!({"userName": "b", "name": 1}), 400),
        (json!({"userName": "b", "emails": vec!["b@a.org"; 500]}), 400),
        (json!({"userName": "b", "title": "x".repeat(9000)}), 400),
        (json!({"userName": "b", "title": "x".repeat(3 << 20)}), 400),
    ] {
        for method in ["PUT", "PATCH"] {
            let (_, before) = send("PATCH", &json!({"active": true})).await;
            profile["active"] = true.into();
            assert_eq!(send(method, &profile).await.0, refused);
            assert_eq!(api.get(&path).await, before);
            profile["active"] = "False".into();
            let (status, user) = send(method, &profile).await;
            assert_eq!(status, 200, "{user}");
            assert!(user["active"] == false && user["userName"] == "ann");
            assert_eq!(api.get(&path).await, user);
        }
    }
}

#[tokio::test]
async fn users_are_filtered_and_paged() {
    let api = Api::new().await;
    for name in ["Ann", "Bob", "Zoë"] {
        let emails = json!([{"type": "work", "value": format!("{name}@a.org")}]);
        let user = json!({"userName": name, "externalId": name, "emails": emails});
        api.create("Users", user).await;
    }
    for (filter, total) in [
        ("USERNAME eq 'ZO%C3%8B'", 1),
        ("externalId eq 'Ann'", 1),
        ("externalId eq 'ann'", 0),
        ("userName eq 'ann' and active eq false", 0),
        ("userName eq 'ann' or userName sw 'b'", 2),
        ("not (emails co 'bob')", 2),
        ("emails[type eq 'work'].value eq 'bob@a.org'", 1),
        ("emails[type eq 'home'].value eq 'bob@a.org'", 0),
        ("meta.lastModified gt '2025-01-01T00:00:00Z'", 3),
    ] {
        let list = api.get(&format!("Users?filter={filter}")).await;
        assert_eq!(list["totalResults"], total, "{filter}");
    }
    let all = api.get("Users?startIndex=0").await;
    let page = api.get("Users?startIndex=2&count=1").await;
    assert_eq!(page["Resources"], json!([all["Resources"][1]]));
    assert!(page["totalResults"] == 3 && page["itemsPerPage"] == 1);
    let search = json!({"startIndex": 2, "count": 1});
    assert_eq!(api.send("POST", "Users/.search", search).await.1, page);
    assert_eq!(api.get("Users?count=-1").await["Resources"], json!([]));
}

#[tokio::test]
async fn concurrent_patches_of_a_user_all_take_effect() {
    let api = Api::new().await;
    let path = format!("Users/{}", api.user("ann").await);
    let add = |n: u8| json!([{"op": "add", "path": "emails", "value": [{"value": n}]}]);
    join_all((0..20).map(|n| api.patch(&path, add(n)))).await;
    assert_eq!(api.get(&path).await["emails"].as_array().unwrap().len(), 20);
}

#[tokio::test]
async fn imported_users_of_the_same_issuer_are_suspended() {
    let api = Api::new().await;
    for (subject, email) in [("k/1", ""), ("2", "bob@a.org"), ("b/1", "bob@a.org")] {
        let user = Op::CreateUser(CreateUser {
            provider: "oidc".into(),
            provider_id: format!("https://idp.example.org/{subject}"),
            email: email.into(),
            ..CreateUser::default()
        });
        api.cluster.ok(user).await;
    }
    for (id, name) in [("k/1", "ann"), ("", "Bob@a.org"), ("b/1", "cy")] {
        let user = json!({"externalId": id, "userName": name, "active": false});
        api.create("Users", user).await;
    }
    let suspended = Vec::from_iter(api.cluster.state().users().map(|user| user.is_suspended()));
    assert_eq!(suspended, [true, true, false]);
}

#[tokio::test]
async fn the_status_warns_of_imported_and_other_users_without_a_link() {
    let api = Api::new().await;
    let imported = Op::CreateUser(CreateUser {
        provider: "oidc".into(),
        provider_id: "https://idp.example.org/1".into(),
        ..CreateUser::default()
    });
    api.cluster.ok(imported).await;
    for (provider, subject) in [("default", "2"), ("other", "b/3")] {
        let login = Op::SyncUser(SyncUser {
            provider_id: format!("https://idp.example.org/{subject}"),
            scim_provider: Some(ScimProvider { name: provider.into(), ..ScimProvider::default() }),
            scim_identity: Some(ScimIdentity { subjects: vec![subject.into()], names: Vec::new() }),
            ..SyncUser::default()
        });
        api.cluster.ok(login).await;
    }
    let warning = || api.cluster.report().warnings.concat();
    let provision = |id: &str| api.create("Users", json!({"userName": id, "externalId": id}));
    assert!(!warning().contains("SCIM"));
    provision("0").await;
    assert!(warning().contains("2 of the users, such as user 1"));
    provision("1").await;
    assert!(warning().contains("1 of the users, such as user 2"));
    provision("2").await;
    assert!(!warning().contains("SCIM"));
}
