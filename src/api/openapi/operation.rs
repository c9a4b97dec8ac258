//! Description of one route.

use std::collections::BTreeMap;
use std::iter::once;

use hydrascale_api_types::dry_run::DRY_RUN;
use hydrascale_api_types::parameter::{Kind, Parameter, Place};
use hydrascale_api_types::{BodySchema, Method, Operation, Permission, Route, V2};
use serde_json::{Value, json};

/// Status, name and description of the error responses.
#[rustfmt::skip]
pub(super) const ERRORS: [(u16, &str, &str); 13] = [
    (400, "BadRequest", "A value is invalid, or the state forbids the change."),
    (401, "Unauthorized", "The API key is missing, invalid or expired."),
    (403, "Forbidden", "The caller lacks a permission."),
    (404, "NotFound", "The object does not exist."),
    (409, "Conflict", "The object already exists, or is not available."),
    (412, "PreconditionFailed", "If-Match or If-Effects is outdated."),
    (413, "TooLarge", "The body is too large."),
    (429, "TooManyRequests", "A limit was reached; nothing has changed."),
    (500, "Internal", "The replica had an internal error."),
    (501, "NotImplemented", "The request needs a feature that this server lacks."),
    (502, "BadGateway", "The node's client did not execute the request."),
    (503, "Unavailable", "There is no leader, or the replica lags; nothing has changed."),
    (504, "OutcomeUnknown", "The change may have been made; check before you retry."),
];

/// Schemas by name.
#[derive(Default)]
pub(super) struct Schemas(pub(super) BTreeMap<String, Value>);

impl Schemas {
    /// Adds the schema of a body and its parts, and returns a reference to it.
    pub(super) fn add(&mut self, name: &str, schema: BodySchema) -> Value {
        for (name, schema) in once((name.to_owned(), schema.body)).chain(schema.parts) {
            let schema = json!(schema);
            debug_assert!(
                self.0.get(&name).is_none_or(|known| *known == schema),
                "two types have the schema name {name}"
            );
            self.0.insert(name, schema);
        }
        json!({"$ref": format!("#/components/schemas/{name}")})
    }
}

/// Adds a route to the paths of the document, if it has an OpenAPI operation.
pub(super) fn add(route: &Route, paths: &mut Value, schemas: &mut Schemas) {
    let Some(Operation { id, summary, request, response }) = route.openapi else {
        return;
    };
    let name = id[..1].to_uppercase() + &id[1..];
    let mut content = |schema, suffix: &str| {
        let schema = schemas.add(&format!("{name}{suffix}"), schema);
        json!({"application/json": {"schema": schema}})
    };
    // The policy is the only body of API v2 that has no type of its own.
    let policy = json!({
        "application/hujson": {"schema": {"type": "string"}},
        "application/json": {"schema": {"type": "object"}},
    });
    let takes_policy = route.method == Method::Post && tag(route) == "acl";
    let request = match request() {
        Some(schema) => Some(content(schema, "Request")),
        None if id == "restoreTailnet" => Some(json!({"application/octet-stream": {}})),
        None => takes_policy.then(|| policy.clone()),
    };
    let success = match response() {
        Some(schema) => content(schema, "Response"),
        None if route.prefix == V2 => policy,
        None => json!({"application/octet-stream": {}}),
    };
    let mut responses = json!({});
    responses[route.status.to_string()] = json!({"description": "Success.", "content": success});
    for (status, name, _) in ERRORS {
        if can_fail_with(route, request.is_some(), status) {
            responses[status.to_string()]["$ref"] = format!("#/components/responses/{name}").into();
        }
    }
    let mut operation = json!({
        "operationId": id, "summary": summary, "description": permission(route),
        "tags": [tag(route)], "deprecated": route.is_deprecated,
        "parameters": parameters(route), "responses": responses,
    });
    if let Some(content) = request {
        operation["requestBody"]["content"] = content;
    }
    let names = route.parameter_names(Place::Path);
    let path = route.fill(names.map(|name| format!("{{{name}}}")));
    if route.supports_dry_run() {
        let dry_run = path.replacen(route.prefix, &format!("{}{DRY_RUN}", route.prefix), 1);
        operation["description"] = format!("{} Dry run: {dry_run}.", permission(route)).into();
        operation["x-dry-run"] = dry_run.into();
    }
    paths[path][route.method.as_str().to_lowercase()] = operation;
}

/// Returns the group of a route: the first segment of its path after the tailnet, if there is one.
fn tag(route: &Route) -> &str {
    let path = route.path.trim_start_matches("/tailnet/{tailnet}");
    path.split('/').nth(1).unwrap_or("tailnet")
}

fn permission(route: &Route) -> String {
    use Permission::{ReadKeys, ReadOwn, WriteClients, WriteKeys, WriteOwn};
    if matches!(route.permission, ReadKeys | WriteKeys | WriteClients) {
        return "Needs the permission for the type of the key.".to_owned();
    }
    if matches!(route.permission, Permission::WriteSections) {
        return "Needs the permission to read each section, and to write those that change."
            .to_owned();
    }
    if matches!(route.permission, Permission::Undo) {
        return "Needs the permission logs:configuration:read, and the permission for each change."
            .to_owned();
    }
    let is_own = matches!(route.permission, ReadOwn(_) | WriteOwn(_));
    match route.permission.rights().scopes().as_slice() {
        [] if is_own => "Needs a signed-in user.".to_owned(),
        scopes if is_own => format!(
            "Needs the permission {}, unless the request concerns the signed-in user.",
            scopes.join(", ")
        ),
        [] => "Any valid key is enough.".to_owned(),
        scopes => format!("Needs the permission {}.", scopes.join(", ")),
    }
}

fn can_fail_with(route: &Route, has_body: bool, status: u16) -> bool {
    match status {
        412 if route.supports_dry_run() => true,
        412 => route.parameters.iter().any(|parameter| parameter.name == "If-Match"),
        413 => has_body,
        501 => route.prefix == V2,
        502 => route.path.contains("}/debug/"),
        _ => true,
    }
}

fn parameters(route: &Route) -> Vec<Value> {
    let mut all: Vec<Value> = route.parameters.iter().map(parameter).collect();
    if route.method == Method::Get {
        let common = |name| json!({"$ref": format!("#/components/parameters/{name}")});
        all.extend(["Consistency", "MinIndex"].map(common));
    }
    all
}

fn parameter(parameter: &Parameter) -> Value {
    let schema = match parameter.kind {
        Kind::Text => json!({"type": "string"}),
        Kind::Id => json!({"type": "string", "pattern": "^[0-9]+$", "examples": ["1"]}),
        Kind::Flag => json!({"type": "boolean"}),
        Kind::DateTime => json!({"type": "string", "format": "date-time"}),
        Kind::Count => json!({"type": "integer", "minimum": 1}),
        Kind::OneOf(values) => json!({"type": "string", "enum": values}),
    };
    let mut json = json!({
        "name": parameter.name, "in": parameter.place, "description": parameter.description,
        "schema": schema,
    });
    if parameter.is_required {
        json["required"] = true.into();
    }
    json
}
