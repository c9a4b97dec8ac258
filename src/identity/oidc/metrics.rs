//! Metrics of single sign-on.

use hydrascale_net::limit_counter::LimitCounter;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::failure::Reason;

type Labels = Vec<(&'static str, String)>;

/// Limits that have no [`Reason`] of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Limit {
    Callbacks,
    LinkCallbacks,
    DeviceCodes,
    Discoveries,
    PageTime,
    SignIns,
    Claims,
}

/// Counters of this module. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct OidcMetrics {
    pub(super) confirmed: Counter,
    pub(super) refreshes: Counter,
    pub(super) suspensions: Counter,
    limits: LimitCounter<Limit>,
    failures: Family<Labels, Counter>,
    provider_failures: Family<Labels, Counter>,
    unchecked: Family<Labels, Gauge>,
}

impl OidcMetrics {
    /// Registers all metrics in `registry`.
    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("oidc");
        registry.register("sign_ins", "Confirmed sign-ins", self.confirmed.clone());
        registry.register("refreshes", "Refreshed tokens", self.refreshes.clone());
        let help = "Users that a token refresh has suspended";
        registry.register("suspensions", help, self.suspensions.clone());
        self.limits
            .register(registry, "limit_hits", "Reached limits");
        registry.register("failures", "Failed sign-ins", self.failures.clone());
        let help = "Missing or unusable answers of an identity provider";
        registry.register("provider_failures", help, self.provider_failures.clone());
        let help = "Owners of nodes without a refresh token, in this replica's last round";
        registry.register("unchecked_users", help, self.unchecked.clone());
    }

    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.hit(limit);
    }

    pub(super) fn failed(&self, reason: Reason) {
        let labels = vec![("reason", format!("{reason:?}"))];
        self.failures.get_or_create(&labels).inc();
    }

    pub(super) fn provider_failed(&self, name: &str) {
        let labels = vec![("provider", name.to_owned())];
        self.provider_failures.get_or_create(&labels).inc();
    }

    pub(super) fn set_unchecked(&self, name: &str, users: usize) {
        let labels = vec![("provider", name.to_owned())];
        let users = i64::try_from(users).unwrap_or(i64::MAX);
        self.unchecked.get_or_create(&labels).set(users);
    }
}
