//! OpenAPI 3.1 document of the REST API v1, and its page. Both are public, as in headscale.
//!
//! The operations and their schemas are derived from the endpoints that the router serves.

mod operation;
mod page;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use hydrascale_api_types::BodySchema;
use serde_json::{Value, json};

use self::operation::{ERRORS, Schemas};
use super::error::{ApiError, ErrorKind, Problem};
use super::routes::SERVED;

const DESCRIPTION: &str = "headscale's REST API v1, and the administration of the cluster. Any \
    replica answers. Send an API key as \"Authorization: Bearer KEY\". In requests, unknown fields \
    are ignored.";

static DOCUMENT: LazyLock<Value> = LazyLock::new(document);
static JSON: LazyLock<String> = LazyLock::new(|| DOCUMENT.to_string());
static YAML: LazyLock<Option<String>> = LazyLock::new(|| serde_saphyr::to_string(&*DOCUMENT).ok());

pub(super) fn routes() -> Router {
    let json = || async { ([(CONTENT_TYPE, "application/json")], JSON.as_str()) };
    let moved = "there is no Swagger 2.0 document; use /api/v1/openapi.json";
    Router::new()
        .route("/api/v1/openapi.json", get(json))
        .route("/api/v1/openapi.yaml", get(yaml))
        .route("/api/v1/docs", get(|| async { page::page(&DOCUMENT) }))
        .route("/swagger", get(Redirect::temporary("/api/v1/docs")))
        .route(
            "/swagger/v1/openapiv2.json",
            get(ApiError::not_found(moved)),
        )
}

async fn yaml() -> Response {
    match YAML.as_deref() {
        Some(text) => ([(CONTENT_TYPE, "application/yaml")], text).into_response(),
        None => ApiError::new(ErrorKind::Internal, "cannot encode the document").into_response(),
    }
}

fn document() -> Value {
    let mut schemas = Schemas::default();
    let problem = BodySchema::of::<Problem>().map(|it| schemas.add("Problem", it));
    let mut paths = json!({});
    for route in SERVED.iter() {
        operation::add(route, &mut paths, &mut schemas);
    }
    let mut responses = json!({});
    for (status, name, description) in ERRORS {
        let content = json!({"application/problem+json": {"schema": problem}});
        responses[name] = json!({"description": description, "content": content});
        if matches!(status, 429 | 503) {
            responses[name]["headers"]["Retry-After"] = json!({
                "description": "Seconds to wait.", "required": true, "schema": {"type": "integer"},
            });
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Hydrascale API", "version": "v1", "description": DESCRIPTION},
        "security": [{"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": schemas.0,
            "responses": responses,
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
            "parameters": {
                "Consistency": {
                    "name": "consistency", "in": "query",
                    "description": "stale reads the state of the replica, also without a leader.",
                    "schema": {"type": "string", "enum": ["linearizable", "stale"]},
                },
                "MinIndex": {
                    "name": "X-Raft-Min-Index", "in": "header",
                    "description": "X-Raft-Applied-Index of an earlier response to wait for.",
                    "schema": {"type": "integer", "format": "int64", "minimum": 0},
                },
            },
        },
    })
}
