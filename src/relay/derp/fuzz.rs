//! Fuzz targets of the relay.

use bytes::BytesMut;
use hydrascale_net::clock::block_on_paused;
use tokio::io::{AsyncReadExt, join, sink};

use super::frame::{ClientInfoFrame, Decoder};
use super::handshake::AuthenticatedClient;
use super::http::{self, RouteContext};
use super::limits::CLIENT_INFO_READ_BYTES_MAX;
use super::{RelayMetrics, RelayPrivateKey, StaticNames};

/// Passes the input as HTTP requests, as the first frame, and as later frames.
pub fn connection(input: &[u8]) {
    let context = RouteContext {
        identity: crate::Identity::default(),
        public_key_hex: "00",
        bootstrap: &StaticNames::default(),
        metrics: &RelayMetrics::default(),
    };
    let _ = block_on_paused(http::serve(&mut join(input, sink()), &context));
    if let Ok(Some(frame)) = ClientInfoFrame::take(&mut input.into(), CLIENT_INFO_READ_BYTES_MAX) {
        let _ = AuthenticatedClient::open(&RelayPrivateKey::generate(), &frame);
    }
    assert_eq!(count_frames(input, 7), count_frames(input, usize::MAX));
}

/// Returns the number of frames before the first error, if the input arrives in such pieces.
fn count_frames(input: &[u8], piece_bytes: usize) -> usize {
    let mut decoder = Decoder::default();
    let mut buffer = BytesMut::new();
    let mut count = 0;
    for piece in input.chunks(piece_bytes) {
        buffer.extend_from_slice(piece);
        loop {
            match decoder.decode(&mut buffer) {
                Ok(Some(_)) => count += 1,
                Ok(None) => break,
                Err(_) => return count,
            }
        }
    }
    count
}

/// Reads the input as the frames of a WebSocket.
pub fn websocket(input: &[u8]) {
    let mut content = Vec::new();
    block_on_paused(async {
        let mut io = super::websocket::accept(join(input, sink()), BytesMut::new()).await;
        let _ = io.read_to_end(&mut content).await;
    });
    assert!(content.len() <= input.len());
}
