//! Budget for the responses of an additional tailnet that its clients have not read yet.

use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::{Request, State as AxumState};
use axum::http::header::CONTENT_LENGTH;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use hydrascale_cluster::Cluster;
use hydrascale_net::acceptor::Connection;
use hydrascale_state::State;
use hydrascale_types::TailnetId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Admission, ApiLimits, Limit, keep_until_sent};
use crate::additional::Operator;
use crate::error::{ApiError, ErrorKind};
use crate::state::ApiState;

/// Maximum size of the unread responses of an additional tailnet: a dozen lists of 10,000 nodes.
pub(super) const RESPONSE_BYTES_MAX: u32 = 128 << 20;
/// Size up to which a response is always sent. The limits on connections bound these.
const SMALL_RESPONSE_BYTES: u32 = 64 << 10;
/// Interval at which an unread response checks its tailnet. A subscription would wake thousands of
/// responses for every change.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Bytes that the large responses of a tailnet may occupy until they are sent. Clones share them.
#[derive(Clone)]
pub(crate) struct ResponseBudget(Arc<Semaphore>);

/// Share of one response in a budget, until it is dropped.
pub(super) struct Charge {
    _bytes: OwnedSemaphorePermit,
    _watcher: JoinSet<()>,
}

/// The facts about a request that are needed to charge its response.
pub(crate) struct Recipient {
    is_read: bool,
    /// `None` for an operator, who can also read from a suspended tailnet.
    connection: Option<Connection>,
}

impl Recipient {
    pub(crate) fn of(request: &Request) -> Self {
        let extensions = request.extensions();
        let is_operator = extensions.get::<Operator>().is_some();
        let connection = extensions.get::<Connection>().filter(|_| !is_operator).cloned();
        Self { is_read: request.method().is_safe(), connection }
    }
}

impl ApiLimits {
    /// Returns the budget of a tailnet. Unread responses keep it while the tailnet's services restart.
    pub(crate) fn response_budget(&self, id: TailnetId) -> ResponseBudget {
        let mut budgets = self.response_budgets.lock();
        if let Some(bytes) = budgets.get(&id).and_then(Weak::upgrade) {
            return ResponseBudget(bytes);
        }
        budgets.retain(|_, bytes| bytes.strong_count() > 0);
        let bytes = Arc::new(Semaphore::new(RESPONSE_BYTES_MAX as usize));
        budgets.insert(id, Arc::downgrade(&bytes));
        ResponseBudget(bytes)
    }
}

impl ApiState {
    /// Charges the responses of routes outside the API to the same budget as the API's.
    pub fn limit_responses(&self, routes: Router) -> Router {
        if self.response_budget.is_none() {
            return routes;
        }
        routes.layer(from_fn_with_state(self.clone(), run_and_charge))
    }

    /// Charges a response to the budget until its bytes are freed, or replaces it with an error. A
    /// stream of unknown length is free, because it is produced as the client reads.
    pub(crate) fn charge(&self, recipient: Recipient, response: Response) -> Response {
        let Some(ResponseBudget(budget)) = &self.response_budget else {
            return response;
        };
        let length = known_length(&response).unwrap_or(0);
        // A response of any size fits, and leaves room for others.
        let bytes = u32::try_from(length).unwrap_or(u32::MAX).min(RESPONSE_BYTES_MAX / 2);
        if bytes <= SMALL_RESPONSE_BYTES {
            return response;
        }
        let Ok(permit) = Arc::clone(budget).try_acquire_many_owned(bytes) else {
            let error = self.limits.refuse(Limit::ResponseBytes);
            if recipient.is_read {
                return error.into_response();
            }
            let status = response.status();
            let detail = format!("the request ended with status {status}, but {error}");
            return ApiError::new(ErrorKind::OutcomeUnknown, detail).into_response();
        };
        let mut watcher = JoinSet::new();
        if let Some(connection) = recipient.connection {
            watcher.spawn(close_with_tailnet(self.cluster.clone(), connection));
        }
        let charge = Charge { _bytes: permit, _watcher: watcher };
        // gRPC replaces the body, but keeps the admission.
        if let Some(admission) = response.extensions().get::<Arc<Admission>>() {
            admission.response_bytes.get_or_init(|| charge);
            return response;
        }
        keep_until_sent(response, Arc::new(charge))
    }
}

async fn run_and_charge(
    AxumState(api): AxumState<ApiState>,
    request: Request,
    next: Next,
) -> Response {
    let recipient = Recipient::of(&request);
    let response = next.run(request).await;
    api.charge(recipient, response)
}

fn known_length(response: &Response) -> Option<u64> {
    let exact = response.body().size_hint().exact();
    exact.or_else(|| response.headers().get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok())
}

