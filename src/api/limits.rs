//! Limits that result in status 429. With valid credentials, each caller has separate limits, so
//! that no caller can lock out another. Only the budget for large responses is shared, by the
//! callers of an additional tailnet.

use std::collections::HashMap;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::http::header::CONTENT_LENGTH;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use http_body_util::BodyExt;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_net::metrics::CounterBy;
use hydrascale_state::State;
use hydrascale_state::secret::SecretText;
use hyper::body::Frame;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::error::{ApiError, ErrorKind};

/// Maximum number of unfinished requests of a caller, each of which holds a body in memory.
/// Terraform sends 10 at once.
pub(super) const REQUESTS_MAX: usize = 256;
/// Maximum number of running expensive requests of a caller, each of which occupies a core.
pub(super) const EXPENSIVE_MAX: usize = 4;
/// Maximum time for which a further one waits: a third of the time limit of a request.
const EXPENSIVE_WAIT: Duration = Duration::from_secs(10);
/// Rate and burst of the requests of a source with a credential that this replica does not know.
/// Each causes a request to the leader, because the credential may be new.
const UNKNOWN_CREDENTIALS: Quota = Quota::per_second(NonZeroU32::new(10).expect("not zero"))
    .allow_burst(NonZeroU32::new(200).expect("not zero"));
/// Maximum number of sources with a rate of their own; further ones share one.
const SOURCES_MAX: usize = 4096;
/// Maximum size of the unread responses of an additional tailnet: a dozen lists of 10,000 nodes.
const RESPONSE_BYTES_MAX: u32 = 128 << 20;
/// Size up to which a response is always sent. The limits on connections bound these.
const SMALL_RESPONSE_BYTES: u32 = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
enum Limit {
    Requests,
    ExpensiveRequests,
    UnknownCredentials,
    ResponseBytes,
}

/// Bytes that the large responses of a tailnet may occupy until they are sent. Clones share them.
#[derive(Clone)]
pub(super) struct ResponseBudget(Arc<Semaphore>);

impl Default for ResponseBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(RESPONSE_BYTES_MAX as usize)))
    }
}

struct Slots {
    requests: Arc<Semaphore>,
    expensive: Arc<Semaphore>,
}

/// Share of a request in the limits of its caller, until it is dropped.
pub(super) struct Admission {
    _slots: Arc<Slots>,
    _request: OwnedSemaphorePermit,
    _expensive: Option<OwnedSemaphorePermit>,
    response_bytes: OnceLock<OwnedSemaphorePermit>,
}

tokio::task_local! {
    static ADMISSION: Arc<Admission>;
}

impl Admission {
    /// Returns the admission of the running request, for work that continues if the caller
    /// disconnects.
    pub(super) fn current() -> Option<Arc<Self>> {
        ADMISSION.try_with(Arc::clone).ok()
    }

    /// Returns `bytes`, which now keep this admission. hyper drops a body as soon as it has queued
    /// the last frame, so only the bytes live until they are sent.
    pub(super) fn attach(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        Bytes::from_owner(AdmittedBytes { bytes, _admission: Arc::clone(self) })
    }
}

struct AdmittedBytes {
    bytes: Bytes,
    _admission: Arc<Admission>,
}

impl AsRef<[u8]> for AdmittedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Limits of the APIs of a replica.
pub struct ApiLimits {
    callers: Mutex<HashMap<String, Weak<Slots>>>,
    sources: DefaultKeyedRateLimiter<Option<IpAddr>>,
    metrics: ApiMetrics,
}

hydrascale_net::metrics! {
    /// Counters of refusals.
    struct ApiMetrics {
        hits: CounterBy<Limit> = "api_bound_hits", "API requests refused because a limit was reached",
            CounterBy::new("bound");
        failures: Counter = "api_authentication_failures", "API requests without valid credentials";
    }
}

impl Default for ApiLimits {
    fn default() -> Self {
        Self {
            callers: Mutex::default(),
            sources: RateLimiter::keyed(UNKNOWN_CREDENTIALS),
            metrics: ApiMetrics::default(),
        }
    }
}

impl ApiLimits {
    /// Registers the counter of refusals in `registry`, which adds the prefix `hydrascale`.
    pub fn register(&self, registry: &mut Registry) {
        self.metrics.register(registry);
    }

    pub(super) fn count_failure(&self) {
        self.metrics.failures.inc();
    }

