//! Metrics of single sign-on.

use hydrascale_net::metrics::CounterBy;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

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

hydrascale_net::metrics! {
    /// Counters of this module.
    pub struct OidcMetrics, prefix "oidc" {
        pub(super) confirmed: Counter = "sign_ins", "Confirmed sign-ins";
        pub(super) refreshes: Counter = "refreshes", "Refreshed tokens";
        pub(super) suspensions: Counter = "suspensions", "Users that a token refresh has suspended";
        limits: CounterBy<Limit> = "limit_hits", "Reached limits", CounterBy::new("limit");
        failures: CounterBy<String> = "failures", "Failed sign-ins", CounterBy::new("reason");
        provider_failures: CounterBy<String> = "provider_failures",
            "Missing or unusable answers of an identity provider", CounterBy::new("provider");
        unchecked: Family<Labels, Gauge> = "unchecked_users",
            "Owners of nodes without a refresh token, in this replica's last round";
    }
}

impl OidcMetrics {
    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.inc(limit);
    }

    pub(super) fn failed(&self, reason: Reason) {
        self.failures.inc(format!("{reason:?}"));
    }

    pub(super) fn provider_failed(&self, name: &str) {
        self.provider_failures.inc(name.to_owned());
    }

    pub(super) fn set_unchecked(&self, name: &str, users: usize) {
        let labels = vec![("provider", name.to_owned())];
        let users = i64::try_from(users).unwrap_or(i64::MAX);
        self.unchecked.get_or_create(&labels).set(users);
    }
}
