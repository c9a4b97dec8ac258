//! Map stream: a sequence of `u32le length | zstd frames of one JSON MapResponse`.

use std::{cell::RefCell, io::Read as _, sync::Arc};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, Bytes, BytesMut};
use h2::RecvStream;
use serde_json::Value;
use tokio::task::JoinSet;
use zstd::{stream::read::Decoder, zstd_safe::DCtx};

/// Maximum size of a message in bytes. A full map of 100,000 peers is smaller.
const MESSAGE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Open map stream. Closed on drop.
pub struct MapStream {
    body: RecvStream,
    buffer: BytesMut,
    // Keeps the connection open while its stream is read.
    _tasks: Arc<JoinSet<()>>,
}

impl MapStream {
    pub(crate) fn new(body: RecvStream, tasks: Arc<JoinSet<()>>) -> Self {
        Self { body, buffer: BytesMut::new(), _tasks: tasks }
    }

    /// Returns the next message that is not a keep-alive; `None` after the server has ended the
    /// stream.
    ///
    /// # Cancel safety
    /// Cancel safe: received data stays in the buffer.
    pub async fn next(&mut self) -> Result<Option<Value>> {
        while let Some(packed) = self.next_packed().await? {
            let message: Value = with_json(&packed, |json| Ok(serde_json::from_slice(json)?))?;
            if message["KeepAlive"].as_bool() != Some(true) {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    /// Returns the next `PingRequest`, which is part of a keep-alive.
    pub async fn next_request(&mut self) -> Result<Value> {
        while let Some(packed) = self.next_packed().await? {
            let mut message: Value = with_json(&packed, |json| Ok(serde_json::from_slice(json)?))?;
            if message["PingRequest"].is_object() {
                return Ok(message["PingRequest"].take());
            }
        }
        bail!("the map stream ended")
    }

    /// Like [`MapStream::next`], but returns every message, still compressed.
    pub(crate) async fn next_packed(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(packed) = take_message(&mut self.buffer)? {
                return Ok(Some(packed));
            }
            let Some(piece) = self.body.data().await else {
                ensure!(self.buffer.is_empty(), "stream ended inside a message");
                return Ok(None);
            };
            let piece = piece?;
            self.body.flow_control().release_capacity(piece.len())?;
            self.buffer.extend_from_slice(&piece);
        }
    }

    /// Reads messages until `holds` returns true for one, and returns that message.
    pub async fn until(&mut self, mut holds: impl FnMut(&Value) -> bool) -> Result<Value> {
        while let Some(message) = self.next().await? {
            if holds(&message) {
                return Ok(message);
            }
        }
        bail!("the map stream ended")
    }
}

/// Decompresses a message and passes its JSON to `decode`.
pub(crate) fn with_json<T>(packed: &[u8], decode: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
    thread_local! {
        /// Context and buffer: creating them costs more than decompressing a short message.
        static REUSED: RefCell<(DCtx<'static>, Vec<u8>)> = RefCell::default();
    }
    REUSED.with_borrow_mut(|(context, json)| {
        json.clear();
        Decoder::with_context(packed, context)
            .take(MESSAGE_BYTES_MAX as u64)
            .read_to_end(json)
            .context("decompress a map message")?;
        decode(json).context("decode the JSON of a map message")
    })
}

fn take_message(buffer: &mut BytesMut) -> Result<Option<Bytes>> {
    let Some(len) = buffer.first_chunk::<4>() else {
        return Ok(None);
    };
    let len = usize::try_from(u32::from_le_bytes(*len))?;
    ensure!(len <= MESSAGE_BYTES_MAX, "message too long: {len} bytes");
    if buffer.len() < 4 + len {
        return Ok(None);
    }
    buffer.advance(4);
    let packed = buffer.split_to(len).freeze();
    if buffer.is_empty() {
        // An idle stream does not keep the memory of its full map.
        *buffer = BytesMut::new();
    }
    Ok(Some(packed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_decoded_only_when_it_is_complete() {
        // Two concatenated frames make one message.
        let mut packed = zstd::encode_all(&b"{\"Domain\":"[..], 1).unwrap();
        packed.extend(zstd::encode_all(&b"\"x\"}"[..], 1).unwrap());
        let mut wire = u32::try_from(packed.len()).unwrap().to_le_bytes().to_vec();
        wire.extend(packed);

        let mut buffer = BytesMut::from(&wire[..wire.len() - 1]);
        assert_eq!(take_message(&mut buffer).unwrap(), None);
        buffer.extend_from_slice(&wire[wire.len() - 1..]);
        let packed = take_message(&mut buffer).unwrap().unwrap();
        let json = with_json(&packed, |json| Ok(json.to_vec())).unwrap();
        assert_eq!(json, br#"{"Domain":"x"}"#);
        assert!(buffer.is_empty());
    }
}
