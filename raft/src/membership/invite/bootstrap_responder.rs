//! Answers greetings of expected replicas that have not joined yet.

use std::time::Duration;

use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::greeting_answer::State;

use super::{record_token, token_data};
use crate::membership::bootstrap::{GreetingError, TOKEN_PREFIX, open_greeting, seal_answer};
use crate::replication::core::Core;
use crate::{AdminError, Bootstrap};

/// Maximum lifetime of a token: a replica that restarts before it has joined requests the same one
/// again.
const TOKEN_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// Answers greetings on behalf of a cluster.
pub(super) struct BootstrapResponder<'a> {
    core: &'a Core,
    bootstrap: &'a Bootstrap,
}

impl<'a> BootstrapResponder<'a> {
    /// Creates a responder for the replica's cluster; `None` if it has no bootstrap secret.
    pub(super) fn of(core: &'a Core) -> Option<Self> {
        let bootstrap = core.config.bootstrap.as_ref()?;
        Some(Self { core, bootstrap })
    }

    /// Answers a greeting, with an invitation while the cluster has fewer replicas than expected.
    ///
    /// # Errors
    /// The sender does not have the secret.
    pub(super) async fn answer(
        &self,
        message: &pb::SealedMessage,
    ) -> Result<pb::SealedMessage, GreetingError> {
        let secret = &self.bootstrap.secret;
        let greeting = open_greeting(secret, message)?;
        let state = match self.invite(&greeting).await {
            Ok(invitation) => State::Invitation(invitation),
            Err(AdminError::Refused { reason }) => State::Refused(reason),
            Err(error) => State::Unavailable(error.to_string()),
        };
        seal_answer(secret, &greeting, state)
    }

    async fn invite(&self, greeting: &pb::Greeting) -> Result<pb::Invitation, AdminError> {
        let cluster = token_data(self.core).await?;
        self.check_unjoined(greeting)?;
        if !self.is_recorded(&greeting.token_id) {
            self.check_room(greeting)?;
            let id = greeting.token_id.clone();
            let secret_hash = greeting.secret_hash.clone();
            let recorded = record_token(self.core, id, secret_hash, TOKEN_LIFETIME, None).await;
            // Another replica may have recorded it at the same time.
            recorded.or_else(|error| match self.is_recorded(&greeting.token_id) {
                true => Ok(()),
                false => Err(error),
            })?;
            tracing::info!(
                replica.name = name_of(greeting),
                "replica of the same bootstrap invited"
            );
        }
        Ok(pb::Invitation {
            cluster_id: cluster.cluster_id,
            ca_sha256: cluster.ca_sha256.to_vec().into(),
            addrs: cluster.addrs,
        })
    }

    fn is_recorded(&self, token_id: &str) -> bool {
        let records = self.core.records.load();
        records.tokens().any(|token| token.id == token_id)
    }

    /// Checks that the sender is not a member. A member has data and sends no greetings, so a
    /// sender with the token of a member has lost its data.
    fn check_unjoined(&self, greeting: &pb::Greeting) -> Result<(), AdminError> {
        let records = self.core.records.load();
        let mut tokens = records.tokens();
        let token = tokens.find(|token| token.id == greeting.token_id);
        let used = token.and_then(|token| token.r#use.as_ref());
        match used.map(|used| used.replica_id) {
            Some(id) if self.core.member(id).is_some() => Err(AdminError::Refused {
                reason: format!(
                    "{} has already joined, with ID {id}; if this replica lost its data, join \
                     with a token from `cluster replace`",
                    name_of(greeting)
                ),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the cluster still lacks an expected replica. The secret admits each of them
    /// once. After a removal it admits none, so that a removed replica cannot rejoin with it.
    fn check_room(&self, greeting: &pb::Greeting) -> Result<(), AdminError> {
        let stored = self.core.effective_membership();
        let members = stored.membership().nodes().count();
        let records = self.core.records.load();
        let invited = records.tokens().filter(|token| token.id.starts_with(TOKEN_PREFIX));
        // The replica that created the cluster needed no token.
        let given = members.max(invited.count() + 1);
        if greeting.token_id.starts_with(TOKEN_PREFIX)
            && given < self.bootstrap.expect
            && records.removed().next().is_none()
        {
            return Ok(());
        }
        let reason = format!(
            "cluster {} already has all replicas that it was created with, and {} is not one of \
             them; if it lost its data, join with a token from `cluster replace`; to grow the \
             cluster, create a token with `cluster join-token create` and run `cluster join TOKEN`",
            self.core.identity.cluster_id,
            name_of(greeting),
        );
        Err(AdminError::Refused { reason })
    }
}

fn name_of(greeting: &pb::Greeting) -> &str {
    greeting.from.as_ref().map_or("", |from| from.name.as_str())
}
