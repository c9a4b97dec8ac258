//! gRPC service `headscale.v1.HeadscaleService`.
//!
//! A call is translated into a request to the router of the REST API v1, and the response back.
//! Both APIs therefore have the same credentials, rights, limits, audit records and refusals.

mod methods;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Path, Request, State};
use axum::http::HeaderValue;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use hydrascale_api_types::Route;
use hydrascale_api_types::apikeys::{KeysResponse, LIST_API_KEYS};
use hydrascale_api_types::session::GET_SESSION;
use hydrascale_net::acceptor::Connection;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_net::metrics::family_with;
use hydrascale_proto::HEADSCALE_DESCRIPTORS;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prost_reflect::{DescriptorPool, MessageDescriptor, ServiceDescriptor};
use serde_json::Value;
use tokio::sync::Semaphore;
use tonic::Code;
use tower::ServiceExt;

use self::methods::{Fields, build_request, find_route};
use super::blocking::run_blocking;
use super::error::{ApiError, ErrorKind};
use super::limits::Admission;
use super::{APPLIED_INDEX, LocalUser, Preliminary};

const SERVICE: &str = "headscale.v1.HeadscaleService";
/// Maximum number of responses of a listener that are being converted; further ones wait. Each may
/// be a list of all nodes.
const CALLS_MAX: usize = 32;
/// Size of a JSON response above which it is converted on a blocking thread.
const LARGE_BYTES: usize = 16 * 1024;
/// Maximum number of these threads; a conversion needs several times the memory of its input.
const CONVERSIONS_MAX: usize = 2;

/// Returns the routes of the service. `rest` is the listener's [`super::router`].
pub fn router(rest: Router, metrics: &GrpcMetrics) -> Router {
    let service = Service {
        rest,
        descriptor: descriptor(),
        metrics: metrics.clone(),
        calls: Semaphore::new(CALLS_MAX),
        conversions: Arc::new(Semaphore::new(CONVERSIONS_MAX)),
    };
    Router::new()
        .route(&format!("/{SERVICE}/{{method}}"), post(handle))
        .with_state(Arc::new(service))
}

/// Returns the routes of server reflection, which have no authentication.
pub fn reflection() -> Router {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(HEADSCALE_DESCRIPTORS)
    };
    let path =
        |version| format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
    let valid = "the build has compiled the descriptors";
    Router::new()
        .route_service(&path("v1"), builder().build_v1().expect(valid))
        .route_service(&path("v1alpha"), builder().build_v1alpha().expect(valid))
}

fn descriptor() -> ServiceDescriptor {
    let pool = DescriptorPool::decode(HEADSCALE_DESCRIPTORS).ok();
    pool.and_then(|pool| pool.get_service_by_name(SERVICE))
        .expect("the build has compiled the service")
}

struct Service {
    rest: Router,
    descriptor: ServiceDescriptor,
    metrics: GrpcMetrics,
    calls: Semaphore,
    conversions: Arc<Semaphore>,
}

/// Error response of the REST API.
struct Refused(Box<Response>);

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Self {
        Self(Box::new(error.into_response()))
    }
}

async fn handle(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
    request: Request,
) -> Response {
    let (code, response) = match service.call(&name, request).await {
        Ok(response) => (Code::Ok, response),
        Err(Refused(refusal)) => {
            let (head, body) = refusal.into_parts();
            let mut status = wire::status(&to_bytes(body, usize::MAX).await.unwrap_or_default());
            if let Some(wait) = head.headers.get(RETRY_AFTER) {
                status.metadata_mut().as_mut().insert(RETRY_AFTER, wait.clone());
            }
            (status.code(), status.into_http())
        }
    };
    let known = find_route(&name).and_then(|route| route.grpc);
    service.metrics.calls(known.unwrap_or("unknown"), code).inc();
    response
}

fn copy_extension<T: Clone + Send + Sync + 'static>(from: &Parts, to: &mut Request) {
    if let Some(value) = from.extensions.get::<T>() {
        to.extensions_mut().insert(value.clone());
    }
}

