use futures::future::join_all;
use serde_json::{Value, json};

use super::{Api, error};

#[tokio::test]
async fn members_change_in_the_forms_of_okta_and_entra() {
    let api = Api::new().await;
    let (ann, bob) = (api.user("ann").await, api.user("bob").await);
    let id = api.group("ops", &[]).await;
    let path = format!("Groups/{id}");
    let both = json!([{"value": ann, "display": "ann"}, {"value": bob, "$ref": null}]);
    let add = json!([{"op": "Add", "path": "members", "value": both}]);
    for operations in [
        json!([{"op": "remove", "path": format!("members[value eq \"{ann}\"]")}]),
        json!([{"op": "Remove", "path": "members", "value": [{"value": ann}, {"value": "x"}]}]),
        json!([{"op": "replace", "path": "members", "value": [{"value": bob}, {"value": "x"}]}]),
        json!([{"op": "replace", "value": {"id": id, "displayName": "ops", "members": [both[1]]}}]),
        json!([
            {"op": "remove", "path": "members"},
            {"op": "add", "path": "members", "value": [{"value": bob}]},
            {"op": "remove", "path": "members", "value": []},
        ]),
    ] {
        assert_eq!(api.patch(&path, add.clone()).await.0, 204);
        assert_eq!(api.patch(&path, operations).await.0, 204);
        assert_eq!(api.get(&path).await["members"], json!([{"value": bob}]));
        let record = "scim:default scim.group.update group ops (0 added, 1 removed) -ann";
        assert_eq!(api.last_record(), record);
    }
    api.send("DELETE", &format!("Users/{bob}"), Value::Null).await;
    assert_eq!(api.get(&path).await["members"], json!([]));
}

#[tokio::test]
async fn a_group_is_found_replaced_and_deleted() {
    let api = Api::new().await;
    let ann = api.user("ann").await;
    let id = api.group("Ops", &[&ann]).await;
    api.group("dev", &[]).await;
    for filter in [
        "displayName eq 'OPS'".to_owned(),
        format!("id eq '{id}' and members eq '{ann}'"),
        format!("members[value eq '{ann}']"),
    ] {
        let path = format!("Groups?excludedAttributes=members&filter={filter}");
        let list = api.get(&path).await;
        assert_eq!(list["totalResults"], 1);
        assert!(list["Resources"][0]["members"].is_null());
    }
    let path = format!("Groups/{id}");
    let rename = |name| api.send("PUT", &path, json!({"displayName": name}));
    assert_eq!(error(&rename("DEV").await), "409 uniqueness");
    assert_eq!(rename("sre").await.1["members"], json!([]));
    assert_eq!(api.send("DELETE", &path, Value::Null).await.0, 204);
    assert_eq!(rename("sre").await.0, 404);
}

#[tokio::test]
async fn concurrent_patches_of_a_group_all_take_effect() {
    let api = Api::new().await;
    let path = format!("Groups/{}", api.group("ops", &[]).await);
    let add = async |number: u8| {
        let id = api.user(&number.to_string()).await;
        let add = json!([{"op": "add", "path": "members", "value": [{"value": id}]}]);
        api.patch(&path, add).await
    };
    join_all((0..20).map(add)).await;
    let group = api.get(&path).await;
    assert_eq!(group["members"].as_array().unwrap().len(), 20);
}
