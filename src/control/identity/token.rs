//! `/machine/id-token`: a token with which a node proves its identity outside the tailnet.

use std::net::IpAddr;

use h2::RecvStream;
use hydrascale_netmap::dns::node_name;
use hydrascale_netmap::user_profile;
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_state::{Node, State};
use hydrascale_types::NodeKey;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::caller::authenticate;
use super::{issuer, signing_key};
use crate::context::Control;
use crate::limits::AUDIENCE_BYTES_MAX;
use crate::metrics::Limit;
use crate::reply::Reply;
use crate::session::Session;

/// Lifetime of a token in seconds. It is short because a single token cannot be revoked.
const TOKEN_LIFETIME_S: i64 = 300;
/// Seconds by which the clock of a verifier may be behind.
const CLOCK_SKEW_S: i64 = 60;

/// `tailcfg.TokenRequest`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    node_key: NodeKey,
    audience: String,
}

/// Returns a `tailcfg.TokenResponse`.
pub(crate) async fn handle(session: &Session, body: RecvStream) -> Result<Reply, Reply> {
    let control = &session.control;
    let Request { node_key, audience } = session.read_message(body).await?;
    if !(1..=AUDIENCE_BYTES_MAX).contains(&audience.len()) {
        control.metrics().limit_hit(Limit::AudienceBytes);
        let reason = format!("must have 1 to {AUDIENCE_BYTES_MAX} bytes");
        return Err(Reply::bad_field("Audience", reason));
    }
    let (state, node) = authenticate(session, &node_key).await?;
    let key = issuer::current_key(control).await?;
    let noise_key = control.noise_key().map_err(Reply::unavailable)?;
    let jti = Uuid::new_v4().to_string();
    let claims = claims(control, &state, &node, &audience, &jti);
    let token = spawn_blocking(move || signing_key::sign(&noise_key, &key, &claims))
        .await
        .map_err(Reply::unavailable)?
        .map_err(Reply::unavailable)?;
    tracing::info!(?audience, jti, "identity token issued");
    Ok(Reply::json(&json!({ "id_token": token })))
}

fn claims(control: &Control, state: &State, node: &Node, audience: &str, jti: &str) -> Value {
    let domain = &*control.options().base_domain.get();
    let now = control.now().unix_ms() / 1000;
    let key_expiry = node.expires_at.map_or(i64::MAX, |at| at.unix_ms() / 1000);
    let addresses = [node.ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
    let mut claims = json!({
        "iss": control.options().server_url,
        "sub": node_name(node, domain).trim_end_matches('.'),
        "aud": audience,
        "iat": now,
        "nbf": now - CLOCK_SKEW_S,
        "exp": key_expiry.min(now + TOKEN_LIFETIME_S),
        "jti": jti,
        "key": node.node_key,
        "addresses": addresses.iter().flatten().collect::<Vec<_>>(),
        "nid": node.id.0,
        "node": node.given_name,
        "domain": domain,
    });
    let qualified = |name: &String| format!("{domain}:{name}");
    if node.is_tagged() {
        claims["tags"] = node.tags.iter().map(qualified).collect();
    } else if let Some(user) = node.user_id.and_then(|id| user_profile(state, id)) {
        claims["user"] = qualified(&user.login_name).into();
        claims["uid"] = user.id.0.into();
    }
    claims
}