/// Closes a connection once its additional tailnet is suspended or deleted.
async fn close_with_tailnet(cluster: Cluster, connection: Connection) {
    while is_active(&cluster.state()) {
        sleep(CHECK_INTERVAL).await;
    }
    connection.permit.close();
}

/// The empty state of a removed tailnet looks like that of a first tailnet.
fn is_active(state: &State) -> bool {
    !state.is_first() && !state.is_closed()
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use axum::body::Body;
    use axum::http::StatusCode;
    use axum::routing::get;
    use bytes::Bytes;
    use http_body_util::BodyExt;
    use hydrascale_net::acceptor::Acceptor;
    use hydrascale_proto::state::v1::command::Op;
    use hydrascale_proto::state::v1::{DeleteTailnet, UpdateTailnet};
    use tokio::time::timeout;
    use tower::ServiceExt;

    use super::*;
    use crate::Access;
    use crate::testing::TestTailnet;

    async fn additional_api(first: &TestTailnet) -> ApiState {
        let cluster = first.cluster.create_tailnet("acme").await;
        let api = first.api_state(Access::ApiKey);
        api.for_tailnet(ApiState { cluster, ..api.clone() })
    }

    async fn get_page(api: &ApiState, length: usize, request: Request) -> Response {
        let routes = Router::new().route("/", get(move || ready(vec![0_u8; length])));
        api.limit_responses(routes).oneshot(request).await.unwrap()
    }

    #[tokio::test]
    async fn unread_responses_of_many_keys_do_not_pin_unbounded_memory() {
        let first = TestTailnet::new().await;
        let api = &additional_api(&first).await;
        let zeros = &Bytes::from(vec![0_u8; 200 << 20]);
        let send = move |key: &'static str, is_read: bool, length: usize| async move {
            let handler = ready(zeros.slice(..length).into_response());
            let response = api.limits.run(key, false, handler).await;
            api.charge(Recipient { is_read, connection: None }, response)
        };
        let export = send("a", true, 200 << 20).await;
        assert_eq!(export.status(), StatusCode::OK);
        // Like hyper, keep the frame and drop the body.
        let mut body = send("b", true, 64 << 20).await.into_body();
        let queued = body.frame().await.unwrap().unwrap();
        drop(body);

        assert_eq!(send("c", true, 1 << 20).await.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(send("c", false, 1 << 20).await.status(), StatusCode::GATEWAY_TIMEOUT);
        assert_eq!(send("c", false, 1000).await.status(), StatusCode::OK);
        assert_eq!(api.limits.metrics.hits.get(Limit::ResponseBytes), 2);

        drop(queued);
        assert_eq!(send("c", true, 1 << 20).await.status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn unread_pages_still_count_after_the_services_of_their_tailnet_restart() {
        let first = TestTailnet::new().await;
        let api = additional_api(&first).await;
        let mut unread = Vec::new();
        for _ in 0..2 {
            unread.push(get_page(&api, 64 << 20, Request::default()).await);
        }
        let restarted = api.for_tailnet(api.clone());
        assert_eq!(get_page(&restarted, 1 << 20, Request::default()).await.status(), 429);
        drop(unread);
        assert_eq!(get_page(&restarted, 1 << 20, Request::default()).await.status(), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspended_or_deleted_tailnet_does_not_keep_its_unread_responses() {
        let suspend = UpdateTailnet { id: 2, suspended: Some(true), ..Default::default() };
        for op in [Op::from(suspend), DeleteTailnet { id: 2, force: true }.into()] {
            let first = TestTailnet::new().await;
            let api = additional_api(&first).await;
            let (stalled, request) = connect();
            let _unread = get_page(&api, 1 << 20, request).await;
            let (finished, request) = connect();
            drop(get_page(&api, 1 << 20, request).await);
            let (operator, mut request) = connect();
            request.extensions_mut().insert(Operator("ann".to_owned()));
            let _export = get_page(&api, 1 << 20, request).await;
            assert!(!closes(&stalled).await);

            first.propose(op).await;
            assert!(closes(&stalled).await);
            assert!(!closes(&finished).await);
            assert!(!closes(&operator).await);
        }
    }

    fn connect() -> (Connection, Request) {
        let connection = Acceptor::default().admit("127.0.0.1:1".parse().unwrap()).unwrap();
        let request = Request::get("/").extension(connection.clone()).body(Body::empty()).unwrap();
        (connection, request)
    }

    async fn closes(connection: &Connection) -> bool {
        timeout(Duration::from_secs(2), connection.permit.evicted()).await.is_ok()
    }
}
