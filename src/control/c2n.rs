//! Answers of clients to requests of the control plane: `POST /machine/c2n/REPLICA/TOKEN`.

use axum::http::StatusCode;
use h2::RecvStream;
use hydrascale_core::types::ReplicaId;

use super::reply::Reply;
use super::session::Session;
use crate::c2n::AnswerError;

pub(super) async fn handle(session: &Session, path: &str, body: RecvStream) -> Reply {
    let Some(request) = parse(path) else {
        let reason = "the path must be that of PingRequest.URL: /machine/c2n/REPLICA/TOKEN";
        return Reply::text(StatusCode::BAD_REQUEST, reason);
    };
    let http = match session.read_body(body).await {
        Ok(http) => http,
        Err(reply) => return reply,
    };
    let c2n = session.control.streams().c2n();
    let Err(error) = c2n.answer(request, session.peer.machine_key, http).await else {
        return Reply::empty(StatusCode::NO_CONTENT);
    };
    let status = match error {
        AnswerError::NotRequested => StatusCode::NOT_FOUND,
        AnswerError::TooLong => StatusCode::PAYLOAD_TOO_LARGE,
        AnswerError::Replica => StatusCode::SERVICE_UNAVAILABLE,
        AnswerError::TooMany => return Reply::too_many(&error.to_string(), 1),
    };
    Reply::text(status, error.to_string())
}

fn parse(path: &str) -> Option<(ReplicaId, u64)> {
    let (replica, token) = path.strip_prefix("/machine/c2n/")?.split_once('/')?;
    Some((ReplicaId(replica.parse().ok()?), token.parse().ok()?))
}
