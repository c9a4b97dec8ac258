//! Refusal of clients that are too old, and their entries in the list that `cluster status` shows.
//!
//! Clients repeat a refused request, so an entry that is not written now is written later.

use axum::http::StatusCode;
use bytes::Bytes;
use h2::RecvStream;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{RecordRefusedClient, RefusedClient};
use hydrascale_state::label_of;
use hydrascale_types::Release;
use hydrascale_types::tailcfg::{self, Hostinfo, RegisterRequest};
use tokio::time::timeout;

use super::http2::OLDEST_SERVED_CAPVER;
use super::limits::{REFUSED_BODY_BYTES_MAX, REFUSED_CLIENT_WAIT_MAX};
use super::metrics::Limit;
use super::register::valid_key;
use super::reply::Reply;
use super::session::{Session, raw_hostinfo};

/// Answers a registration or a map request of a client whose protocol is too old.
pub(super) async fn refuse_unsupported(session: &Session, body: RecvStream) -> Reply {
    let body = session.read_body_up_to(body, REFUSED_BODY_BYTES_MAX).await.unwrap_or_default();
    // A map request has no auth key.
    let has_key = tailcfg::decode::<RegisterRequest>(&body).is_ok_and(|request| {
        let state = session.control.cluster().state();
        valid_key(&state, &request, session.control.now()).is_some()
    });
    record(session, &raw_hostinfo(&body), has_key).await;
    let reason = format!(
        "unsupported client version: capability version {}; {OLDEST_SERVED_CAPVER} (Tailscale \
         1.80) or newer is required",
        session.peer.capver
    );
    Reply::text(StatusCode::BAD_REQUEST, reason)
}

/// Returns the error for a login of this release, if it is below `node.client_version.minimum`.
pub(super) fn login_error(session: &Session, release: Option<Release>) -> Option<String> {
    let state = session.control.cluster().state();
    let minimum = session.control.streams().config().settings(&state).minimum_release?;
    let release = release.filter(|release| *release < minimum)?;
    Some(format!(
        "Tailscale {release} is too old for this network: update it to {minimum} or newer"
    ))
}

/// Lists a refused client; `has_key` is true if it has presented a valid auth key.
pub(super) async fn record(session: &Session, hostinfo_json: &[u8], has_key: bool) {
    let (control, peer) = (&session.control, &session.peer);
    let client = {
        let state = control.cluster().state();
        let node = state.nodes_by_machine(peer.machine_key).next();
        let hostinfo: Hostinfo = tailcfg::decode(hostinfo_json).unwrap_or_default();
        let client = RefusedClient {
            machine_key: Bytes::copy_from_slice(peer.machine_key.as_bytes()),
            name: node
                .map_or_else(|| label_of(&hostinfo.hostname), |known| known.given_name.clone()),
            version: Release::parse(&hostinfo.ipn_version).map_or_else(
                || format!("capability version {}", peer.capver),
                |release| release.to_string(),
            ),
            source: peer.address.to_canonical().to_string(),
            has_credential: has_key || node.is_some(),
            refused_at_ms: 0,
        };
        if !state.lacks_refused_client(&client, control.cluster().now()) {
            return;
        }
        client
    };
    if control.refusal_limiter(client.has_credential).check().is_err() {
        return control.metrics().limit_hit(Limit::RefusedClients);
    }
    let client = Some(client);
    let op = Op::RecordRefusedClient(RecordRefusedClient { client });
    let recorded = timeout(REFUSED_CLIENT_WAIT_MAX, control.cluster().propose(op)).await;
    if let Ok(Err(error)) = recorded {
        tracing::debug!(%error, "refused client not listed");
    }
}