impl Service {
    async fn call(&self, name: &str, request: Request) -> Result<Response, Refused> {
        let method = self.descriptor.methods().find(|method| method.name() == name);
        let Some((route, method)) = find_route(name).zip(method) else {
            let detail = "there is no such method: this server has the gRPC API of headscale 0.29";
            return Err(ApiError::new(ErrorKind::MethodNotAllowed, detail).into());
        };
        let (call, body) = request.into_parts();
        // Before the message is read, so that unknown callers occupy no memory. The unread response
        // counts as an open request of the caller.
        let mut preliminary = call.clone();
        preliminary.extensions.insert(Preliminary);
        let session = self.start(&preliminary, &GET_SESSION.route, Fields::new()).await?;
        let mut fields = wire::read(method.input(), body).await?;
        drop(session);
        if name == "DeleteApiKey"
            && !fields.contains_key("prefix")
            && let Some(id) = fields.remove("id")
        {
            // The prefix of a key never changes, but this replica may not know a new key yet.
            let known = self.key_prefix(&preliminary, &id).await.ok();
            let prefix = match known {
                Some(prefix) => prefix,
                None => self.key_prefix(&call, &id).await?,
            };
            fields.insert("prefix".to_owned(), prefix);
        }
        let (head, body) = self.start(&call, route, fields).await?.into_parts();
        // Not earlier: a call that waits for a limit of its caller must not delay other callers.
        let _slot = self.calls.acquire().await;
        let mut message = self.convert(method.output(), read_json(body).await?).await?;
        if let Some(admission) = head.extensions.get::<Arc<Admission>>() {
            message = admission.attach(message);
        }
        let mut response = wire::response(message);
        if let Some(index) = head.headers.get(APPLIED_INDEX) {
            response.headers_mut().insert(APPLIED_INDEX, index.clone());
        }
        Ok(response)
    }

    /// Sends a REST request with the metadata and the address of `call`.
    async fn start(
        &self,
        call: &Parts,
        route: &Route,
        fields: Fields,
    ) -> Result<Response, Refused> {
        let mut request = build_request(route, fields)?;
        let headers = request.headers_mut();
        headers.clone_from(&call.headers);
        headers.remove(CONTENT_LENGTH);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        copy_extension::<ClientAddress>(call, &mut request);
        copy_extension::<Preliminary>(call, &mut request);
        copy_extension::<Connection>(call, &mut request);
        copy_extension::<ConnectInfo<LocalUser>>(call, &mut request);
        let Ok(response) = self.rest.clone().oneshot(request).await;
        if !response.status().is_success() {
            return Err(Refused(Box::new(response)));
        }
        Ok(response)
    }

    /// Returns the prefix of an API key: REST cannot delete a key by its id.
    async fn key_prefix(&self, call: &Parts, id: &Value) -> Result<Value, Refused> {
        let list = self.start(call, &LIST_API_KEYS.route, Fields::new()).await?;
        let list = read_json(list.into_body()).await?;
        let list: KeysResponse = serde_json::from_slice(&list).map_err(wire::internal)?;
        let wanted = id.as_str().and_then(|id| id.parse::<u64>().ok());
        let key = list.api_keys.into_iter().find(|key| Some(key.id) == wanted);
        let unknown = || ApiError::not_found(format!("API key not found: no id {id}"));
        Ok(key.ok_or_else(unknown)?.prefix.into())
    }

    async fn convert(&self, kind: MessageDescriptor, json: Bytes) -> Result<Bytes, ApiError> {
        if json.len() <= LARGE_BYTES {
            return wire::encode(kind, &json);
        }
        let slot = Arc::clone(&self.conversions).acquire_owned().await;
        run_blocking(move || {
            let _slot = slot;
            wire::encode(kind, &json)
        })
        .await?
    }
}

async fn read_json(body: Body) -> Result<Bytes, ApiError> {
    to_bytes(body, usize::MAX).await.map_err(wire::internal)
}

hydrascale_net::metrics! {
    /// Counters of calls.
    pub struct GrpcMetrics {
        calls: Family<CallLabels, Counter> = "grpc_calls", "Answered gRPC calls",
            family_with(&CallLabels::new("Health", Code::Ok));
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CallLabels {
    method: &'static str,
    code: String,
}

impl CallLabels {
    fn new(method: &'static str, code: Code) -> Self {
        let code = format!("{code:?}");
        Self { method, code }
    }
}

impl GrpcMetrics {
    fn calls(&self, method: &'static str, code: Code) -> Counter {
        self.calls.get_or_create_owned(&CallLabels::new(method, code))
    }
}
