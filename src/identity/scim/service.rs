//! Authentication, limits and routing of requests.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{self, Path, Request, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use hydrascale_cluster::{Attempt, AuditEvent, Cluster};
use hydrascale_config::{OidcConfig, ProviderConfig};
use hydrascale_net::acceptor::{Connection, tenant_of};
use hydrascale_net::client_address::{ClientAddress, report_refusal};
use hydrascale_net::reloadable::Reloadable;
use hydrascale_runtime::cpu_share::is_on_own_threads;
use serde_json::{Map, Value};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::call::{AuditedCluster, Call, parse_id};
use super::error::{ScimError, respond};
use super::limits::{BODY_BYTES_MAX, Limit, REQUEST_TIMEOUT, REQUESTS_MAX, ScimMetrics};
use super::query::{self, Query};
use super::schema::ResourceType::{self, Group, User};
use super::token::{self, CachedToken};
use super::{discovery, groups, patch, users};

/// Returns the routes below `/scim/v2`.
pub fn router(
    server_url: &str,
    providers: Reloadable<Providers>,
    cluster: &Cluster,
    metrics: &ScimMetrics,
) -> Router {
    let service = Service {
        cluster: cluster.clone(),
        base: format!("{server_url}/scim/v2"),
        providers,
        metrics: metrics.clone(),
    };
    Router::new().route("/scim/v2/{*path}", any(serve)).with_state(Arc::new(service))
}

struct Service {
    cluster: Cluster,
    base: String,
    providers: Reloadable<Providers>,
    metrics: ScimMetrics,
}

/// Identity providers with their tokens and limits. Equal if their configurations are.
pub struct Providers(Vec<Provider>);

struct Provider {
    config: Arc<ProviderConfig>,
    token: CachedToken,
    permits: Arc<Semaphore>,
}

impl Providers {
    /// Creates the providers; their tokens are read at the first request.
    pub fn new(config: &OidcConfig) -> Self {
        let providers = config.providers.iter().map(|provider| Provider {
            config: Arc::new(provider.clone()),
            token: CachedToken::default(),
            permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
        });
        Self(providers.collect())
    }

    /// Returns the provider of the token. A token that two providers share is valid for neither.
    async fn authenticate(&self, headers: &HeaderMap) -> Option<&Provider> {
        let presented = token::presented(headers)?;
        let mut owners = Vec::new();
        for provider in &self.0 {
            if let Some(scim) = &provider.config.scim
                && provider.token.read(&scim.token).await == Some(presented)
            {
                owners.push(provider);
            }
        }
        owners.pop().filter(|_| owners.is_empty())
    }

    fn configs(&self) -> impl Iterator<Item = &ProviderConfig> {
        self.0.iter().map(|provider| &*provider.config)
    }
}

impl PartialEq for Providers {
    fn eq(&self, other: &Self) -> bool {
        self.configs().eq(other.configs())
    }
}

async fn serve(
    State(service): State<Arc<Service>>,
    path: Result<Path<String>, PathRejection>,
    request: Request,
) -> Response {
    let is_read = request.method() == Method::GET;
    let mut event = AuditEvent {
        actor: String::new(),
        source: request.extensions().get::<ClientAddress>().map(|address| address.0),
        action: "scim.authenticate".to_owned(),
        target: format!("{} {}", request.method(), request.uri().path()),
    };
    let providers = service.providers.get();
    let result = match providers.authenticate(request.headers()).await {
        Some(provider) => {
            event.actor = format!("scim:{}", provider.config.name);
            event.action = "scim.request".to_owned();
            if let Some(connection) = request.extensions().get::<Connection>() {
                service.record_connection(connection, &event.actor);
            }
            let path = path.map(|path| path.0).unwrap_or_default();
            service.run(provider, path, request, event.clone()).await
        }
        None => {
            report_refusal(request.extensions(), &ScimError::Token);
            Err(ScimError::Token)
        }
    };
    let response = result.unwrap_or_else(|error| {
        if let ScimError::Limit(limit, _) = &error {
            service.metrics.limit_hit(*limit);
        }
        // Providers look for resources that do not exist in normal operation.
        let (status, _) = error.kind();
        if status.is_client_error() && !(is_read && status == StatusCode::NOT_FOUND) {
            service.cluster.audit_refusal(event, &error.to_string());
        }
        error.into_response()
    });
    service.metrics.responded(response.status().as_u16());
    response
}

