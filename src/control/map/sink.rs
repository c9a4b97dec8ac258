//! Sends the frames of a map stream over HTTP/2, only as fast as the client reads.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use h2::SendStream;
use hydrascale_maps::map_stream::{FrameSink, SinkError};
use tokio::time::{Instant, timeout};

use crate::http2::keep_alive::{PingTimes, Progress};
use crate::limits::STALL_TIMEOUT;
use crate::limits::pacer::Pacer;

/// Part of the client's window that is reserved for the next small frames, in bytes. Each
/// reservation wakes the task once more.
const RESERVED_BYTES: usize = 4096;
/// Size from which the encryption of a piece takes as long as a small request, in bytes.
const PACED_BYTES_MIN: usize = 16 * 1024;

/// Sending half of one request. Dropping it ends the response regularly; a reset would look like a
/// fault to the client.
pub(super) struct H2Sink {
    stream: SendStream<Bytes>,
    progress: Progress,
    pings: PingTimes,
    pacer: Arc<Pacer>,
}

impl H2Sink {
    pub(super) const fn new(
        stream: SendStream<Bytes>,
        progress: Progress,
        pings: PingTimes,
        pacer: Arc<Pacer>,
    ) -> Self {
        Self { stream, progress, pings, pacer }
    }

    /// Returns the number of bytes that can be sent, once there are any; `None` if the request has
    /// ended.
    fn poll_capacity(&mut self, cx: &mut Context<'_>) -> Poll<Option<usize>> {
        match self.stream.capacity() {
            0 => self.stream.poll_capacity(cx).map(|given| given?.ok()),
            capacity => Poll::Ready(Some(capacity)),
        }
    }

    /// Sends a frame as the client's window allows.
    async fn send_in_pieces(&mut self, mut frame: Bytes) -> Result<(), SinkError> {
        let len = frame.len();
        while !frame.is_empty() {
            self.stream.reserve_capacity(frame.len());
            // The timeout applies to each step and not to the frame: a large netmap on a slow link
            // continues as long as any of it arrives.
            let capacity = timeout(STALL_TIMEOUT, poll_fn(|cx| self.poll_capacity(cx)))
                .await
                .map_err(|_| SinkError::Stalled)?
                .ok_or(SinkError::Closed)?;
            let is_large = capacity.min(frame.len()) >= PACED_BYTES_MIN;
            if is_large {
                self.pacer.wait().await;
            }
            if is_large || frame.len() < len {
                self.progress.note();
            }
            let mut piece = frame.split_to(capacity.min(frame.len()));
            if piece.len() < len {
                // Data in the connection's buffer must not keep the whole frame in memory.
                piece = Bytes::copy_from_slice(&piece);
            }
            self.stream.send_data(piece, false).map_err(|_| SinkError::Closed)?;
        }
        Ok(())
    }
}

impl FrameSink for H2Sink {
    /// # Cancel safety
    /// After the future was dropped, a frame may be incomplete: send nothing more.
    async fn send(&mut self, frame: Bytes) -> Result<(), SinkError> {
        if self.stream.capacity() < frame.len() {
            self.stream.reserve_capacity(RESERVED_BYTES);
        }
        if self.stream.capacity() < frame.len() {
            return Box::pin(self.send_in_pieces(frame)).await;
        }
        let sent = self.stream.send_data(frame, false);
        sent.map_err(|_| SinkError::Closed)
    }

    /// A keep-alive at the time of a ping shares its wake-up and its packet.
    fn keep_alive_time(&self, latest: Instant) -> Instant {
        self.pings.last_until(latest)
    }

    async fn closed(&mut self) {
        // A reset and a lost connection are equivalent for a map stream.
        let _ = poll_fn(|cx| self.stream.poll_reset(cx)).await;
    }
}

