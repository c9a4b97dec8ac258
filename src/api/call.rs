//! Authorized request, which is all that a handler receives.
//!
//! The cluster's handle is private to this module, so a handler cannot propose as the system. No
//! method may return the handle or the [`ApiState`].

mod copy;
mod names;
mod operations;
mod reads;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use hydrascale_api_types::Route;
use hydrascale_api_types::dry_run::IF_EFFECTS;
use hydrascale_cluster::{Attempt, AuditEvent, Limit, ProposeError};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Done, Refusal};
use hydrascale_state::{Part, State};

pub(super) use self::copy::StateCopy;
use super::additional::Operator;
use super::body::{Params, query_pairs};
use super::caller::Caller;
use super::error::ApiResult;
use super::state::ApiState;

/// Request whose caller has the permission of its route.
#[derive(Clone)]
pub(super) struct Call {
    api: ApiState,
    route: &'static Route,
    attempt: Arc<Attempt>,
    /// Set in a dry run.
    copy: Option<Arc<StateCopy>>,
    caller: Caller,
    is_operator: bool,
    event: AuditEvent,
    uri: Uri,
    headers: HeaderMap,
}

impl Call {
    pub(super) fn new(
        api: &ApiState,
        route: &'static Route,
        attempt: &Arc<Attempt>,
        caller: &Caller,
        event: &AuditEvent,
        request: &Request,
    ) -> Self {
        Self {
            api: api.clone(),
            route,
            attempt: Arc::clone(attempt),
            copy: None,
            caller: caller.clone(),
            is_operator: request.extensions().get::<Operator>().is_some(),
            event: event.clone(),
            uri: request.uri().clone(),
            headers: request.headers().clone(),
        }
    }

    /// Proposes a command with its audit record. Apply keeps it within the caller's authority.
    pub(super) async fn propose(&self, op: impl Into<Op>) -> Result<Done, ProposeError> {
        let caller = self.caller.for_commands(self.route, &self.headers);
        let op: Op = op.into();
        let mut result = if let Some(copy) = &self.copy {
            let event = self.event.clone();
            let command = op.clone();
            let result = Box::pin(
                copy.apply(self.now(), move |sandbox| sandbox.apply_for(caller, op, &event)),
            )
            .await;
            result.inspect(|_| copy.record(command))
        } else {
            Box::pin(self.attempt.propose_for(caller, op, &self.event)).await
        };
        if let Err(ProposeError::Refused(refusal)) = &mut result {
            self.add_names(refusal, &self.api.cluster.state());
        }
        result
    }

    /// Adds the names of nodes and users to a refusal, if the caller may read them. A limited key
    /// does not learn the IDs of other nodes either.
    pub(super) fn add_names(&self, refusal: &mut Refusal, state: &State) {
        if self.caller.is_limited_key() {
            names::hide_holder(refusal);
        } else if !self.caller.authority.is_limited() {
            names::add(refusal, state, self.caller.rights());
        }
    }

    /// Counts a request that has stopped at a limit.
    pub(super) fn count_limit(&self, limit: Limit) {
        self.api.cluster.metrics().limit_hit(limit);
    }

    /// Sets the audit target of the following proposals. The default describes the path.
    pub(super) fn set_target(&mut self, target: String) {
        self.event.target = target;
    }

    /// Appends a detail to the audit target of the following proposals.
    pub(super) fn extend_target(&mut self, detail: &str) {
        self.event.target.extend([", ", detail]);
    }

    /// Returns the state that authenticated the request, with the consistency that it asked for.
    /// A write that calls this takes a second consensus round if anything else is being written.
    pub(super) fn state(&self) -> Arc<State> {
        self.attempt.state()
    }

    /// Like [`Self::state`], for a write that depends only on `parts`, on its caller, on the node or
    /// user in its path, and on values that never change.
    pub(super) fn state_for(&self, parts: impl IntoIterator<Item = Part>) -> Arc<State> {
        self.attempt.state_for(parts)
    }

    /// Adds to the parts of [`Self::state_for`].
    pub(super) fn depend_on(&self, parts: impl IntoIterator<Item = Part>) {
        self.attempt.depend_on(parts);
    }

    pub(super) const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Returns true if the caller has entered an additional tailnet from the first one.
    pub(super) const fn is_operator(&self) -> bool {
        self.is_operator
    }

    pub(super) const fn route(&self) -> &'static Route {
        self.route
    }

    pub(super) const fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    pub(super) fn params(&self) -> ApiResult<Params> {
        Params::of(&self.uri)
    }

    pub(super) fn query_pairs(&self) -> ApiResult<Vec<(String, String)>> {
        query_pairs(&self.uri)
    }

    /// Runs `work` within the caller's limit of expensive requests.
    pub(super) async fn run_as_expensive(&self, work: impl Future<Output = Response>) -> Response {
        self.api.limits.run(&self.api.limited_as(&self.caller.name), true, work).await
    }

    /// Runs `work` within all limits of expensive requests, which the request itself need not have
    /// waited for. Returns `None` if the caller has too many of them.
    pub(super) async fn finish_as_expensive<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        if self.route.is_expensive || self.headers.contains_key(IF_EFFECTS) {
            return Some(work.await);
        }
        let mut result = None;
        let in_turn = async {
            let _turn = self.api.wait_for_turn().await;
            result = Some(work.await);
            ().into_response()
        };
        self.run_as_expensive(in_turn).await;
        result
    }
}
