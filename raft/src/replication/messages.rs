//! Application messages between replicas. They bypass the log and use separate connections between
//! the same authenticated replicas. This crate does not read their contents.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use hydrascale_peer_proto::raft::v1::ApplicationMessage;

use crate::ReplicaId;
use crate::replication::network::{CallError, ConnectionClass, ConnectionPool};

/// Receiver of the application messages of other replicas.
pub trait MessageHandler: Send + Sync + 'static {
    /// Called when `from` opens a stream. An earlier stream from the same replica may still be
    /// open.
    fn open(&self, from: ReplicaId) -> Box<dyn MessageSink>;

    /// Answers [`crate::Replica::ask`]; `None` if this replica takes no questions.
    fn answer(&self, _question: Bytes) -> Option<BoxFuture<'static, Bytes>> {
        None
    }

    /// Returns a number that is sent with each response to a probe, and so needs no message. Other
    /// replicas read it with [`crate::Replica::application_counter`].
    fn counter(&self) -> u64 {
        0
    }
}

/// Receiver of one stream from another replica; dropped when the stream has ended.
pub trait MessageSink: Send {
    /// Receives the next message. Nothing more is read from the stream until this returns, which
    /// slows down the sender.
    fn receive(&mut self, message: Bytes);
}

/// Error of a stream that ended before its sender ended it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("stream to replica {to} failed: {reason}")]
pub struct SendMessagesError {
    /// Receiving replica.
    pub to: ReplicaId,
    /// Cause.
    pub reason: String,
}

/// Sends `messages` to `to` until they end.
///
/// # Errors
/// The connection cannot be opened or fails, or the receiver rejects the messages.
pub(crate) async fn send_messages(
    pool: &ConnectionPool,
    to: ReplicaId,
    messages: impl Stream<Item = Bytes> + Send + 'static,
) -> Result<(), SendMessagesError> {
    let requests = messages.map(|body| ApplicationMessage { body });
    let request = pool.request(to.0, requests);
    let ended = pool.client(to.0, ConnectionClass::Application).carry(request).await;
    let ended = match ended {
        Ok(response) => pool.answer(to.0, response).map(drop),
        Err(status) => Err(pool.classify_error(to.0, &status)),
    };
    ended.map_err(|error: CallError| SendMessagesError { to, reason: error.to_string() })
}

/// Sends a question on the connection for bulk data, where it delays neither the log nor a stream.
pub(crate) async fn ask(
    pool: &ConnectionPool,
    to: ReplicaId,
    body: Bytes,
) -> Result<Bytes, SendMessagesError> {
    let request = pool.request(to.0, ApplicationMessage { body });
    let answer = match pool.client(to.0, ConnectionClass::Bulk).ask(request).await {
        Ok(response) => pool.answer(to.0, response).map(|message| message.body),
        Err(status) => Err(pool.classify_error(to.0, &status)),
    };
    answer.map_err(|error| SendMessagesError { to, reason: error.to_string() })
}
