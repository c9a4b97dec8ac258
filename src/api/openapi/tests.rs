use std::collections::BTreeSet;

use axum::body::to_bytes;

use super::super::route_table::ROUTES;
use super::super::state::Access;
use super::super::testing::TestTailnet;
use super::*;

#[test]
fn the_document_has_exactly_the_routes_of_the_table() {
    let mut missing: BTreeSet<_> = ROUTES.iter().map(|route| (route.0, route.1)).collect();
    let mut ids = BTreeSet::new();
    for operation in operations::all() {
        let is_new = operation
            .route()
            .is_some_and(|route| missing.remove(&(route.0, route.1)));
        assert!(is_new && ids.insert(operation.id), "{}", operation.id);
    }
    assert!(missing.is_empty(), "add to operations.rs: {missing:?}");
    let paths: BTreeSet<_> = ROUTES.iter().map(|route| route.1).collect();
    assert_eq!(DOCUMENT["paths"].as_object().unwrap().len(), paths.len());
}

#[test]
fn every_reference_has_a_target() {
    for rest in JSON.split("\"$ref\":\"#").skip(1) {
        let (pointer, _) = rest.split_once('"').unwrap();
        assert!(DOCUMENT.pointer(pointer).is_some(), "{pointer}");
    }
}

#[test]
fn both_formats_contain_the_same() {
    let yaml: Value = serde_saphyr::from_str(YAML.as_deref().unwrap()).unwrap();
    assert_eq!(yaml, *DOCUMENT);
}

#[tokio::test]
async fn the_documentation_needs_no_key_and_no_script() {
    let tailnet = TestTailnet::new().await;
    for path in ["/openapi.json", "/openapi.yaml", "/docs"] {
        let (response, _) = tailnet.send(Access::ApiKey, "GET", path, &[], None).await;
        assert_eq!(response.status(), 200, "{path}");
    }
    let body = page::page(&DOCUMENT).into_response().into_body();
    let html = to_bytes(body, usize::MAX).await.unwrap();
    let html = String::from_utf8_lossy(&html);
    assert!(html.contains("GET /api/v1/node/{nodeId}") && html.contains("nodes: [Node]"));
    assert!(!html.contains("<script"));
}
