//! Admission with an auth key. The command contains what the policy says about the node's tags and
//! its address.

use std::sync::Arc;

use hydrascale_cluster::ProposeError;
use hydrascale_policy::Owner;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::secret::SecretText;
use hydrascale_state::{Node, State, is_policy_changed};
use hydrascale_types::tailcfg::RegisterResponse;

use super::tags::RequestedTags;
use super::{Registration, answer, step};
use crate::reply::Reply;

/// Number of proposals of a registration while the policy changes. The client then gets an error,
/// and repeats its request.
const ATTEMPTS_MAX: u32 = 3;

impl Registration {
    /// Admits a node, unless its tags, its pool or a limit forbid it: clients repeat such a request
    /// forever, and it must not cost a log entry each time.
    pub(super) async fn admit(
        &self,
        state: &State,
        key: SecretText,
        known: Option<Arc<Node>>,
    ) -> Result<RegisterResponse, Reply> {
        if known.is_none()
            && let Some(response) = self.resign_before_admission().await?
        {
            return Ok(response);
        }
        let cluster = self.session.control.cluster();
        let mut attempts = 0;
        let mut command = self.command(state, &key, false).await;
        loop {
            let Ok(op) = command else {
                let newest = match (cluster.linearizable().await, &known) {
                    (Ok(newest), _) => newest,
                    (Err(_), Some(node)) => return Ok(answer::authorized(state, node)),
                    (Err(error), None) => return Err(Reply::unavailable(error.to_string())),
                };
                command = self.command(&newest, &key, true).await;
                match &command {
                    Err(refusal) => return Ok(self.refused(refusal)),
                    Ok(_) => continue,
                }
            };
            attempts += 1;
            let result = cluster.propose(op).await;
            match result {
                Err(ProposeError::Refused(refusal))
                    if is_policy_changed(&refusal) && attempts < ATTEMPTS_MAX =>
                {
                    command = Err(refusal);
                }
                Ok(_) | Err(_) => return self.answer_registration(result, known),
            }
        }
    }

    /// Returns the command under the policy of `state`, or the refusal that it would get there.
    /// `is_current` is true if the state has all changes from before the request.
    async fn command(
        &self,
        state: &State,
        secret: &SecretText,
        is_current: bool,
    ) -> Result<Op, pb::Refusal> {
        let cluster = self.session.control.cluster();
        let mut tags = RequestedTags::default();
        let mut pools = None;
        let mut is_restricted = false;
        if let Some(key) = step::verified_key(state, secret) {
            tags = RequestedTags::of(cluster, state, key, &self.requested_tags).await;
            let user = key.user_id.and_then(|id| state.user(id));
            let all_tags = [&key.tags[..], &self.requested_tags].concat();
            is_restricted = key.requests_no_tags && !all_tags.is_empty()
                || all_tags.iter().any(|tag| state.retired_tags().contains(tag));
            let owner = Owner::of(user.map(AsRef::as_ref), &all_tags);
            pools = cluster.address_pools(state, owner).await;
        }
        let mut nodes = state.nodes_by_machine(self.session.peer.machine_key);
        let may_be_refused = nodes.next().is_some()
            || !tags.refused.is_empty()
            || state.limits_nodes()
            || is_restricted
            || pools.is_some();
        // A newer policy than this replica knows may have pools.
        let no_pools = (!is_current).then(|| pb::AddressPools {
            policy_version: state.current_policy_version(),
            ..pb::AddressPools::default()
        });
        let op = Op::RegisterNode(pb::RegisterNode {
            tag_grant: tags.grant,
            address_pools: pools.or(no_pools),
            ..self.registration(Some(secret))
        });
        let now = self.session.control.now();
        let refusal = may_be_refused.then(|| state.would_refuse(&op, now));
        refusal.flatten().map_or(Ok(op), Err)
    }
}
