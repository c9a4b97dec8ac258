//! Authentication of a node by its identity token.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode, header};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{Node, State};
use hydrascale_types::uploads::AUDIENCE;
use hydrascale_types::{NodeId, NodeKey};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;

use super::{Intake, Refusal};

#[derive(Deserialize)]
struct Claims {
    nid: u64,
    key: NodeKey,
    exp: i64,
}

impl Intake {
    /// Returns the current state and the sender. A token is worthless as soon as its node has lost its
    /// access, or the signing key has been replaced.
    pub(super) async fn authenticate(
        &self,
        headers: &HeaderMap,
    ) -> Result<(Arc<State>, Arc<Node>), Refusal> {
        let value = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let invalid = || {
            let reason = format!("this needs a valid identity token with the audience {AUDIENCE}");
            Refusal::new(StatusCode::UNAUTHORIZED, reason)
        };
        let token = value.and_then(|value| value.strip_prefix("Bearer ")).ok_or_else(invalid)?;
        let state = self.cluster.linearizable().await?;
        let now = state.effective_now(self.cluster.now());
        let claims = verify(&state, token)
            .filter(|claims| now.unix_ms() / 1000 < claims.exp)
            .ok_or_else(invalid)?;
        let node = state.node(NodeId(claims.nid)).filter(|node| node.node_key == claims.key);
        let node = node.cloned().ok_or_else(invalid)?;
        if !node.has_access(now) || state.lock().locks_out(&node) || state.is_closed() {
            return Err(Refusal::new(
                StatusCode::FORBIDDEN,
                "this node has no access to the tailnet; see `tailscale status`",
            ));
        }
        if self.cluster.is_drill() {
            return Err(Refusal::later("this cluster is a drill, and takes no uploads"));
        }
        if self.cluster.status().feature_level < Some(FEATURE_LEVELS.max) {
            return Err(Refusal::later(
                "the archive starts when the upgrade of the cluster is finished",
            ));
        }
        Ok((state, node))
    }
}

fn verify(state: &State, token: &str) -> Option<Claims> {
    let jwk: Jwk = serde_json::from_str(&state.token_keys()?.current.as_ref()?.public_jwk).ok()?;
    let mut validation = Validation::new(Algorithm::RS256);
    validation.set_audience(&[AUDIENCE]);
    validation.set_required_spec_claims(&["aud", "exp"]);
    // The cluster time decides, not the clock of this host.
    validation.validate_exp = false;
    let decoded = jsonwebtoken::decode(token, &DecodingKey::from_jwk(&jwk).ok()?, &validation);
    Some(decoded.ok()?.claims)
}
