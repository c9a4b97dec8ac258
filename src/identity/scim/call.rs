//! Authenticated request, and the parts that users and groups have in common.

use std::sync::Arc;
use std::time::SystemTime;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use hydrascale_cluster::{Attempt, AuditEvent, Cluster, ProposeError};
use hydrascale_config::{ProviderConfig, ScimToken};
use hydrascale_proto::state::v1::ScimId;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Directory, Part, State};
use hydrascale_types::Timestamp;
use serde_json::{Value, json};

use super::error::{ScimError, respond};
use super::query::Query;
use super::schema::{ENTERPRISE, ResourceType};

/// Random bits of an ID; the others are the time in milliseconds.
const ID_RANDOM_BITS: u32 = 21;

/// Handle with which a handler can propose only together with an audit record.
pub(super) struct AuditedCluster {
    cluster: Cluster,
    attempt: Arc<Attempt>,
}

impl AuditedCluster {
    pub(super) fn new(cluster: &Cluster, attempt: Arc<Attempt>) -> Self {
        Self { cluster: cluster.clone(), attempt }
    }

    /// Returns the state. A command that follows depends on all of it.
    pub(super) fn state(&self) -> Arc<State> {
        self.attempt.depend_on_everything();
        self.state_for([])
    }

    /// Returns the state, for a command that depends only on `parts`.
    pub(super) fn state_for(&self, parts: impl IntoIterator<Item = Part>) -> Arc<State> {
        match self.attempt.is_current() {
            true => self.cluster.state(),
            false => self.attempt.state_for(parts),
        }
    }

    pub(super) fn audit_refusal(&self, event: AuditEvent, reason: &str) {
        self.cluster.audit_refusal(event, reason);
    }
}

/// Request for users or groups.
pub(super) struct Call {
    pub(super) cluster: AuditedCluster,
    pub(super) provider: Arc<ProviderConfig>,
    /// Issuers of all providers.
    pub(super) issuers: Vec<String>,
    /// URL of `/scim/v2`.
    pub(super) base: String,
    pub(super) resource: ResourceType,
    pub(super) query: Arc<Query>,
    /// Actor and source of the request.
    pub(super) event: AuditEvent,
}

impl Call {
    /// Returns the only directory that the request can reach.
    pub(super) fn directory<'a>(&self, state: &'a State) -> &'a Directory {
        state.scim().of(&self.provider.name)
    }

    pub(super) fn scim_id(&self, id: u64) -> ScimId {
        ScimId { provider: self.provider.name.clone(), id }
    }

    /// Refuses the token of an additional tailnet unless the state still has it. The providers that
    /// authenticated the request follow the state with a delay.
    pub(super) fn check_token(&self) -> Result<(), ScimError> {
        let state = self.cluster.state_for([]);
        let token = self.provider.scim.as_ref().map(|scim| &scim.token);
        let (Some(entry), Some(ScimToken::Hash(hash))) = (state.entry(), token) else {
            return Ok(());
        };
        let is_stored = entry.providers.iter().any(|stored| *hash == stored.scim_token_hash[..]);
        (is_stored && !state.is_closed()).then_some(()).ok_or(ScimError::Token)
    }

    pub(super) async fn propose(
        &self,
        op: Op,
        action: &str,
        target: String,
    ) -> Result<(), ProposeError> {
        let event = AuditEvent { action: action.to_owned(), target, ..self.event.clone() };
        self.cluster.attempt.propose_audited(op, &event).await.map(drop)
    }

    pub(super) fn not_found(&self, id: u64) -> ScimError {
        ScimError::not_found(self.resource.name(), &format_id(id))
    }

    /// Adds `schemas`, `id` and `meta`. `meta` has the times of the creation and of the last
    /// change.
    pub(super) fn complete(&self, mut resource: Value, id: u64, times_ms: [i64; 2]) -> Value {
        let name = self.resource.name();
        let id = format_id(id);
        let [created, modified] = times_ms.map(Timestamp::from_unix_ms);
        let extension = resource.get(ENTERPRISE.name).map(|_| ENTERPRISE.name);
        resource["schemas"] = [self.resource.urn()].into_iter().chain(extension).collect();
        resource["meta"] = json!({
            "resourceType": name,
            "created": created,
            "lastModified": modified,
            "location": format!("{}/{name}s/{id}", self.base),
        });
        resource["id"] = id.into();
        resource
    }

    /// Responds with the wanted attributes of a complete resource.
    pub(super) fn respond(&self, status: StatusCode, resource: Value) -> Response {
        let location =
            resource["meta"]["location"].as_str().and_then(|url| HeaderValue::from_str(url).ok());
        let mut response = respond(status, &self.query.select(resource));
        let headers = response.headers_mut();
        headers.extend(location.map(|url| (header::LOCATION, url)));
        response
    }
}

/// Returns an ID that sorts after older ones, so that a new resource does not shift the pages. A
/// counter would repeat IDs that the provider still has after a backup is restored.
pub(super) fn new_id() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    ((now.as_millis() as u64) << ID_RANDOM_BITS) | rand::random_range(1..1_u64 << ID_RANDOM_BITS)
}

pub(super) fn format_id(id: u64) -> String {
    format!("{id:016x}")
}

pub(super) fn parse_id(text: &str) -> Option<u64> {
    let id = u64::from_str_radix(text, 16).ok()?;
    (format_id(id) == text).then_some(id)
}
