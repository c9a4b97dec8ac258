//! Cache of a provider's discovery document and keys. One task reads them; requests wait for it.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_config::ProviderConfig;
use hydrascale_runtime::rate::{Rate, RateLimiter};
use reqwest::Url;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::failure::{Failure, Reason};
use super::http::Http;
use super::limits::DISCOVERIES_PER_SECOND;
use super::metrics::{Limit, OidcMetrics};
use crate::json::text;
use crate::jwt::{Key, read_keys};

/// Interval of the reads, and so the time for which a withdrawn key is still trusted.
const INTERVAL: Duration = Duration::from_secs(60);
/// Interval while the reads fail.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Endpoints and keys of a provider, with the client for them.
pub(super) struct Discovered {
    /// Issuer as the provider writes it, which can add a slash to the configured one.
    pub(super) issuer: String,
    pub(super) keys: Vec<Key>,
    pub(super) http: Http,
    document: Value,
}

impl Discovered {
    pub(super) async fn fetch(issuer: &str, http: Http) -> Result<Self, Failure> {
        let url = format!("{issuer}/.well-known/openid-configuration");
        let document = http.get_json(&url).await?;
        let named = text(&document["issuer"]).unwrap_or_else(|| "(none)".to_owned());
        if named.trim_end_matches('/') != issuer {
            let detail = format!("{url} names the issuer {named}; correct `issuer`");
            return Err(Reason::ProviderError.because(detail));
        }
        let found = Self { issuer: named, keys: Vec::new(), http, document };
        found.endpoint("authorization_endpoint")?;
        found.endpoint("token_endpoint")?;
        let keys_url = found.endpoint("jwks_uri")?;
        let set = found.http.get_json(keys_url.as_str()).await?;
        if !set["keys"].is_array() {
            return Err(Reason::ProviderError.because(format!("{keys_url} has no list `keys`")));
        }
        Ok(Self { keys: read_keys(&set), ..found })
    }

    /// Returns true if the discovery document has this field.
    pub(super) fn has(&self, field: &str) -> bool {
        !self.document[field].is_null() && self.document[field] != ""
    }

    /// Returns the URL in a field of the discovery document.
    pub(super) fn endpoint(&self, field: &str) -> Result<Url, Failure> {
        Url::parse(self.document[field].as_str().unwrap_or_default()).map_err(|_| {
            Reason::ProviderError.because(format!("the discovery document has no URL in `{field}`"))
        })
    }

    /// Returns whether a list in the discovery document has `item`; `None` if there is no such list.
    pub(super) fn lists(&self, field: &str, item: &str) -> Option<bool> {
        let list = self.document[field].as_array()?;
        list.iter().any(Value::is_string).then(|| list.iter().any(|listed| *listed == item))
    }

    /// Returns true unless the provider lists its scopes without this one.
    pub(super) fn may_have_scope(&self, scope: &str) -> bool {
        self.lists("scopes_supported", scope).unwrap_or(true)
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
        let rate = RateLimiter::new(Rate::per_second(DISCOVERIES_PER_SECOND));
        let mut http = Http::new(&config.issuer).await;
        loop {
            while let Err(wait) = rate.check(Instant::now()) {
                metrics.limit_hit(Limit::Discoveries);
                sleep(wait).await;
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