impl Drop for H2Sink {
    fn drop(&mut self) {
        if let Err(error) = self.stream.send_data(Bytes::new(), true) {
            tracing::trace!(%error, "map stream already ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{Request, Response};
    use h2::RecvStream;
    use tokio::io::duplex;
    use tokio::task::JoinSet;
    use tokio::time::Instant;

    use super::*;

    /// Returns both ends of one response, over connections that run in `tasks`.
    async fn pair(tasks: &mut JoinSet<()>) -> (H2Sink, RecvStream) {
        let (near, far) = duplex(16 * 1024);
        let server = tokio::spawn(async move { h2::server::handshake(far).await.unwrap() });
        let (mut requests, connection) = h2::client::handshake(near).await.unwrap();
        tasks.spawn(async move { drop(connection.await) });
        let (answer, _) = requests.send_request(Request::new(()), true).unwrap();
        let mut server = server.await.unwrap();
        let (_, mut respond) = server.accept().await.unwrap().unwrap();
        tasks.spawn(async move { while server.accept().await.is_some() {} });
        let sink = H2Sink::new(
            respond.send_response(Response::new(()), false).unwrap(),
            Progress::default(),
            PingTimes::new(),
            Arc::default(),
        );
        (sink, answer.await.unwrap().into_body())
    }

    #[tokio::test]
    async fn a_frame_longer_than_every_window_waits_for_its_reader_and_arrives_whole() {
        let mut tasks = JoinSet::new();
        let (mut sink, mut body) = pair(&mut tasks).await;
        let frame = Bytes::from(vec![7; 3_000_000]);
        let sending = async move {
            sink.send(frame).await.unwrap();
            sink
        };
        let receiving = async {
            let mut len = 0;
            while len < 3_000_000 {
                let chunk = body.data().await.unwrap().unwrap();
                body.flow_control().release_capacity(chunk.len()).unwrap();
                len += chunk.len();
            }
        };
        let (sink, ()) = tokio::join!(sending, receiving);
        drop(sink);
        let end = body.data().await.transpose().unwrap().unwrap_or_default();
        assert!(end.is_empty() && body.is_end_stream());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_nothing_is_given_up() {
        let mut tasks = JoinSet::new();
        let (mut sink, _body) = pair(&mut tasks).await;
        let start = Instant::now();
        let sent = sink.send(Bytes::from(vec![7; 3_000_000])).await;
        assert_eq!(sent, Err(SinkError::Stalled));
        assert_eq!(start.elapsed().as_secs(), STALL_TIMEOUT.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_frame_over_a_thin_line_takes_its_time_and_arrives() {
        const LEN: usize = 1_000_000;
        let mut tasks = JoinSet::new();
        let (mut sink, mut body) = pair(&mut tasks).await;
        let start = Instant::now();
        let sending = sink.send(Bytes::from(vec![7; LEN]));
        let receiving = async {
            let mut len = 0;
            while len < LEN {
                let chunk = body.data().await.unwrap().unwrap();
                tokio::time::sleep(STALL_TIMEOUT / 4).await;
                body.flow_control().release_capacity(chunk.len()).unwrap();
                len += chunk.len();
            }
        };
        let (sent, ()) = tokio::join!(sending, receiving);
        assert_eq!(sent, Ok(()));
        assert!(start.elapsed() > 4 * STALL_TIMEOUT);
    }

    #[tokio::test]
    async fn the_end_of_a_large_frame_that_waits_for_its_reader_does_not_keep_the_frame() {
        let mut tasks = JoinSet::new();
        let (mut sink, mut body) = pair(&mut tasks).await;
        let frame = Bytes::from(vec![7; 3_000_000]);
        let kept = frame.clone();
        let mut unread = kept.len();
        let mut sending = std::pin::pin!(sink.send(frame));
        loop {
            tokio::select! {
                biased;
                sent = &mut sending => break sent.unwrap(),
                chunk = body.data() => {
                    let chunk = chunk.unwrap().unwrap();
                    unread -= chunk.len();
                    body.flow_control().release_capacity(chunk.len()).unwrap();
                }
            }
        }
        assert!(unread > 0 && kept.is_unique(), "{unread} bytes are unread");
    }

    #[tokio::test]
    async fn a_client_that_left_closes_the_sink() {
        let mut tasks = JoinSet::new();
        let (mut sink, body) = pair(&mut tasks).await;
        drop(body);
        sink.closed().await;
        assert_eq!(sink.send(Bytes::from_static(b"late")).await, Err(SinkError::Closed));
    }
}
