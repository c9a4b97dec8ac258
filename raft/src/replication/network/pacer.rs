//! Sends large requests no faster than the link delivers them, and observes their progress.
//!
//! TCP alone fills the queue of a narrow link, in which heartbeats then wait for seconds, and it does
//! not tell the application what has arrived. So a request body is sent in pieces, and an empty
//! request follows each piece on the same connection. Its response is the *receipt* for the piece.

mod window;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Uri};
use tower::ServiceExt as _;

pub(crate) use self::window::{PIECE_BYTES_MIN, SendWindow};
use self::window::{Piece, Receipt};
use super::pool::PeerChannel;
use crate::timing::now;

/// Methods whose requests contain log entries or commands.
pub(crate) const ENTRY_PATHS: [&str; 2] =
    ["/hydrascale.raft.v1.Peer/Append", "/hydrascale.raft.v1.Peer/Forward"];
const SNAPSHOT_PATH: &str = "/hydrascale.raft.v1.Peer/InstallSnapshot";

/// Not a method, so every version responds at once, with UNIMPLEMENTED.
const RECEIPT_PATH: &str = "/hydrascale.raft.v1.Peer/Receipt";

/// Time after which a stream that its receiver does not read stops occupying the window.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Window that all requests on one connection share.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    window: Mutex<SendWindow>,
    /// Makes requests take turns, so that a small one does not wait for the end of a large one.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

impl Pacer {
    /// Returns a channel that sends entries, commands and snapshots through this window.
    pub(super) fn paced(self: &Arc<Self>, channel: PeerChannel) -> PeerChannel {
        let sender = Arc::new(Sender { pacer: Arc::clone(self), channel: channel.clone() });
        PeerChannel::new(channel.map_request(move |request: Request<Body>| {
            let path = request.uri().path();
            match ENTRY_PATHS.contains(&path) || path == SNAPSHOT_PATH {
                true => request.map(|body| Arc::clone(&sender).in_pieces(body)),
                false => request,
            }
        }))
    }

    /// Returns the current state of the window.
    pub(super) fn window(&self) -> SendWindow {
        *self.window.lock()
    }

    async fn admit(&self, wanted: usize) -> Piece {
        let _turn = self.turn.lock().await;
        loop {
            if let Some(piece) = self.window.lock().try_send(wanted, now()) {
                return piece;
            }
            self.freed.notified().await;
        }
    }
}

struct Sender {
    pacer: Arc<Pacer>,
    channel: PeerChannel,
}

impl Sender {
    fn in_pieces(self: Arc<Self>, body: Body) -> Body {
        let pieces = body.into_data_stream().map_ok(move |data| {
            let sender = Arc::clone(&self);
            stream::try_unfold(data, move |rest| Arc::clone(&sender).next_piece(rest))
        });
        Body::new(StreamBody::new(pieces.try_flatten().map_ok(Frame::data)))
    }

    /// Waits for room in the window. Returns the start of `data` and the rest.
    async fn next_piece(
        self: Arc<Self>,
        mut data: Bytes,
    ) -> Result<Option<(Bytes, Bytes)>, Status> {
        if data.is_empty() {
            return Ok(None);
        }
        let Piece { bytes, receipt } = self.pacer.admit(data.len()).await;
        let mut piece = data.split_to(bytes);
        if let Some(receipt) = receipt {
            let (unwritten, written) = oneshot::channel();
            piece = Bytes::from_owner(TrackedPiece { piece, _unwritten: unwritten });
            // Outlives the request, whose bytes occupy the link even if it is cancelled.
            tokio::spawn(self.request_receipt(receipt, written));
        }
        Ok(Some((piece, data)))
    }

    async fn request_receipt(self: Arc<Self>, receipt: Receipt, written: oneshot::Receiver<()>) {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = Uri::from_static(RECEIPT_PATH);
        let response = self.channel.clone().oneshot(request);
        let requesting = async {
            // HTTP/2 would let the request overtake a piece that is still in its buffer.
            let _ = written.await;
            response.await
        };
        match timeout(RECEIPT_TIMEOUT, requesting).await {
            Ok(Ok(_)) => self.pacer.window.lock().confirm(&receipt, now()),
            Ok(Err(_)) | Err(_) => self.pacer.window.lock().abandon(&receipt),
        }
        self.pacer.freed.notify_one();
    }
}

/// Closes a channel when HTTP/2 has written the piece to the connection and drops it.
struct TrackedPiece {
    piece: Bytes,
    _unwritten: oneshot::Sender<()>,
}

impl AsRef<[u8]> for TrackedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}
