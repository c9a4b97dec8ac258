//! Limits on requests, and the metrics that count them.

use std::time::Duration;

use hydrascale_net::metrics::CounterBy;
use prometheus_client::encoding::EncodeLabelValue;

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

hydrascale_net::metrics! {
    /// Counters of SCIM requests.
    pub struct ScimMetrics, prefix "scim" {
        responses: CounterBy<u16> = "requests", "SCIM requests by the status of their response",
            CounterBy::new("status");
        limits: CounterBy<Limit> = "limit_hits", "SCIM requests that reached a limit",
            CounterBy::new("limit");
    }
}

impl ScimMetrics {
    pub(super) fn responded(&self, status: u16) {
        self.responses.inc(status);
    }

    pub(super) fn limit_hit(&self, limit: Limit) {
        self.limits.inc(limit);
    }
}
