//! Decoding of paths, queries and JSON bodies, with errors that name the invalid part.
//!
//! Unknown fields are ignored and null counts as absent: clients of several headscale versions send
//! both.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::str::FromStr;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Query;
use axum::http::Uri;
use hydrascale_api_types::{NoBody, ROLES, Route};
use hydrascale_state::{UserRole, profile_text_problem};
use hydrascale_types::parse_go_bool;
use serde::de::{DeserializeOwned, IntoDeserializer as _};
use tokio::time::timeout;

use super::dry_run;
use super::error::{ApiError, ApiResult, ErrorKind};

/// Time limit for receiving a body. It is below the timeout of the request, whose error leaves open
/// whether a change was made.
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// Body of the type `In` that has not been read yet.
pub(super) struct RawBody<In> {
    body: Body,
    route: &'static Route,
    content: PhantomData<fn() -> In>,
}

impl<In> RawBody<In> {
    pub(super) const fn new(body: Body, route: &'static Route) -> Self {
        Self { body, route, content: PhantomData }
    }

    /// Reads the body within the size limit of its endpoint, and within a time limit.
    pub(super) async fn bytes(self) -> ApiResult<Bytes> {
        read_bytes(self.body, self.route.body_bytes_max).await
    }

    /// Like [`Self::bytes`], for a body so large that it may need all the time of its request.
    pub(super) async fn slow_bytes(self) -> ApiResult<Bytes> {
        let limit = self.route.body_bytes_max;
        to_bytes(self.body, limit).await.map_err(|_| too_large(limit))
    }

    /// Decodes the body as JSON. An absent body counts as `{}`, unless the endpoint requires one.
    pub(super) async fn json(self) -> ApiResult<In>
    where
        In: DeserializeOwned + 'static,
    {
        let route = self.route;
        let is_unused = TypeId::of::<In>() == TypeId::of::<NoBody>();
        let is_skipped = is_unused && !route.permission.has_effect();
        let bytes = if is_skipped { Bytes::new() } else { self.bytes().await? };
        dry_run::check_body(route, &bytes)?;
        // Some clients send a body to endpoints that have none, so it is not decoded.
        if is_unused {
            return In::deserialize(().into_deserializer())
                .map_err(|error| invalid_body(&error, "."));
        }
        if route.requires_body && bytes.trim_ascii().is_empty() {
            let detail = "the body is empty; send {} to delete all values";
            return Err(ApiError::bad_request(detail).at("body"));
        }
        parse_json(&bytes)
    }
}

/// Reads a body of at most `limit` bytes, within a time limit.
pub(super) async fn read_bytes(body: Body, limit: usize) -> Result<Bytes, ApiError> {
    let read = timeout(BODY_TIMEOUT, to_bytes(body, limit)).await;
    read.ok().and_then(Result::ok).ok_or_else(|| too_large(limit))
}

pub(super) fn too_large(limit: usize) -> ApiError {
    let detail = format!("the body is incomplete or longer than {limit} bytes");
    ApiError::new(ErrorKind::TooLarge, detail)
}

fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let bytes: &[u8] = if bytes.trim_ascii().is_empty() { b"{}" } else { bytes };
    // serde would also take an array for a struct.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(ApiError::bad_request("invalid body: must be a JSON object").at("body"));
    }
    let mut reader = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut reader)
        .map_err(|error| invalid_body(error.inner(), &error.path().to_string()))?;
    reader.end().map_err(|error| invalid_body(&error, "."))?;
    Ok(value)
}

/// Creates the error for the value at `path`, which is a dot for the whole body.
fn invalid_body(error: &serde_json::Error, path: &str) -> ApiError {
    let text = error.to_string();
    let missing = text.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
    let path = Some(path).filter(|path| *path != "." && error.is_data());
    let parts: Vec<&str> = [Some("body"), path, missing].into_iter().flatten().collect();
    // Both can contain text of the caller, and the location is logged.
    let location = format!("{:.128}", parts.join("."));
    let problem = match (error.is_data(), text.rsplit_once(" at line ")) {
        (true, Some((problem, _))) => plain_problem(problem),
        (false, _) | (true, None) => text.clone(),
    };
    ApiError::bad_request(format!("invalid body: {problem:.512}")).at(location)
}

