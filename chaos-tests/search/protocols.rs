//! Requests in the protocols beside the REST API: SCIM, gRPC and that of Tailscale clients.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::Request;
use hydrascale_api::ApiState;
use hydrascale_api::grpc::GrpcMetrics;
use hydrascale_cluster::Cluster;
use hydrascale_config::{Config, Environment};
use hydrascale_control::in_memory::{self, Identity};
use hydrascale_control::{Control, ControlMetrics, ControlOptions};
use hydrascale_identity::scim::{Providers, ScimMetrics};
use hydrascale_net::acceptor::Acceptor;
use hydrascale_net::clock::Clock;
use hydrascale_net::version::VersionInfo;
use hydrascale_proto::HEADSCALE_DESCRIPTORS;
use hydrascale_types::MachineKey;
use hydrascale_types::tailcfg::CURRENT_CAPVER;
use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, ServiceDescriptor};
use serde_json::Value;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::meter::Cost;
use crate::replica::Response;
use crate::{protobuf, script};

const SERVER_URL: &str = "https://hs.example.org";

/// headscale's gRPC service.
pub(crate) static GRPC_SERVICE: LazyLock<ServiceDescriptor> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(HEADSCALE_DESCRIPTORS).expect("the descriptors are valid");
    pool.get_service_by_name("headscale.v1.HeadscaleService").expect("the service is described")
});

/// Configuration with one identity provider.
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let environment = Environment::new([], Some("host".to_owned()));
    let file = "samples/scim.yaml";
    Config::from_text(&environment, Path::new(file), &script::read(file))
        .expect("the configuration is valid")
});

/// Sends a request to a router, and reads the whole response.
pub(crate) async fn exchange(routes: Router, request: Request<Body>) -> Response {
    let (head, body) = routes.oneshot(request).await?.into_parts();
    let bytes = to_bytes(body, usize::MAX).await?;
    ensure!(head.status.is_success(), "{}", String::from_utf8_lossy(&bytes));
    // The status of a successful gRPC call is in the trailers.
    ensure!(!head.headers.contains_key("grpc-status"), "{:?}", head.headers);
    Ok(bytes)
}

/// Sends a request as the identity provider.
pub(crate) async fn scim(
    cluster: &Cluster,
    mut request: Request<Body>,
) -> Result<(Response, Cost)> {
    let header = format!("Bearer {}", script::read("samples/scim-token.txt").trim()).parse()?;
    request.headers_mut().insert("authorization", header);
    let providers = Providers::new(&CONFIG.oidc).into();
    let routes =
        hydrascale_identity::scim::router(SERVER_URL, providers, cluster, &ScimMetrics::default());
    // The handler runs on a real blocking thread, during which a paused clock would fire no timer.
    tokio::time::resume();
    let measured = Cost::of(exchange(routes, request)).await;
    tokio::time::pause();
    Ok(measured)
}

/// Calls the gRPC method with this name.
pub(crate) async fn grpc(rest: Router, name: &str, value: Value) -> Result<(Response, Cost)> {
    let method = GRPC_SERVICE.methods().find(|method| method.name() == name);
    let message =
        protobuf::message(method.context("unknown method")?.input(), value)?.encode_to_vec();
    let mut body = vec![0_u8];
    body.extend(u32::try_from(message.len())?.to_be_bytes());
    body.extend(message);
    let request =
        Request::post(format!("/{}/{name}", GRPC_SERVICE.full_name())).body(Body::from(body))?;
    let routes = hydrascale_api::grpc::router(rest, &GrpcMetrics::default());
    Ok(Cost::of(exchange(routes, request)).await)
}

/// Sends a request as a Tailscale client, in a new session. All sessions have the same machine key.
pub(crate) async fn client(
    api: &ApiState,
    method: &str,
    path: &str,
    value: &Value,
) -> Result<(Response, Cost)> {
    let mut options = ControlOptions::new(SERVER_URL, VersionInfo::default());
    options.clock = Clock::new(api.cluster.clock());
    let control =
        Control::new(api.cluster.clone(), api.streams.clone(), options, ControlMetrics::default());
    let identity = Identity {
        machine_key: MachineKey::from_bytes([7; 32]),
        capver: CURRENT_CAPVER,
        remote: SocketAddr::from(([192, 0, 2, 1], 4321)),
    };
    let (near, far) = tokio::io::duplex(64 * 1024);
    let mut tasks = JoinSet::new();
    tasks
        .spawn(async move { in_memory::serve(control, &Acceptor::default(), far, identity).await });
    let (requests, connection) = h2::client::handshake(in_memory::client_end(near)).await?;
    // The request reports the end of the connection.
    tasks.spawn(async move { drop(connection.await) });
    let head = Request::builder().method(method).uri(format!("{SERVER_URL}{path}"));
    let request = head.body(Bytes::from(value.to_string()))?;
    Ok(Cost::of(exchange_in_session(requests, request)).await)
}

async fn exchange_in_session(
    requests: h2::client::SendRequest<Bytes>,
    request: Request<Bytes>,
) -> Response {
    let (request_head, request_body) = request.into_parts();
    let mut ready = requests.ready().await?;
    let (response, mut stream) =
        ready.send_request(Request::from_parts(request_head, ()), false)?;
    stream.send_data(request_body, true)?;
    let (head, mut body) = response.await?.into_parts();
    let mut bytes = Vec::new();
    while let Some(chunk) = body.data().await.transpose()? {
        body.flow_control().release_capacity(chunk.len())?;
        bytes.extend_from_slice(&chunk);
    }
    // A refused registration has the status 200.
    let json: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let is_accepted = head.status.is_success() && json["Error"].as_str().is_none_or(str::is_empty);
    ensure!(is_accepted, "{}", String::from_utf8_lossy(&bytes));
    Ok(bytes.into())
}
