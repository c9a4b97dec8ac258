//! Description of the routes that issue access tokens. They follow OAuth 2.0, and share neither
//! the authentication nor the bodies of the other routes.

use hydrascale_api_types::BodySchema;
use serde_json::{Value, json};

use super::operation::Schemas;
use crate::v2::oauth_token::{
    EXCHANGE_PATH, TOKEN_PATH, TokenProblem, TokenRequest, TokenResponse,
};

/// Path, operation id, summary and description.
pub(super) const ROUTES: [[&str; 4]; 2] = [
    [
        TOKEN_PATH,
        "createToken",
        "Get an access token for an OAuth client",
        "Needs client_secret, in the form or as the password of HTTP Basic authentication.",
    ],
    [
        EXCHANGE_PATH,
        "exchangeToken",
        "Get an access token for a federated identity",
        "Needs client_id and jwt.",
    ],
];

pub(super) fn add(paths: &mut Value, schemas: &mut Schemas) {
    let [request, response, problem] = [
        ("TokenRequest", BodySchema::of::<TokenRequest>()),
        ("TokenResponse", BodySchema::of::<TokenResponse>()),
        ("TokenProblem", BodySchema::of::<TokenProblem>()),
    ]
    .map(|(name, schema)| json!({"schema": schema.map(|schema| schemas.add(name, schema))}));
    for [path, id, summary, description] in ROUTES {
        paths[path]["post"] = json!({
            "operationId": id, "summary": summary, "description": description,
            "tags": ["oauth"], "security": [],
            "requestBody": {
                "required": true, "content": {"application/x-www-form-urlencoded": request},
            },
            "responses": {
                "200": {"description": "Success.", "content": {"application/json": response}},
                "default": {"description": "Refusal.", "content": {"application/json": problem}},
            },
        });
    }
}