/// Replaces serde's words for a value of the wrong kind, which name the types of Rust.
fn plain_problem(problem: &str) -> String {
    let expected = problem.rsplit_once(", expected ").filter(|_| problem.starts_with("invalid "));
    let kind = match expected.map(|(_, kind)| kind) {
        Some("u8") => "a whole number from 0 to 255",
        Some("u16") => "a whole number from 0 to 65535",
        Some("u32") => "a whole number from 0 to 4294967295",
        Some("u64" | "usize") => "a whole number, 0 or more",
        Some("i32" | "i64") => "a whole number",
        Some("a sequence") => "a list",
        Some("a boolean") => "true or false",
        Some(kind) if kind == "a map" || kind.starts_with("struct ") => "an object",
        Some(kind) => kind,
        None => return problem.to_owned(),
    };
    format!("the value must be {kind}")
}

/// Query parameters of a request; of a repeated name, the first value counts.
pub(super) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) fn of(uri: &Uri) -> Result<Self, ApiError> {
        let mut params = BTreeMap::new();
        for (name, value) in query_pairs(uri)? {
            params.entry(name).or_insert(value);
        }
        Ok(Self(params))
    }

    /// Returns the value of a parameter; an empty one counts as absent.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns an id; `0` counts as absent.
    pub(super) fn id(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.text(name)
            .map(|text| parse_id(text, &format!("query.{name}")))
            .transpose()
            .map(|id| id.filter(|id| *id != 0))
    }

    /// Returns a flag; an absent one is false.
    pub(super) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        Ok(self.optional_flag(name)?.unwrap_or_default())
    }

    /// Returns a flag in any of Go's spellings: gitops-pusher sends `1`, and Python `True`.
    pub(super) fn optional_flag(&self, name: &str) -> Result<Option<bool>, ApiError> {
        self.read(name, "true or false", parse_go_bool)
    }

    /// Returns a value of another type; `expected` describes its format.
    pub(super) fn parsed<T: FromStr>(
        &self,
        name: &str,
        expected: &str,
    ) -> Result<Option<T>, ApiError> {
        self.read(name, expected, |text| text.parse().ok())
    }

    fn read<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, ApiError> {
        let parse = |text: &str| {
            parse(text).ok_or_else(|| {
                let shown: String = text.chars().take(64).collect();
                ApiError::bad_request(format!("invalid {name} {shown:?}: must be {expected}"))
                    .at(format!("query.{name}"))
            })
        };
        self.text(name).map(parse).transpose()
    }
}

/// Returns the names and values of a query, including repeated names.
pub(super) fn query_pairs(uri: &Uri) -> ApiResult<Vec<(String, String)>> {
    let invalid = |_| ApiError::bad_request("the query string is invalid").at("query");
    Query::try_from_uri(uri).map(|Query(pairs)| pairs).map_err(invalid)
}

/// Parses an id from a path, query or body.
pub(super) fn parse_id(text: &str, location: &str) -> Result<u64, ApiError> {
    u64::from_str(text).map_err(|_| {
        let shown: String = text.chars().take(64).collect();
        ApiError::bad_request(format!("invalid id {shown:?}: must be a whole number")).at(location)
    })
}

/// Validates an optional text that is stored and shown to people.
pub(super) fn checked_text(text: Option<String>, location: &str) -> Result<String, ApiError> {
    let text = text.unwrap_or_default();
    match profile_text_problem(&text) {
        Some(problem) => Err(ApiError::bad_request(problem).at(location)),
        None => Ok(text),
    }
}

/// Parses the name of a role.
pub(super) fn parse_role(text: &str, location: &str) -> Result<UserRole, ApiError> {
    let found = ROLES.iter().find(|(name, _)| *name == text);
    found.map(|(_, role)| *role).ok_or_else(|| {
        let shown: String = text.chars().take(64).collect();
        let names = ROLES.map(|(name, _)| name).join(", ");
        ApiError::bad_request(format!("invalid role {shown:?}: must be one of {names}"))
            .at(location)
    })
}
