//! Moves the HTTP requests of a tailnet from the listeners to the tailnet's threads.

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use hydrascale_cluster::Cluster;
use hydrascale_control::INTRODUCTION_PATH;
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_runtime::tasks::joined;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

/// Time after which a request is dropped. Handlers have shorter limits, which need a free thread.
const TIMEOUT: Duration = Duration::from_secs(45);
/// Paths that the listeners answer themselves, from memory.
const HEALTH_PATHS: [&str; 5] = ["/health", "/health/ready", INTRODUCTION_PATH, "/key", "/version"];
/// Start of the paths with which an operator lists, suspends and deletes tailnets.
const TAILNETS_PATH: &str = "/api/v1/tailnet";

/// Runs the routes of an additional tailnet on its threads.
pub(super) fn of_additional(routes: Router, cluster: &Cluster) -> Router {
    let cpu = cluster.cpu().clone();
    routes.layer(from_fn(move |request: Request, next: Next| run(cpu.clone(), request, next)))
}

/// Runs the API of the first tailnet on `runtime`. While there are other tailnets, it has a limited
/// share like theirs.
pub(super) fn of_first(routes: Router, cluster: &Cluster, runtime: &Handle) -> Router {
    let cpu = CpuShare::limited();
    let cluster = cluster.clone();
    let runtime = runtime.clone();
    routes.layer(from_fn(move |request: Request, next: Next| {
        if cluster.tailnets().is_single() {
            run_on(runtime.clone(), request, next).left_future()
        } else {
            run(cpu.clone(), request, next).right_future()
        }
    }))
}

/// Runs the first tailnet's routes outside the API on `runtime`, except the health checks. A Noise
/// session stays on the runtime that has handled its upgrade.
pub(super) fn of_pages(routes: Router, runtime: &Handle) -> Router {
    move_except(routes, runtime, |path| HEALTH_PATHS.contains(&path))
}

/// Runs the API of the local socket on `runtime`. The health check and the commands that manage
/// tailnets are cheap, and do not wait there for other commands.
pub(super) fn of_local(routes: Router, runtime: &Handle) -> Router {
    move_except(routes, runtime, |path| path == "/api/v1/health" || path.starts_with(TAILNETS_PATH))
}

fn move_except(routes: Router, runtime: &Handle, stays: fn(&str) -> bool) -> Router {
    let runtime = runtime.clone();
    routes.layer(from_fn(move |request: Request, next: Next| {
        if stays(request.uri().path()) {
            next.run(request).left_future()
        } else {
            run_on(runtime.clone(), request, next).right_future()
        }
    }))
}

async fn run(cpu: CpuShare, request: Request, next: Next) -> Response {
    limit_time(cpu.run_request(next.run(request))).await
}

async fn run_on(runtime: Handle, request: Request, next: Next) -> Response {
    let task = AbortOnDropHandle::new(runtime.spawn(next.run(request).in_current_span()));
    let stopped = (StatusCode::SERVICE_UNAVAILABLE, "this replica is stopping\n");
    limit_time(async move { joined(task.await).ok_or(stopped).into_response() }).await
}

