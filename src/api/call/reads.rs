//! Read access of handlers to the cluster and to the configuration of this replica. Methods without
//! a comment forward to the field of `ApiState` or the method of `Cluster` with the same name.

use std::sync::Arc;

use hydrascale_api_types::cluster::{
    ClusterConflicts, ClusterHistory, ClusterReport, UpgradeStatus,
};
use hydrascale_archive::TailnetArchive;
use hydrascale_cluster::{Cluster, ProposeError};
use hydrascale_config::{OidcConfig, PolicyMode};
use hydrascale_delivery::WebhookOptions;
use hydrascale_findings::Finding;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_netmap::NetmapInput;
use hydrascale_policy::{Owner, ParsedPolicy};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self as pb, AddressPools};
use hydrascale_raft::{FEATURE_LEVELS, JoinTokenStatus, Status};
use hydrascale_state::{Authority, Part, State};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{ReplicaId, Timestamp};
use tokio::sync::Mutex;

use super::Call;
use crate::blocking::run_blocking;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::v1::inventory::Chunks;
use crate::v1::node_list::NodeList;

impl Call {
    /// Returns the cluster, for a read that no precondition describes.
    fn whole_cluster(&self) -> &Cluster {
        self.attempt.depend_on_everything();
        &self.api.cluster
    }

    /// Returns the newest state of this replica, which includes the proposals of this call.
    pub(crate) fn newest_state(&self) -> Arc<State> {
        match &self.copy {
            Some(copy) => copy.current().state(),
            None => self.whole_cluster().state(),
        }
    }

    pub(crate) fn changed(&self) -> (u64, Arc<State>) {
        self.whole_cluster().changed()
    }

    /// Returns the newest state with its compiled policy.
    pub(crate) async fn netmap_input(&self) -> ApiResult<Arc<NetmapInput>> {
        if let Some(copy) = self.copy.clone() {
            return run_blocking(move || {
                Arc::new(copy.current().netmap_input(copy.original_input()))
            })
            .await;
        }
        let (index, _) = self.whole_cluster().changed();
        let stops =
            || ApiError::new(ErrorKind::Unavailable, "this replica is stopping; use another");
        self.api.streams.netmap_input_at(index).await.ok_or_else(stops)
    }

    /// Returns the cluster time.
    pub(crate) fn now(&self) -> Timestamp {
        self.api.clock.now()
    }

    pub(crate) const fn streams(&self) -> &MapStreams {
        &self.api.streams
    }

    pub(crate) fn oidc(&self) -> Arc<OidcConfig> {
        self.api.oidc.get()
    }

    pub(crate) fn policy_mode(&self) -> PolicyMode {
        *self.api.policy_mode.get()
    }

    pub(crate) fn server_url(&self) -> &str {
        &self.api.server_url
    }

    pub(crate) const fn webhooks(&self) -> &WebhookOptions {
        &self.api.webhooks
    }

    /// Returns the part of the archive that belongs to this tailnet.
    pub(crate) fn archive(&self) -> ApiResult<TailnetArchive> {
        Ok(self.api.archive.open(self.state(), &self.api.cluster.running_time(), self.now())?)
    }

    /// Writes the audit record of this read, which must not be answered without it.
    pub(crate) async fn record_read(&self) -> ApiResult<()> {
        crate::authorize::record_request(&self.api, &self.caller, self.route, &self.event).await
    }

    pub(crate) const fn node_list(&self) -> &NodeList {
        &self.api.node_list
    }

    pub(crate) fn inventory(&self) -> Arc<Mutex<Chunks>> {
        Arc::clone(&self.api.inventory)
    }

    pub(crate) async fn policy(&self, state: &State) -> ParsedPolicy {
        self.depend_on([Part::POLICY]);
        self.parse_policy(state).await
    }

