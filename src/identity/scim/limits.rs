//! Limits on requests, and the metrics that count them.

use std::time::Duration;

use hydrascale_net::limit_counter::LimitCounter;
use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// Size of a body. Okta sends all members of a group in a PUT, about 80 bytes for each.
pub(super) const BODY_BYTES_MAX: usize = 4 << 20;
/// Requests of one provider that a replica handles at once; more of them wait.
pub(super) const REQUESTS_MAX: usize = 8;
/// Duration of a request, including its wait, its body and its retries after concurrent changes.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// Length of a filter, a path or a list of attributes; each is applied to many values.
pub(super) const EXPRESSION_BYTES_MAX: usize = 1024;
/// Operations in a PATCH of a user. Entra ID sends one for each mapped attribute, about 30.
pub(super) const USER_OPERATIONS_MAX: usize = 200;
/// Items in a list of a user, such as `emails`: each operation compares them with each other.
pub(super) const ITEMS_MAX: usize = 100;
/// Resources in one page. Okta asks for 100.
pub(super) const PAGE_SIZE_MAX: usize = 200;

/// Limits as label values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Limit {
    /// [`BODY_BYTES_MAX`]
    Body,
    /// [`REQUEST_TIMEOUT`]
    Time,
    /// [`EXPRESSION_BYTES_MAX`]
    Expression,
    /// [`USER_OPERATIONS_MAX`]
    Operations,
    /// [`ITEMS_MAX`]
    Items,
    /// Limits of the replicated state on the size and number of resources.
    State,
}

/// Counters of SCIM requests. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ScimMetrics {
    responses: Family<[(&'static str, u16); 1], Counter>,
    limits: LimitCounter<Limit>,
}

impl ScimMetrics {
    /// Registers all metrics in `registry`.
    pub fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("scim");
        let help = "SCIM requests by the status of their response";
        registry.register("requests", help, self.responses.clone());
        let help = "SCIM requests that reached a limit";
        self.limits.register(registry, "limit_hits", help);
    }

    pub(super) fn responded(&self, status: u16) {
        self.responses.get_or_create(&[("status", status)]).inc();
    }

    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.hit(limit);
    }
}
