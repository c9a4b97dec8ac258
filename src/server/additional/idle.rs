//! Limit on the tailnets that run although nothing uses them. Anyone who knows the name of a tailnet
//! can start it with one request.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use futures::future::{BoxFuture, Shared};
use hydrascale_types::TailnetId;
use tokio::time::Instant;

/// Maximum number of idle tailnets that keep running. Each uses about 1 MB.
const IDLE_MAX: usize = 128;

/// Result of a tailnet's start, for which any number of callers can wait.
pub(super) type Starting<T> = Shared<BoxFuture<'static, Option<Arc<T>>>>;

/// Returns true if a session or a request has the services, or waits for them.
pub(super) fn is_held<T>(starting: &Starting<T>) -> bool {
    // The order matters: a caller gets the services before it releases its clone of `starting`.
    starting.strong_count().is_some_and(|count| count > 1)
        || matches!(starting.peek(), Some(Some(services)) if Arc::strong_count(services) > 1)
}

/// Returns routes whose requests hold `services` until they have a response.
pub(super) fn holding<T: Send + Sync + 'static>(routes: Router, services: Arc<T>) -> Router {
    // A layer on `routes` itself would copy every route.
    Router::new().fallback_service(routes).layer(from_fn(move |request: Request, next: Next| {
        let held = Arc::clone(&services);
        async move {
            let response = next.run(request).await;
            drop(held);
            response
        }
    }))
}

/// Returns the tailnets to stop, given the last use of each idle one.
pub(super) fn excess(mut idle: Vec<(Instant, TailnetId)>) -> Vec<TailnetId> {
    idle.sort_unstable();
    idle.into_iter().rev().skip(IDLE_MAX).map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::time::Duration;

    use axum::body::Body;
    use axum::routing::get;
    use futures::FutureExt;
    use tower::ServiceExt;

    use super::*;

    #[test]
    fn only_the_least_recently_used_tailnets_above_the_limit_stop() {
        let now = Instant::now();
        let last_use = |id: u64| (now + Duration::from_secs(1000 - id), TailnetId(id));
        assert!(excess((1..=128).map(last_use).collect()).is_empty());
        assert_eq!(excess((1..=130).map(last_use).collect()), [TailnetId(129), TailnetId(130)]);
    }

    #[tokio::test]
    async fn a_request_holds_its_tailnet_from_the_start_until_it_ends() {
        let starting: Starting<()> = ready(Some(Arc::new(()))).boxed().shared();
        assert!(!is_held(&starting));
        let waiting = starting.clone();
        assert!(is_held(&starting));

        let hanging = Router::new().route("/", get(pending::<()>));
        let routes = holding(hanging, waiting.await.unwrap());
        let mut request = Box::pin(routes.oneshot(Request::new(Body::empty())));
        assert!(request.as_mut().now_or_never().is_none());
        assert!(is_held(&starting));
        drop(request);
        assert!(!is_held(&starting));
    }
}
