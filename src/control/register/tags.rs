//! Tags that a node requests when it registers with an auth key.

use std::collections::BTreeSet;

use hydrascale_cluster::Cluster;
use hydrascale_policy::{Owner, Permissions};
use hydrascale_proto::state::v1::TagGrant;
use hydrascale_state::{PreAuthKey, State};

/// Requested tags that the key does not have itself.
#[derive(Default)]
pub(super) struct RequestedTags<'a> {
    /// Tags granted by the policy; `None` if none are needed.
    pub(super) grant: Option<TagGrant>,
    /// Tags that are not permitted: a new login with these is refused.
    pub(super) refused: Vec<&'a str>,
}

impl<'a> RequestedTags<'a> {
    pub(super) async fn of(
        cluster: &Cluster,
        state: &State,
        key: &PreAuthKey,
        requested: &'a [String],
    ) -> Self {
        let has_tag = |tag: &String| key.tags.contains(tag);
        let missing: Vec<String> = requested.iter().filter(|tag| !has_tag(tag)).cloned().collect();
        if missing.is_empty() {
            return Self::default();
        }
        let user = key.user_id.and_then(|id| state.user(id));
        let owner = match user.filter(|_| !key.is_tagged()) {
            Some(user) => Owner::User(user),
            None => Owner::Tags(&key.tags),
        };
        let permissions = cluster.policy(state).await.permissions().unwrap_or_else(|errors| {
            tracing::error!(error = %errors, "cannot parse the policy in force");
            Permissions::default()
        });
        let grant = permissions.grant(owner, &missing);
        let granted: BTreeSet<&String> = grant.tags.iter().collect();
        let refused = requested.iter().filter(|tag| !has_tag(tag) && !granted.contains(tag));
        Self { refused: refused.map(String::as_str).collect(), grant: Some(grant) }
    }
}
