//! Reader and writer of an admitted client's connection: the reader forwards packets to the queues
//! of other clients, the writer drains the client's own queue.
//!
//! Both run in one task. They share the TLS state in any case, so two tasks would only take turns,
//! at the cost of a lock, a second stack and wake-ups between threads. Each yields after a bounded
//! amount of work.

pub(crate) mod batch;
mod buffered;
mod reader;
mod routes;
mod slab;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

pub(crate) use self::buffered::ReadBuffer;
use self::reader::Reader;
use self::writer::Writer;
use super::client::Client;
use super::clients::Clients;
use super::close_reason::CloseReason;
use super::limits::CLOSE_TIMEOUT;
use hydrascale_net::write_progress::WriteProgress;

/// Serves a registered connection until it ends. `read_ahead` contains the bytes received after the
/// handshake; `progress` counts the bytes that the transport below `io` accepted.
pub(crate) async fn serve<S>(
    io: S,
    read_ahead: BytesMut,
    progress: WriteProgress,
    client: &Arc<Client>,
    clients: &Clients,
) -> CloseReason
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut read_half, mut write_half) = tokio::io::split(io);
    let reader = Reader::new(&mut read_half, read_ahead, client, clients);
    let writer = Writer::new(&mut write_half, progress, client, &clients.metrics);
    let reason = tokio::select! {
        biased;
        reason = client.queue.aborted() => reason,
        reason = writer.run() => reason,
        reason = reader.run() => reason,
    };
    client.queue.discard(reason.drop_reason(), &clients.metrics);
    if client.home.swap(false, Ordering::Relaxed) {
        clients.metrics.current_home_connections.dec();
    }
    if reason.is_orderly() {
        // Sends close_notify and FIN. An error is ignored: the client may have disconnected
        // already.
        let _ = timeout(CLOSE_TIMEOUT, write_half.shutdown()).await;
    }
    reason
}
