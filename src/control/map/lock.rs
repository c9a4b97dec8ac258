//! Comparison of a client's Tailnet Lock with that of this replica, before a netmap is sent.

use axum::http::StatusCode;
use hydrascale_core::lock::UpdateHash;
use hydrascale_core::state::Lock;
use hydrascale_core::tailcfg::MapRequest;

use crate::control::metrics::Limit;
use crate::control::reply::Reply;
use crate::control::session::Session;
use crate::map_stream::MapKind;

/// Returns the kind of map that the client gets.
///
/// # Errors
/// Returns the response to send instead if this replica may lag (`stale`) and lacks the client's
/// newest update: the client would lose the signatures of its peers.
pub(super) fn map_kind(
    session: &Session,
    lock: &Lock,
    request: &MapRequest,
    stale: bool,
) -> Result<MapKind, Reply> {
    let requested = if request.stream {
        MapKind::Stream
    } else {
        MapKind::Once
    };
    let is_current = |head| lock.enabled().is_some_and(|chain| chain.contains(head));
    let Some(head) = UpdateHash::parse(&request.tka_head).filter(|head| !is_current(*head)) else {
        return Ok(requested);
    };
    match lock.secret_for(head) {
        Some(_) if lock.enabled().is_some() => Ok(MapKind::Unlock),
        None if stale => {
            session.control.metrics().limit_hit(Limit::StaleLock);
            session.hand_off();
            let reason = "this replica lacks the newest state of Tailnet Lock";
            Err(Reply::text(StatusCode::SERVICE_UNAVAILABLE, reason))
        }
        Some(_) | None => Ok(requested),
    }
}
