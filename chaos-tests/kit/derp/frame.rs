//! DERP frames: `type (1) length (4, big-endian) payload`.

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Type of the first frame, with the relay's public key.
pub const SERVER_KEY: u8 = 0x01;
/// Type of the frame with which a client authenticates.
pub const CLIENT_INFO: u8 = 0x02;
/// Type of the frame that admits a client.
pub const SERVER_INFO: u8 = 0x03;
/// Type of a packet from a client.
pub const SEND_PACKET: u8 = 0x04;
/// Type of a packet to a client.
pub const RECV_PACKET: u8 = 0x05;

const HEADER_BYTES: usize = 5;
/// Maximum length of a payload that official clients accept.
const PAYLOAD_BYTES_MAX: usize = 1024 * 1024;
/// Free space for a read: a TLS record of maximum length.
const READ_BYTES: usize = 16 * 1024;

/// Returns a frame with the concatenation of `parts` as its payload.
pub fn encode(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(&mut bytes, kind, parts);
    bytes
}

fn append(bytes: &mut Vec<u8>, kind: u8, parts: &[&[u8]]) {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    bytes.put_u8(kind);
    bytes.put_u32(length as u32);
    for part in parts {
        bytes.put_slice(part);
    }
}

/// Received frame.
#[derive(Debug)]
pub struct Frame {
    /// Type of the frame.
    pub kind: u8,
    /// Bytes after the header.
    pub payload: Bytes,
}

/// Connection that transfers frames.
pub struct Frames<S> {
    io: S,
    incoming: BytesMut,
    outgoing: Vec<u8>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Frames<S> {
    /// Wraps a connection that is at the start of a frame.
    pub fn new(io: S) -> Self {
        Self { io, incoming: BytesMut::new(), outgoing: Vec::new() }
    }

    /// Returns true if all bytes that were read belong to frames that were returned.
    pub fn is_between_frames(&self) -> bool {
        self.incoming.is_empty()
    }

    /// Returns the connection, without the bytes that were read from it.
    pub fn into_inner(self) -> S {
        self.io
    }

    /// Sends a frame with the concatenation of `parts` as its payload. Like an official client, it
    /// uses one TLS record and one system call.
    pub async fn send(&mut self, kind: u8, parts: &[&[u8]]) -> Result<()> {
        self.outgoing.clear();
        append(&mut self.outgoing, kind, parts);
        let write = async {
            self.io.write_all(&self.outgoing).await?;
            self.io.flush().await
        };
        write.await.context("connection to the relay lost")
    }

    /// Waits for the next frame.
    pub async fn receive(&mut self) -> Result<Frame> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(frame);
            }
            self.incoming.reserve(READ_BYTES);
            let read = self
                .io
                .read_buf(&mut self.incoming)
                .await
                .context("connection to the relay lost")?;
            ensure!(read > 0, "the relay closed the connection");
        }
    }

    /// Returns the next frame if it was read completely.
    pub fn buffered(&mut self) -> Result<Option<Frame>> {
        let Some(&[kind, a, b, c, d]) = self.incoming.first_chunk() else {
            return Ok(None);
        };
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d]))?;
        ensure!(
            length <= PAYLOAD_BYTES_MAX,
            "the server does not speak DERP: frame of {length} bytes"
        );
        if self.incoming.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        self.incoming.advance(HEADER_BYTES);
        let payload = self.incoming.split_to(length).freeze();
        Ok(Some(Frame { kind, payload }))
    }
}
