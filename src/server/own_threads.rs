//! Moves the HTTP requests of a tailnet from the listeners to the tailnet's threads.

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use hydrascale_cluster::Cluster;
use hydrascale_net::cpu_share::CpuShare;
use tokio::time::timeout;

/// Time after which a request is dropped. Handlers have shorter limits, which need a free thread.
const TIMEOUT: Duration = Duration::from_secs(45);

/// Runs the routes of an additional tailnet on its threads.
pub(super) fn of_additional(routes: Router, cluster: &Cluster) -> Router {
    let cpu = cluster.cpu().clone();
    routes.layer(from_fn(move |request: Request, next: Next| run(cpu.clone(), request, next)))
}

/// Runs routes of the first tailnet on threads of their own while there are other tailnets. A single
/// tailnet does not pay for the changes of thread.
pub(super) fn of_first(routes: Router, cluster: &Cluster) -> Router {
    let cpu = CpuShare::limited();
    let cluster = cluster.clone();
    routes.layer(from_fn(move |request: Request, next: Next| {
        let cpu = (!cluster.tailnets().is_single()).then(|| cpu.clone());
        async move {
            match cpu {
                Some(cpu) => run(cpu, request, next).await,
                None => next.run(request).await,
            }
        }
    }))
}

async fn run(cpu: CpuShare, request: Request, next: Next) -> Response {
    timeout(TIMEOUT, cpu.run_request(next.run(request))).await.unwrap_or_else(|_| {
        let text = "the tailnet is too busy to answer; a change may have been made, check before \
                    you retry\n";
        (StatusCode::GATEWAY_TIMEOUT, text).into_response()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use axum::body::Body;
    use axum::routing::get;
    use hydrascale_cluster::testing::{Start as _, Tailnet, op};
    use hydrascale_proto::state::v1 as pb;
    use tower::ServiceExt;

    use super::*;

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
        send(of_first(hanging, &first));
        barrier.wait();

        let working = of_additional(Router::new().route("/", get("ok")), &acme);
        assert_eq!(send(working).await.unwrap().unwrap().status(), StatusCode::OK);
        acme.ok(op::create_user("bob")).await;
        first.ok(pb::DeleteTailnet { id: evil.state().id().0, force: true }).await;
        barrier.wait();
    }
}