impl Service {
    /// Authenticates a connection for the time of a request. The connection limiter cannot check the token
    /// again, because that may be in a file.
    fn record_connection(&self, connection: &Connection, actor: &str) {
        let tenant = tenant_of(self.cluster.state().id());
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        connection.permit.authenticate_while(tenant, actor, move || Instant::now() < deadline);
    }

    /// Runs a request off the runtime's workers: a large group or a search would delay map streams.
    async fn run(
        self: &Arc<Self>,
        provider: &Provider,
        path: String,
        request: Request,
        event: AuditEvent,
    ) -> Result<Response, ScimError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let late = |_| {
            let detail = format!("the request took more than {REQUEST_TIMEOUT:?}; try again");
            ScimError::Limit(Limit::Time, detail)
        };
        let permit = Arc::clone(&provider.permits).acquire_owned();
        let permit = timeout_at(deadline, permit).await.map_err(late)?;
        let service = Arc::clone(self);
        let provider = Arc::clone(&provider.config);
        if is_on_own_threads() {
            let routed = Box::pin(self.route(provider, &path, request, event));
            return timeout_at(deadline, routed).await.map_err(late)?;
        }
        // The thread ends when this future is dropped, so that it cannot delay a shutdown.
        let stop = CancellationToken::new();
        let _guard = stop.clone().drop_guard();
        let thread = spawn_blocking(move || {
            let _permit = permit;
            let routed = service.route(provider, &path, request, event);
            Handle::current().block_on(stop.run_until_cancelled(routed))
        });
        let result = timeout_at(deadline, thread).await.map_err(late)?;
        let aborted = || ScimError::Unavailable("the request was aborted; try again".to_owned());
        result.ok().flatten().ok_or_else(aborted)?
    }

    async fn route(
        &self,
        provider: Arc<ProviderConfig>,
        path: &str,
        request: Request,
        event: AuditEvent,
    ) -> Result<Response, ScimError> {
        let (head, body) = request.into_parts();
        let path = path.trim_matches('/');
        let (endpoint, id) = path.split_once('/').unwrap_or((path, ""));
        let resource = match endpoint.to_ascii_lowercase().as_str() {
            "users" => User,
            "groups" => Group,
            other => return describe(&self.base, &head.method, other, id),
        };
        let body = read_body(&head.method, body).await?;
        let (method, id, query) = if head.method == Method::POST && id == ".search" {
            ("GET", "", Query::parse(resource, &body)?)
        } else {
            let params = extract::Query::<Map<String, Value>>::try_from_uri(&head.uri)
                .map_err(|error| ScimError::Syntax(error.body_text()))?;
            (head.method.as_str(), id, Query::parse(resource, &params)?)
        };
        let providers = self.providers.get();
        let query = Arc::new(query);
        let id = resource_id(resource, id)?;
        let handle = |attempt| {
            let call = Call {
                cluster: AuditedCluster::new(&self.cluster, attempt),
                provider: Arc::clone(&provider),
                issuers: providers.configs().map(|config| config.issuer.clone()).collect(),
                base: self.base.clone(),
                resource,
                query: Arc::clone(&query),
                event: event.clone(),
            };
            let body = &body;
            async move { dispatch(&call, method, id, body).await }
        };
        self.cluster.check_serving()?;
        if method == "GET" {
            let state = self.cluster.linearizable().await?;
            return handle(Attempt::current(&self.cluster, state)).await;
        }
        self.cluster.attempt(handle).await?
    }
}

