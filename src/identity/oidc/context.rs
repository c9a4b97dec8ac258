//! Context that all sign-ins and token refreshes of this replica share.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::secrets::encryption::{decrypt, encrypt};
use hydrascale_cluster::{Cluster, NoiseKeySource};
use hydrascale_config::{OidcConfig, ProviderConfig};
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Command, RefusalCode, SyncUser, outcome};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_runtime::rate::{KeyedRateLimiter, Rate, RateLimiter};
use hydrascale_state::{ApplyContext, State, User};
use hydrascale_types::{MachinePrivateKey, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::RwLock;

use super::failure::{Failure, Reason};
use super::limits::{CONNECT_TIMEOUT, DEVICE_CODES_PER_MINUTE, LINK_CALLBACKS_PER_MINUTE};
use super::metrics::OidcMetrics;
use super::provider::Provider;
use super::shared_tokens::SharedTokens;

/// Single sign-on of a replica.
pub struct Sso {
    pub(super) cluster: Cluster,
    pub(super) config: Reloadable<OidcConfig>,
    providers: Reloadable<Vec<Arc<Provider>>>,
    pub(super) server_url: String,
    pub(super) metrics: OidcMetrics,
    pub(super) callbacks_by_link: KeyedRateLimiter<String>,
    pub(super) device_codes: RateLimiter,
    /// True once the replica stops. Each token refresh holds the lock for reading.
    pub(super) stopped: RwLock<bool>,
    pub(super) tokens: Arc<SharedTokens>,
    pub(super) connect_timeout: Duration,
    clock: Clock,
    pub(super) noise_key: NoiseKeySource,
}

impl Sso {
    /// Creates the context. It works while [`Self::run`] runs. An additional tailnet needs the context
    /// of the `first` one.
    pub fn new(
        cluster: Cluster,
        config: Reloadable<OidcConfig>,
        server_url: String,
        clock: Clock,
        noise_key: NoiseKeySource,
        first: Option<&Self>,
    ) -> Self {
        let tokens = match first {
            Some(first) => Arc::clone(&first.tokens),
            None => Arc::new(SharedTokens::new(cluster.clone())),
        };
        let sso = Self {
            cluster,
            config,
            providers: Reloadable::default(),
            server_url,
            metrics: OidcMetrics::default(),
            callbacks_by_link: KeyedRateLimiter::new(Rate::per_minute(LINK_CALLBACKS_PER_MINUTE)),
            device_codes: RateLimiter::new(Rate::per_minute(DEVICE_CODES_PER_MINUTE)),
            stopped: RwLock::default(),
            tokens,
            connect_timeout: CONNECT_TIMEOUT,
            clock,
            noise_key,
        };
        sso.set_providers(&sso.config.get());
        sso
    }

    /// Replaces the providers. An unchanged one keeps its discovery and its limits.
    pub(super) fn set_providers(&self, config: &OidcConfig) {
        let old = self.providers();
        let provider = |config: &ProviderConfig| match old
            .iter()
            .find(|provider| provider.config == *config)
        {
            Some(unchanged) => Arc::clone(unchanged),
            None => {
                let pace = self.tokens.pace(&config.issuer);
                Arc::new(Provider::new(config.clone(), &self.server_url, pace))
            }
        };
        self.providers.replace(config.providers.iter().map(provider).collect());
    }

    pub(super) fn providers(&self) -> Arc<Vec<Arc<Provider>>> {
        self.providers.get()
    }

    /// Returns the counters.
    pub const fn metrics(&self) -> &OidcMetrics {
        &self.metrics
    }

    /// Returns true if a provider is configured.
    pub fn is_on(&self) -> bool {
        !self.providers().is_empty()
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    pub(super) fn encrypt(&self, label: &str, value: &impl Serialize) -> Result<Vec<u8>, Failure> {
        self.encrypt_for(&self.cluster.state(), label, value)
    }

    /// Encrypts with the key of the tailnet of `state`.
    pub(super) fn encrypt_for(
        &self,
        state: &State,
        label: &str,
        value: &impl Serialize,
    ) -> Result<Vec<u8>, Failure> {
        let json = serde_json::to_vec(value).map_err(|error| Reason::Unavailable.because(error))?;
        encrypt(&self.key(state)?, label, &json).map_err(|error| Reason::Unavailable.because(error))
    }

    /// Returns `None` for bytes that were not encrypted with this label.
    pub(super) fn decrypt<T: DeserializeOwned>(
        &self,
        label: &str,
        bytes: &[u8],
    ) -> Result<Option<T>, Failure> {
        self.decrypt_for(&self.cluster.state(), label, bytes)
    }

    /// Decrypts with the key of the tailnet of `state`.
    pub(super) fn decrypt_for<T: DeserializeOwned>(
        &self,
        state: &State,
        label: &str,
        bytes: &[u8],
    ) -> Result<Option<T>, Failure> {
        let json = decrypt(&self.key(state)?, label, bytes).ok();
        Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
    }

    fn key(&self, state: &State) -> Result<MachinePrivateKey, Failure> {
        (self.noise_key)(state).map_err(|error| Reason::Unavailable.because(error))
    }
}

/// Effect that a profile would have.
pub(super) struct Preview {
    pub(super) user: User,
    pub(super) state: State,
    pub(super) changes_state: bool,
}

impl Preview {
    pub(super) fn of(sso: &Sso, state: &State, profile: &SyncUser) -> Result<Self, Failure> {
        let mut copy = state.clone();
        let level = sso.cluster.status().feature_level.unwrap_or(FEATURE_LEVELS.min);
        // No deadline is due at this time.
        let ctx = ApplyContext { index: 0, now: Timestamp::default(), level };
        let op = Some(Op::SyncUser(profile.clone()));
        let applied = copy.apply(&ctx, &Command { op });
        // An account that has a user cannot accept an invitation.
        let is_refused = applied.as_ref().is_ok_and(|applied| {
            matches!(applied.outcome.result, Some(outcome::Result::Refusal(_)))
        });
        let user = copy.user_by_provider_id(&profile.provider_id);
        let Some(user) = user.filter(|_| !is_refused || profile.guest.is_none()) else {
            if let Ok(Some(outcome::Result::Refusal(refusal))) =
                applied.map(|applied| applied.outcome.result)
                && refusal.code() != RefusalCode::Invalid
            {
                return Err(Reason::Refused.because(refusal.message));
            }
            return Err(Reason::InvalidToken.because("the subject is not usable"));
        };
        Ok(Self {
            user: User::clone(user),
            changes_state: applied.is_ok_and(|applied| !applied.writes.is_empty()),
            state: copy,
        })
    }
}
