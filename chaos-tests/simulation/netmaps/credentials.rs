//! Successful uses of credentials, and their revocations as the committed states show them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_invariants::revocation::{self, Kind, LateUse, Revocation, Use};
use hydrascale_state::State;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_types::UserId;

use super::committed::{Committed, announced};
use super::netmap::Viewer;
use crate::cluster::world;

/// Condition that must hold in a state for a credential to work.
type Condition = fn(&Credential, &State) -> bool;

/// Each condition has its own periods of revocation: one batch can restore a user and use up a key
/// of that user, and then no state shows the key as valid.
const CONDITIONS: [Condition; 2] = [Credential::is_valid_itself, Credential::has_active_owner];

/// Something that gives access until it is revoked.
#[derive(Clone)]
pub(super) enum Credential {
    Secret(SecretText),
    Node(Viewer),
    /// The API keys of a user, which a suspension revokes.
    User(UserId),
}

impl Credential {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Secret(secret) => match secret.kind() {
                SecretKind::ApiKey => Kind::ApiKey,
                SecretKind::PreAuthKey => Kind::PreAuthKey,
                SecretKind::OauthClient => Kind::OauthClient,
                SecretKind::OauthToken => Kind::OauthToken,
            },
            Self::Node(_) => Kind::NodeKey,
            Self::User(_) => Kind::ApiKey,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Secret(secret) => secret.expose().to_string(),
            Self::Node(viewer) => format!("{} of node {}", viewer.node_key, viewer.id),
            Self::User(id) => format!("of user {id}"),
        }
    }

    /// Returns false if the state says that the credential must not work.
    pub(super) fn is_valid(&self, state: &State) -> bool {
        CONDITIONS.iter().all(|holds| holds(self, state))
    }

    /// Returns false for a pre-auth key of a suspended user. A key with tags keeps working if its
    /// user only has to log in again.
    fn has_active_owner(&self, state: &State) -> bool {
        let Self::Secret(secret) = self else {
            return true;
        };
        let key = state
            .pre_auth_key_by_prefix(secret.prefix())
            .filter(|_| secret.kind() == SecretKind::PreAuthKey);
        let is_signed_out = |id| state.user(id).is_some_and(|user| user.is_signed_out());
        key.is_none_or(|key| {
            let owner = key.user_id.filter(|id| !(key.is_tagged() && is_signed_out(*id)));
            !state.is_suspended(owner)
        })
    }

    fn is_valid_itself(&self, state: &State) -> bool {
        match self {
            Self::Secret(secret) => is_active(secret, state) && state.has_secret(secret),
            Self::Node(viewer) => state.node(viewer.id).is_some_and(|node| {
                node.node_key == viewer.node_key && node.has_access(announced(state))
            }),
            Self::User(id) => state.user(*id).is_some_and(|user| !user.is_suspended()),
        }
    }

    /// Returns the periods in which a condition did not hold for the credential.
    fn revocations(
        &self,
        holds: Condition,
        timeline: &[(Duration, Arc<State>)],
    ) -> Vec<Revocation> {
        let mut revocations: Vec<Revocation> = Vec::new();
        for (at, state) in timeline {
            let open = revocations.last_mut().filter(|revocation| revocation.restored.is_none());
            match (open, holds(self, state)) {
                (Some(open), true) => open.restored = Some(*at),
                (None, false) => revocations.push(Revocation {
                    kind: self.kind(),
                    credential: self.name(),
                    acknowledged: *at,
                    restored: None,
                }),
                (Some(_), false) | (None, true) => {}
            }
        }
        revocations
    }
}

fn is_active(secret: &SecretText, state: &State) -> bool {
    let prefix = secret.prefix();
    match secret.kind() {
        SecretKind::ApiKey => {
            state.api_key_by_prefix(prefix).is_some_and(|key| !key.expired_on_request)
        }
        SecretKind::PreAuthKey => state.pre_auth_key_by_prefix(prefix).is_some_and(|key| {
            let has_ended = key.revoked || key.expired_on_request || key.used && !key.reusable;
            !has_ended
        }),
        SecretKind::OauthClient => state.oauth_client(prefix).is_some(),
        SecretKind::OauthToken => state
            .oauth_token(prefix)
            .is_some_and(|token| state.oauth_client(&token.client_id).is_some()),
    }
}

/// Successful uses of credentials.
#[derive(Default)]
pub(super) struct Uses {
    credentials: BTreeMap<String, Credential>,
    uses: Vec<Use>,
}

impl Uses {
    /// Records a use that has ended now.
    pub(super) fn add(&mut self, credential: Credential, started: Duration, stale: bool) {
        self.uses.push(Use {
            kind: credential.kind(),
            credential: credential.name(),
            started,
            ended: world::passed(),
            stale,
        });
        self.credentials.insert(credential.name(), credential);
    }

    /// Returns the uses that a revocation should have prevented. A revocation counts from the
    /// moment at which the first replica applied it, because that replica may acknowledge it.
    pub(super) fn late(&self, committed: &Committed) -> Vec<LateUse> {
        let timeline = committed.timeline();
        let credentials = self.credentials.values();
        let periods = |credential: &Credential| {
            CONDITIONS.map(|holds| credential.revocations(holds, &timeline))
        };
        let revocations = credentials.flat_map(periods).flatten();
        revocation::check(&revocations.collect::<Vec<_>>(), &self.uses)
    }
}
