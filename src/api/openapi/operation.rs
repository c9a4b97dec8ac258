//! Description of one route.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use utoipa::ToSchema;

use super::super::route_table::{ROUTES, Route};

/// Status, name and description of the error responses.
#[rustfmt::skip]
pub(super) const ERRORS: [(u16, &str, &str); 12] = [
    (400, "BadRequest", "The value at errors[].location is invalid, or the state forbids the change."),
    (401, "Unauthorized", "The API key is missing, invalid or expired."),
    (403, "Forbidden", "The caller lacks a permission."),
    (404, "NotFound", "The object does not exist."),
    (409, "Conflict", "The object already exists, or is not available."),
    (412, "PreconditionFailed", "If-Match does not name the current version."),
    (413, "TooLarge", "The body is too large."),
    (429, "TooManyRequests", "A limit was reached; nothing has changed."),
    (500, "Internal", "The replica has a fault."),
    (502, "BadGateway", "The client of the node did not execute the request."),
    (503, "Unavailable", "There is no leader, or the replica lags; nothing has changed."),
    (504, "OutcomeUnknown", "The change may have been made; check before you retry."),
];

/// Schemas by name.
#[derive(Default)]
pub(super) struct Schemas(pub(super) BTreeMap<String, Value>);

impl Schemas {
    /// Adds the schema of a type and those that it contains, and returns a reference to it.
    pub(super) fn add<T: ToSchema>(&mut self, name: &str) -> Value {
        let mut all = vec![(name.to_owned(), T::schema())];
        T::schemas(&mut all);
        for (name, schema) in all {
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

type AddSchema = fn(&mut Schemas, &str) -> Value;

/// Type of a parameter.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    Id,
    Flag,
    Time,
    Count,
    OneOf(&'static [&'static str]),
}

impl Kind {
    fn schema(self) -> Value {
        match self {
            Self::Text => json!({"type": "string"}),
            Self::Id => json!({"type": "string", "pattern": "^[0-9]+$", "examples": ["1"]}),
            Self::Flag => json!({"type": "boolean"}),
            Self::Time => json!({"type": "string", "format": "date-time"}),
            Self::Count => json!({"type": "integer", "minimum": 1}),
            Self::OneOf(values) => json!({"type": "string", "enum": values}),
        }
    }
}

#[must_use]
pub(super) struct Operation {
    pub(super) id: &'static str,
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    parameters: Vec<Value>,
    body: Option<AddSchema>,
    /// `None` for a file.
    response: Option<AddSchema>,
    is_deprecated: bool,
}

impl Operation {
    /// Describes a route such as `GET /node/{nodeId}`. Path parameters are ids if their name says so.
    pub(super) fn new(route: &'static str, id: &'static str, summary: &'static str) -> Self {
        let (method, path) = route.split_once(' ').unwrap_or_default();
        let operation = Self {
            id,
            method,
            path,
            summary,
            parameters: Vec::new(),
            body: None,
            response: None,
            is_deprecated: false,
        };
        let names = path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        names.fold(operation, |operation, name| {
            let is_id = name == "id" || name.ends_with("Id");
            operation.path(name, if is_id { Kind::Id } else { Kind::Text }, "")
        })
    }

    pub(super) fn path(self, name: &str, kind: Kind, text: &str) -> Self {
        self.parameter("path", name, kind, text).required()
    }

    pub(super) fn query(self, name: &str, kind: Kind, text: &str) -> Self {
        self.parameter("query", name, kind, text)
    }

    pub(super) fn if_match(self) -> Self {
        self.parameter(
            "header",
            "If-Match",
            Kind::Text,
            "ETag of the version to replace.",
        )
    }

    /// Makes the last parameter mandatory.
    pub(super) fn required(mut self) -> Self {
        if let Some(parameter) = self.parameters.last_mut() {
            parameter["required"] = true.into();
        }
        self
    }

    pub(super) const fn deprecated(mut self) -> Self {
        self.is_deprecated = true;
        self
    }

    pub(super) fn takes<T: ToSchema>(mut self) -> Self {
        self.body = Some(Schemas::add::<T>);
        self
    }

    pub(super) fn returns<T: ToSchema>(mut self) -> Self {
        self.response = Some(Schemas::add::<T>);
        self
    }

    fn parameter(mut self, place: &str, name: &str, kind: Kind, text: &str) -> Self {
        let parameter =
            json!({"name": name, "in": place, "description": text, "schema": kind.schema()});
        self.parameters
            .retain(|known| known["name"] != name || known["in"] != place);
        self.parameters.push(parameter);
        self
    }

    /// Returns the entry of the route table, whose path parameters have other names.
    pub(super) fn route(&self) -> Option<&'static Route> {
        let parts = |path: &'static str| path.split('/').map(|part| part.split('{').next());
        ROUTES
            .iter()
            .find(|route| route.0 == self.method && parts(route.1).eq(parts(self.path)))
    }

    fn can_fail_with(&self, status: u16) -> bool {
        match status {
            412 => self.parameters.iter().any(|it| it["name"] == "If-Match"),
            413 => self.body.is_some(),
            502 => self.path.contains("}/debug/"),
            _ => true,
        }
    }

    pub(super) fn add_to(mut self, paths: &mut Value, schemas: &mut Schemas) {
        let name = self.id[..1].to_uppercase() + &self.id[1..];
        let mut content = |add: AddSchema, suffix: &str| json!({"application/json": {"schema": add(schemas, &format!("{name}{suffix}"))}});
        let success = match self.response {
            Some(add) => content(add, "Response"),
            None => json!({"application/octet-stream": {}}),
        };
        let mut responses = json!({"200": {"description": "Success.", "content": success}});
        for (status, name, _) in ERRORS.iter().filter(|error| self.can_fail_with(error.0)) {
            responses[status.to_string()]["$ref"] = format!("#/components/responses/{name}").into();
        }
        if self.method == "GET" {
            let common = |name| json!({"$ref": format!("#/components/parameters/{name}")});
            self.parameters
                .extend(["Consistency", "MinIndex"].map(common));
        }
        let scopes = self.route().map(|(.., need)| need.rights().scopes());
        let description = match scopes.unwrap_or_default().as_slice() {
            [] => "Any valid key is enough.".to_owned(),
            scopes => format!("Needs the permission {}.", scopes.join(", ")),
        };
        let mut operation = json!({
            "operationId": self.id, "summary": self.summary, "description": description,
            "tags": [self.path.split('/').nth(1)], "deprecated": self.is_deprecated,
            "parameters": self.parameters, "responses": responses,
        });
        if let Some(add) = self.body {
            operation["requestBody"]["content"] = content(add, "Request");
        }
        paths[format!("/api/v1{}", self.path)][self.method.to_lowercase()] = operation;
    }
}
