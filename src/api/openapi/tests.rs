use std::collections::BTreeSet;

use axum::body::to_bytes;
use hydrascale_api_types::parameter::Place;

use super::super::state::Access;
use super::super::testing::TestTailnet;
use super::*;

#[test]
fn each_document_has_exactly_the_routes_of_its_api() {
    assert_routes(V1, &DOCUMENT_V1.value, 0);
    assert_routes(V2, &DOCUMENT_V2.value, tokens::ROUTES.len());
}

fn assert_routes(prefix: &str, document: &Value, token_routes: usize) {
    let routes = || SERVED.iter().filter(|route| route.prefix == prefix);
    let mut ids = BTreeSet::new();
    for route in routes() {
        let is_new = route.openapi.is_some_and(|operation| ids.insert(operation.id));
        assert!(is_new, "{} needs an operation id of its own", route.path);
        let described = route.parameter_names(Place::Path).count();
        assert_eq!(described, route.path.matches('{').count(), "{}", route.path);
    }
    let paths: BTreeSet<_> = routes().map(|route| route.path).collect();
    assert_eq!(document["paths"].as_object().unwrap().len(), paths.len() + token_routes);
}

#[test]
fn every_reference_has_a_target() {
    for document in [&DOCUMENT_V1, &DOCUMENT_V2] {
        for rest in document.json.split("\"$ref\":\"#").skip(1) {
            let (pointer, _) = rest.split_once('"').unwrap();
            assert!(document.value.pointer(pointer).is_some(), "{pointer}");
        }
    }
}

#[test]
fn both_formats_contain_the_same() {
    for document in [&DOCUMENT_V1, &DOCUMENT_V2] {
        let yaml: Value = serde_saphyr::from_str(document.yaml.as_deref().unwrap()).unwrap();
        assert_eq!(yaml, document.value);
    }
}

#[tokio::test]
async fn the_documentation_needs_no_key_and_no_script() {
    let tailnet = TestTailnet::new().await;
    for path in ["/openapi.json", "/openapi.yaml", "/docs"] {
        let (response, _) = tailnet.send(Access::ApiKey, "GET", path, &[], None).await;
        assert_eq!(response.status(), 200, "{path}");
    }
    let body = page::page(&DOCUMENT_V1.value).into_response().into_body();
    let html = to_bytes(body, usize::MAX).await.unwrap();
    let html = String::from_utf8_lossy(&html);
    assert!(html.contains("GET /api/v1/node/{nodeId}") && html.contains("nodes: [Node]"));
    assert!(!html.contains("<script"));
}

#[test]
fn every_operation_has_the_name_of_a_group() {
    for document in [&DOCUMENT_V1, &DOCUMENT_V2] {
        for (path, operations) in document.value["paths"].as_object().unwrap() {
            let mut operations = operations.as_object().unwrap().values();
            assert!(operations.all(|operation| operation["tags"][0].is_string()), "{path}");
        }
    }
}