    async fn parse_policy(&self, state: &State) -> ParsedPolicy {
        let Some(copy) = self.copy.clone() else {
            return self.api.cluster.policy(state).await;
        };
        // The replica's cache must keep the policy in force.
        let owned = Arc::new(state.clone());
        let parsed = run_blocking(move || copy.current().policy(&owned)).await;
        parsed.unwrap_or_else(|_| ParsedPolicy::of(state, None))
    }

    /// Describes the caller as apply will see it, for a plan of several commands.
    pub(crate) async fn caller_for_plans(&self, state: &State) -> pb::Caller {
        let mut caller = self.caller.for_commands(self.route, &self.headers);
        if let Some(authority) = Authority::of_caller(state, caller.credential.as_ref()) {
            caller.tags = self.whole_cluster().tags_of(state, &authority).await;
        }
        caller
    }

    /// Returns the tags that the caller can give, or `None` for all tags.
    pub(crate) async fn assignable_tags(&self, state: &State) -> Option<pb::TagGrant> {
        self.whole_cluster().tags_of(state, &self.caller.authority).await
    }

    pub(crate) async fn address_pools(
        &self,
        state: &State,
        owner: Owner<'_>,
    ) -> Option<AddressPools> {
        self.depend_on([Part::POLICY]);
        let pools = self.api.cluster.address_pools(state, owner).await;
        self.depend_on(pools.is_some().then_some(Part::USERS));
        pools
    }

    pub(crate) fn tailnets(&self) -> Arc<Tailnets> {
        match &self.copy {
            Some(copy) => Arc::new(copy.current().tailnets()),
            None => self.whole_cluster().tailnets(),
        }
    }

    /// Refuses a scope that replicas of the previous release would read as no right at all.
    pub(crate) fn check_scope_level(&self, scopes: &[String]) -> ApiResult<()> {
        let is_new = scopes.iter().any(|name| name.trim_end_matches(":read") == "recordings");
        if is_new && self.status().feature_level < Some(FEATURE_LEVELS.max) {
            let detail = "the scope recordings exists once the upgrade of the cluster is finished";
            return Err(ApiError::bad_request(detail).at("body.scopes"));
        }
        Ok(())
    }

    pub(crate) fn replica_id(&self) -> ReplicaId {
        self.api.cluster.replica_id()
    }

    pub(crate) fn clocks(&self) -> Timestamp {
        self.api.cluster.clocks()
    }

    pub(crate) fn status(&self) -> Status {
        self.api.cluster.status()
    }

    /// Returns the cluster status with all findings.
    pub(crate) async fn report(&self) -> ClusterReport {
        crate::cluster_report(&self.api.cluster, &self.api.streams).await
    }

    pub(crate) async fn check_restart(&self, replica: Option<ReplicaId>) -> UpgradeStatus {
        self.api.cluster.check_restart(replica).await
    }

    /// Returns the findings about DNS profiles.
    pub(crate) async fn profile_warnings(&self, state: &State) -> Vec<Finding> {
        crate::v1::dns::profile_warnings(state, self.parse_policy(state)).await
    }

    pub(crate) fn conflicts(&self) -> ClusterConflicts {
        self.whole_cluster().conflicts()
    }

    pub(crate) fn history(&self) -> ClusterHistory {
        self.api.cluster.history().report(self.now())
    }

    pub(crate) fn acme_warnings(&self, state: &State) -> Vec<Finding> {
        self.api.cluster.acme_warnings(state)
    }

    pub(crate) async fn join_tokens(&self) -> Result<Vec<JoinTokenStatus>, ProposeError> {
        self.api.cluster.join_tokens().await
    }

    pub(crate) async fn restart_lock_command(&self, id: ReplicaId) -> Result<Op, ProposeError> {
        self.whole_cluster().restart_lock_command(id).await
    }

    pub(crate) fn drain_command(&self, id: ReplicaId, drained: bool) -> Result<Op, ProposeError> {
        self.whole_cluster().drain_command(id, drained)
    }
}
