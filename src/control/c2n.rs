//! Answers of clients to requests of the control plane: `POST /machine/c2n/REPLICA/TOKEN`.

use axum::http::StatusCode;
use h2::RecvStream;
use hydrascale_maps::c2n::{ANSWER_BYTES_MAX, AnswerError};
use hydrascale_types::ReplicaId;

use super::reply::Reply;
use super::session::Session;

pub(super) async fn handle(session: &Session, path: &str, body: RecvStream) -> Reply {
    let Some((replica, token)) = parse(path) else {
        let reason = "the path must be the path of PingRequest.URL: /machine/c2n/REPLICA/TOKEN";
        return Reply::text(StatusCode::BAD_REQUEST, reason);
    };
    let http = match session.read_body_up_to(body, ANSWER_BYTES_MAX).await {
        Ok(http) => http,
        Err(reply) => return reply,
    };
    let c2n = session.control.streams().c2n();
    let Err(error) = c2n.answer(replica, token, session.peer.machine_key, http).await else {
        return Reply::empty(StatusCode::NO_CONTENT);
    };
    let reason = error.to_string();
    match error {
        AnswerError::NotRequested => Reply::text(StatusCode::NOT_FOUND, reason),
        AnswerError::Replica => {
            Reply::text(StatusCode::SERVICE_UNAVAILABLE, reason).with_retry_after(1)
        }
        AnswerError::TooMany => Reply::too_many(&reason, 1),
    }
}

fn parse(path: &str) -> Option<(ReplicaId, u64)> {
    let (replica, token) = path.strip_prefix("/machine/c2n/")?.split_once('/')?;
    Some((ReplicaId(replica.parse().ok()?), token.parse().ok()?))
}