    /// Runs a request within the limits of its caller. It counts until its response is sent. The
    /// response has the [`Admission`] as an extension.
    pub(super) async fn run(
        &self,
        caller: &str,
        is_expensive: bool,
        request: impl Future<Output = Response>,
    ) -> Response {
        let admission = match self.admit(caller, is_expensive).await {
            Ok(admission) => Arc::new(admission),
            Err(error) => return error.into_response(),
        };
        let mut response = ADMISSION.scope(Arc::clone(&admission), request).await;
        // `map_frame` hides the length.
        if let Some(length) = response.body().size_hint().exact() {
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        response.extensions_mut().insert(Arc::clone(&admission));
        let attach = move |frame: Frame<Bytes>| frame.map_data(|bytes| admission.attach(bytes));
        response.map(|body| Body::new(body.map_frame(attach)))
    }

    /// Charges a response of [`Self::run`] to `budget` until its bytes are freed, or replaces it with
    /// an error. A stream of unknown length is free, because it is produced as the client reads.
    pub(super) fn charge(
        &self,
        budget: &ResponseBudget,
        is_read: bool,
        response: Response,
    ) -> Response {
        let header = response.headers().get(CONTENT_LENGTH);
        let length = header.and_then(|value| value.to_str().ok()?.parse::<u64>().ok()).unwrap_or(0);
        // A response of any size fits, and leaves room for others.
        let bytes = u32::try_from(length).unwrap_or(u32::MAX).min(RESPONSE_BYTES_MAX / 2);
        if bytes <= SMALL_RESPONSE_BYTES {
            return response;
        }
        let Ok(permit) = Arc::clone(&budget.0).try_acquire_many_owned(bytes) else {
            let error = self.refuse(Limit::ResponseBytes);
            if is_read {
                return error.into_response();
            }
            let status = response.status();
            let detail = format!("the request ended with status {status}, but {error}");
            return ApiError::new(ErrorKind::OutcomeUnknown, detail).into_response();
        };
        if let Some(admission) = response.extensions().get::<Arc<Admission>>() {
            admission.response_bytes.get_or_init(|| permit);
        }
        response
    }

    async fn admit(&self, caller: &str, is_expensive: bool) -> Result<Admission, ApiError> {
        let slots = self.slots(caller);
        let request = Arc::clone(&slots.requests)
            .try_acquire_owned()
            .map_err(|_| self.refuse(Limit::Requests))?;
        let mut expensive = None;
        if is_expensive {
            let turn = timeout(EXPENSIVE_WAIT, Arc::clone(&slots.expensive).acquire_owned()).await;
            expensive = turn.map_err(|_| self.refuse(Limit::ExpensiveRequests))?.ok();
        }
        Ok(Admission {
            _slots: slots,
            _request: request,
            _expensive: expensive,
            response_bytes: OnceLock::new(),
        })
    }

    fn slots(&self, caller: &str) -> Arc<Slots> {
        let mut callers = self.callers.lock();
        if let Some(slots) = callers.get(caller).and_then(Weak::upgrade) {
            return slots;
        }
        callers.retain(|_, slots| slots.strong_count() > 0);
        let slots = Arc::new(Slots {
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            expensive: Arc::new(Semaphore::new(EXPENSIVE_MAX)),
        });
        callers.insert(caller.to_owned(), Arc::downgrade(&slots));
        slots
    }

    /// Counts a request unless the local state knows its credential. The first use of an imported
    /// credential has a limit of its own.
    pub(super) fn count_unknown(
        &self,
        state: &State,
        secret: &SecretText,
        source: Option<&ClientAddress>,
    ) -> Result<(), ApiError> {
        if state.has_secret(secret) || state.unverified_hash(secret).is_some() {
            return Ok(());
        }
        self.count_invalid(source)
    }

    /// Counts a request whose credential the local state does not accept.
    pub(super) fn count_invalid(&self, source: Option<&ClientAddress>) -> Result<(), ApiError> {
        let has_room = self.sources.len() < SOURCES_MAX;
        let network = source.and_then(|address| address.network()).filter(|_| has_room);
        let counted = self.sources.check_key(&network);
        counted.map_err(|_| self.refuse(Limit::UnknownCredentials))?;
        if !has_room {
            self.sources.retain_recent();
        }
        Ok(())
    }

    fn refuse(&self, bound: Limit) -> ApiError {
        self.metrics.hits.inc(bound);
        let detail = match bound {
            Limit::Requests => {
                format!("{REQUESTS_MAX} of your requests are unfinished; send fewer at once")
            }
            Limit::ExpensiveRequests => {
                format!("{EXPENSIVE_MAX} of your expensive requests still run; wait for them")
            }
            Limit::ResponseBytes => format!(
                "the response exceeds what is left of the tailnet's {} MiB for unread responses \
                 (response_bytes); read the earlier ones or close their connections",
                RESPONSE_BYTES_MAX >> 20
            ),
            Limit::UnknownCredentials => {
                "too many invalid credentials; check yours and try again later".to_owned()
            }
        };
        ApiError::new(ErrorKind::TooManyRequests, detail)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use axum::http::StatusCode;

    use super::*;

    #[tokio::test]
    async fn unread_responses_of_many_keys_do_not_pin_unbounded_memory() {
        let limits = &ApiLimits::default();
        let budget = &ResponseBudget::default();
        let zeros = &Bytes::from(vec![0_u8; 200 << 20]);
        let send = move |key: &'static str, is_read: bool, length: usize| async move {
            let handler = ready(zeros.slice(..length).into_response());
            limits.charge(budget, is_read, limits.run(key, false, handler).await)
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
        assert_eq!(limits.metrics.hits.get(Limit::ResponseBytes), 2);

        drop(queued);
        assert_eq!(send("c", true, 1 << 20).await.status(), StatusCode::OK);
    }
}