async fn dispatch(
    call: &Call,
    method: &str,
    id: Option<u64>,
    body: &Map<String, Value>,
) -> Result<Response, ScimError> {
    call.check_token()?;
    match (call.resource, method, id) {
        (User, "GET", None) => Ok(users::list(call)),
        (User, "POST", None) => users::create(call, body).await,
        (User, "GET", Some(id)) => users::show(call, id, StatusCode::OK),
        (User, "PUT", Some(id)) => users::replace(call, id, body).await,
        (User, "PATCH", Some(id)) => users::patch(call, id, body).await,
        (User, "DELETE", Some(id)) => users::delete(call, id).await,
        (Group, "GET", None) => Ok(groups::list(call)),
        (Group, "POST", None) => groups::create(call, body).await,
        (Group, "GET", Some(id)) => groups::show(call, id, StatusCode::OK),
        (Group, "PUT", Some(id)) => groups::replace(call, id, body).await,
        (Group, "PATCH", Some(id)) => groups::patch(call, id, &patch::parse(Group, body)?).await,
        (Group, "DELETE", Some(id)) => groups::delete(call, id).await,
        _ => Err(ScimError::Method),
    }
}

/// Responds for all endpoints except users and groups.
fn describe(base: &str, method: &Method, endpoint: &str, id: &str) -> Result<Response, ScimError> {
    let select =
        |documents: Vec<Value>| match documents.iter().find(|document| document["id"] == id) {
            Some(document) => Ok(respond(StatusCode::OK, document)),
            None if id.is_empty() => Ok(query::list(documents.len(), 1, &documents)),
            None => Err(ScimError::not_found("document", id)),
        };
    let response = match endpoint {
        "serviceproviderconfig" => {
            respond(StatusCode::OK, &discovery::service_provider_config(base))
        }
        "resourcetypes" => select(discovery::resource_types(base))?,
        "schemas" => select(discovery::schemas(base))?,
        "bulk" => return Err(ScimError::Unsupported("/Bulk")),
        "me" => return Err(ScimError::Unsupported("/Me")),
        ".search" => return Err(ScimError::Unsupported("a search in all types of resources")),
        _ => return Err(ScimError::not_found("endpoint", endpoint)),
    };
    (method == Method::GET).then_some(response).ok_or(ScimError::Method)
}

fn resource_id(resource: ResourceType, text: &str) -> Result<Option<u64>, ScimError> {
    match parse_id(text) {
        None if !text.is_empty() => Err(ScimError::not_found(resource.name(), text)),
        id => Ok(id),
    }
}

async fn read_body(method: &Method, body: Body) -> Result<Map<String, Value>, ScimError> {
    if ![Method::POST, Method::PUT, Method::PATCH].contains(method) {
        return Ok(Map::new());
    }
    let bytes = to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| {
        let detail = format!("the body is incomplete or longer than {BODY_BYTES_MAX} bytes");
        ScimError::Limit(Limit::Body, detail)
    })?;
    let repaired = |_| serde_json::from_slice(&without_surrogates(&bytes));
    // The text of the decoder's error can repeat the body, which may contain a password.
    serde_json::from_slice(&bytes).or_else(repaired).map_err(|error| {
        let line = error.line();
        let column = error.column();
        ScimError::Syntax(format!(
            "the body is not a JSON object: see line {line}, column {column}"
        ))
    })
}

/// Replaces escaped surrogates with U+FFFD. JSON allows unpaired ones but the decoder does not, so
/// half an emoji in a profile would fail a deactivation.
fn without_surrogates(json: &[u8]) -> Vec<u8> {
    let mut json = json.to_vec();
    let mut at = 0;
    while at < json.len() {
        if let [b'\\', b'u', b'd' | b'D', b'8'..=b'f', _, _, ..] = json[at..] {
            json[at..at + 6].copy_from_slice(br"\ufffd");
        }
        at += if json[at] == b'\\' { 2 } else { 1 };
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn half_an_emoji_does_not_fail_a_request() {
        let body = Body::from(r#"{"title": "\ud83d \\ud83d \ud55c"}"#);
        let body = read_body(&Method::PUT, body).await.unwrap();
        assert_eq!(body["title"], "\u{fffd} \\ud83d \u{d55c}");
    }
}
