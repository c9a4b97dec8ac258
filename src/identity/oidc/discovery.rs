//! Cache of a provider's discovery document and keys. One task reads them; requests wait for it.

use std::sync::Arc;
use std::time::Duration;

use governor::{Quota, RateLimiter};
use hydrascale_config::ProviderConfig;
use openidconnect::core::CoreProviderMetadata;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::failure::{Failure, Reason};
use super::http::Http;
use super::limits::DISCOVERIES_PER_SECOND;
use super::metrics::{Limit, OidcMetrics};

/// Interval of the reads, and so the time for which a withdrawn key is still trusted.
const INTERVAL: Duration = Duration::from_secs(60);
/// Interval while the reads fail.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Endpoints and keys of a provider, with the client for them.
pub(super) struct Discovered {
    pub(super) metadata: CoreProviderMetadata,
    pub(super) endpoints: TokenEndpoints,
    pub(super) http: Http,
}

/// Optional endpoints that the library does not read (RFC 8414).
#[derive(Default, Deserialize)]
pub(super) struct TokenEndpoints {
    pub(super) introspection_endpoint: Option<String>,
    pub(super) revocation_endpoint: Option<String>,
}

impl Discovered {
    /// The library's own discovery would refuse an issuer that differs by a trailing slash.
    pub(super) async fn fetch(issuer: &str, http: Http) -> Result<Self, Failure> {
        let url = format!("{issuer}/.well-known/openid-configuration");
        let document: Value = http.get_json(&url).await?;
        let metadata = CoreProviderMetadata::deserialize(&document)
            .map_err(|error| Reason::ProviderError.because(format!("{url}: {error}")))?;
        let named = metadata.issuer().as_str();
        if named.trim_end_matches('/') != issuer {
            let detail = format!("{url} names the issuer {named}; correct `issuer`");
            return Err(Reason::ProviderError.because(detail));
        }
        let keys = http.get_json(metadata.jwks_uri()).await?;
        Ok(Self {
            metadata: metadata.set_jwks(keys),
            endpoints: TokenEndpoints::deserialize(&document).unwrap_or_default(),
            http,
        })
    }

    /// Returns true unless the provider lists its scopes without this one.
    pub(super) fn may_have_scope(&self, scope: &str) -> bool {
        let supported = self.metadata.scopes_supported();
        supported.is_none_or(|all| all.iter().any(|offered| **offered == scope))
    }
}

#[derive(Default)]
struct Cached {
    /// Result of the last read that succeeded.
    good: Option<Arc<Discovered>>,
    /// Start and result of the last read.
    last: Option<(Instant, Result<Arc<Discovered>, Failure>)>,
}

#[derive(Default)]
pub(super) struct Discovery {
    cached: watch::Sender<Cached>,
    wanted: Notify,
}

impl Discovery {
    /// Returns the last good result, however old it is.
    pub(super) async fn cached(&self) -> Result<Arc<Discovered>, Failure> {
        let good = self.cached.borrow().good.clone();
        match good {
            Some(good) => Ok(good),
            None => self.fresh().await,
        }
    }

    /// Returns the result of the last read.
    pub(super) fn last(&self) -> Option<Result<Arc<Discovered>, Failure>> {
        self.cached.borrow().last.clone().map(|(_, result)| result)
    }

    /// Returns the result of a read that starts after this call.
    pub(super) async fn fresh(&self) -> Result<Arc<Discovered>, Failure> {
        let called = Instant::now();
        let mut reads = self.cached.subscribe();
        self.wanted.notify_one();
        loop {
            // `self` owns the sender.
            let _ = reads.changed().await;
            let last = reads.borrow_and_update().last.clone();
            if let Some((_, result)) = last.filter(|(started, _)| *started >= called) {
                return result;
            }
        }
    }

    /// Reads at an interval and on request; never returns.
    pub(super) async fn run(&self, config: &ProviderConfig, metrics: &OidcMetrics) {
        let rate = RateLimiter::direct(Quota::per_second(DISCOVERIES_PER_SECOND));
        let mut http = Http::new(&config.issuer).await;
        loop {
            if rate.check().is_err() {
                metrics.limit_hit(Limit::Discoveries);
                rate.until_ready().await;
            }
            if http.is_err() {
                http = Http::new(&config.issuer).await;
            }
            let started = Instant::now();
            let result = async { Discovered::fetch(&config.issuer, http.clone()?).await }
                .await
                .map(Arc::new);
            let pause = if result.is_ok() { INTERVAL } else { RETRY_INTERVAL };
            self.cached.send_modify(|cached| {
                match &result {
                    Ok(good) => cached.good = Some(Arc::clone(good)),
                    Err(_) => metrics.provider_failed(&config.name),
                }
                cached.last = Some((started, result));
            });
            let _ = timeout(pause, self.wanted.notified()).await;
        }
    }
}