async fn limit_time(response: impl Future<Output = Response>) -> Response {
    timeout(TIMEOUT, response).await.unwrap_or_else(|_| {
        let text = "the tailnet is too busy to answer; a change may have been made, check before \
                    you retry\n";
        (StatusCode::GATEWAY_TIMEOUT, text).into_response()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier, mpsc};

    use axum::body::Body;
    use axum::routing::get;
    use hydrascale_api::Access;
    use hydrascale_api::testing::TestTailnet;
    use hydrascale_cluster::testing::{Start as _, Tailnet, op};
    use hydrascale_proto::state::v1 as pb;
    use tower::ServiceExt;

    use super::*;
    use crate::runtimes::Runtimes;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn handlers_that_never_yield_do_not_stop_the_log_or_another_tailnet() {
        let (first, _control) = Tailnet::builder().start().await;
        let evil = first.create_tailnet("evil").await;
        let acme = first.create_tailnet("acme").await;
        let barrier = Arc::new(Barrier::new(3));
        let of_handlers = Arc::clone(&barrier);
        let hang = move || async move {
            of_handlers.wait();
            of_handlers.wait();
        };
        let send = |routes: Router| tokio::spawn(routes.oneshot(Request::new(Body::empty())));
        let hanging = Router::new().route("/", get(hang));
        send(of_additional(hanging.clone(), &evil));
        send(of_first(hanging, &first, &Handle::current()));
        barrier.wait();

        let working = of_additional(Router::new().route("/", get("ok")), &acme);
        assert_eq!(send(working).await.unwrap().unwrap().status(), StatusCode::OK);
        acme.ok(op::create_user("bob")).await;
        first.ok(pb::DeleteTailnet { id: evil.state().id().0, force: true }).await;
        barrier.wait();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_stuck_single_tailnet_does_not_stop_the_log_health_checks_or_the_socket() {
        let tailnet = TestTailnet::new().await;
        let runtimes = Runtimes::start().unwrap();
        let clients = &runtimes.clients;
        let health = of_pages(Router::new().route("/health/ready", get("ok")), clients);
        let local = of_local(tailnet.router(Access::LocalTrust), &runtimes.local);
        for is_api in [true, false] {
            let _stuck = block_workers(clients, |routes| match is_api {
                true => of_first(routes, &tailnet.cluster, clients),
                false => of_pages(routes, clients),
            });
            assert_eq!(status(&health, "GET", "/health/ready", "").await, 200);
            let user = format!(r#"{{"name":"user-{is_api}"}}"#);
            assert_eq!(status(&local, "POST", "/api/v1/user", &user).await, 200);
        }
        runtimes.stop().await;
        assert_eq!(status(&local, "GET", "/api/v1/user", "").await, 503);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn stuck_commands_on_the_socket_do_not_delay_a_suspension() {
        let tailnet = TestTailnet::new().await;
        let evil = tailnet.cluster.create_tailnet("evil").await;
        let runtimes = Runtimes::start().unwrap();
        let local = of_local(tailnet.router(Access::LocalTrust), &runtimes.local);
        let _stuck = block_workers(&runtimes.local, |routes| of_local(routes, &runtimes.local));
        let change = r#"{"suspended":true}"#;
        assert_eq!(status(&local, "PATCH", "/api/v1/tailnet/evil", change).await, 200);
        assert!(evil.state().is_closed());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_tailnet_that_a_session_has_opened_commits_while_the_first_is_stuck() {
        let (first, _control) = Tailnet::builder().start().await;
        let id = first.create_tailnet("acme").await.state().id();
        let runtimes = Runtimes::start().unwrap();
        let clients = &runtimes.clients;
        let of_session = first.clone();
        let acme = clients.spawn(async move { of_session.open(id) }).await.unwrap().unwrap();
        let _stuck = block_workers(clients, |routes| of_pages(routes, clients));
        acme.ok(op::create_user("bob")).await;
    }

    /// Sends one request per worker of `runtime` through `layer`. Their handlers block their threads
    /// until the result is dropped.
    fn block_workers(
        runtime: &Handle,
        layer: impl FnOnce(Router) -> Router,
    ) -> Vec<mpsc::Sender<()>> {
        let (started, releases) = mpsc::channel();
        let hang = move || async move {
            let (release, released) = mpsc::channel::<()>();
            started.send(release).unwrap();
            let _ = released.recv();
        };
        let routes = layer(Router::new().route("/", get(hang)));
        let block = |_| {
            tokio::spawn(routes.clone().oneshot(Request::new(Body::empty())));
            releases.recv_timeout(TIMEOUT).unwrap()
        };
        (0..runtime.metrics().num_workers()).map(block).collect()
    }

    /// Sends a request from a worker of the main runtime, as a listener does.
    async fn status(routes: &Router, method: &str, path: &str, body: &str) -> StatusCode {
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", "application/json")
            .body(Body::from(body.to_owned()))
            .unwrap();
        tokio::spawn(routes.clone().oneshot(request)).await.unwrap().unwrap().status()
    }
}
