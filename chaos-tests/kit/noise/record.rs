//! Record layer inside `/ts2021`: `04 | u16be length | ciphertext`, at most 4096 bytes per record.
//! The cipher is ChaCha20-Poly1305, and nonces are big-endian counters.

use std::{
    io,
    ops::Range,
    pin::Pin,
    task::{Context, Poll, ready},
};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf,
};

const RECORD: u8 = 4;
const HEADER_BYTES: usize = 3;
const TAG_BYTES: usize = 16;
const RECORD_BYTES_MAX: usize = 4096;
const PLAINTEXT_BYTES_MAX: usize = RECORD_BYTES_MAX - HEADER_BYTES - TAG_BYTES;
const EARLY_PAYLOAD_MAGIC: [u8; 5] = *b"\xff\xff\xffTS";
/// Limit of the strictest client (tailscale-rs), in bytes.
const EARLY_PAYLOAD_BYTES_MAX: usize = 1024;

/// Plaintext side of a Noise session on `wire`. Written data is sent by the next write or flush.
pub struct Records<W> {
    wire: W,
    sending: Cipher,
    receiving: Cipher,
    /// Part of a sealed record that is not written yet.
    outgoing: Vec<u8>,
    /// Start of the next record, or the decrypted record while `unread` is not empty.
    incoming: Vec<u8>,
    /// Plaintext in `incoming` that is not read yet.
    unread: Range<usize>,
}

impl<W: AsyncBufRead + AsyncWrite + Unpin> Records<W> {
    pub(super) fn new(wire: W, sending: &[u8; 32], receiving: &[u8; 32]) -> Result<Self> {
        Ok(Self {
            wire,
            sending: Cipher::new(sending)?,
            receiving: Cipher::new(receiving)?,
            outgoing: Vec::new(),
            incoming: Vec::new(),
            unread: 0..0,
        })
    }

    /// Waits for the server's first data, and discards the early payload if there is one:
    /// `magic | u32be length | JSON`. HTTP/2 never starts with the first byte of the magic.
    pub(super) async fn skip_early_payload(&mut self) -> Result<()> {
        let start = self.fill_buf().await.context("read the first record")?;
        if start.first() != EARLY_PAYLOAD_MAGIC.first() {
            return Ok(());
        }
        let mut magic = [0; EARLY_PAYLOAD_MAGIC.len()];
        self.read_exact(&mut magic).await?;
        ensure!(magic == EARLY_PAYLOAD_MAGIC, "invalid early payload");
        let len = usize::try_from(self.read_u32().await?)?;
        ensure!(len <= EARLY_PAYLOAD_BYTES_MAX, "early payload of {len} bytes is too long");
        self.read_exact(&mut vec![0; len]).await?;
        Ok(())
    }

    /// Reads until `incoming` is a complete record. Returns false if the wire ends before one starts.
    fn poll_record(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        loop {
            let missing = expected_len(&self.incoming)? - self.incoming.len();
            if missing == 0 {
                return Poll::Ready(Ok(true));
            }
            let available = ready!(Pin::new(&mut self.wire).poll_fill_buf(cx))?;
            let len = available.len().min(missing);
            if len == 0 && self.incoming.is_empty() {
                return Poll::Ready(Ok(false));
            } else if len == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            self.incoming.extend_from_slice(&available[..len]);
            Pin::new(&mut self.wire).consume(len);
        }
    }

    fn poll_write_outgoing(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outgoing.is_empty() {
            let len = ready!(Pin::new(&mut self.wire).poll_write(cx, &self.outgoing))?;
            if len == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.outgoing.drain(..len);
        }
        Poll::Ready(Ok(()))
    }
}

impl<W: AsyncBufRead + AsyncWrite + Unpin> AsyncBufRead for Records<W> {
    fn poll_fill_buf(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<&[u8]>> {
        let this = self.get_mut();
        while this.unread.is_empty() {
            if !ready!(this.poll_record(cx))? {
                return Poll::Ready(Ok(&[]));
            }
            let len = this.receiving.open(&mut this.incoming[HEADER_BYTES..])?;
            this.unread = HEADER_BYTES..HEADER_BYTES + len;
            if len == 0 {
                this.incoming.clear();
            }
        }
        Poll::Ready(Ok(&this.incoming[this.unread.clone()]))
    }

    fn consume(mut self: Pin<&mut Self>, len: usize) {
        self.unread.start += len;
        if len > 0 && self.unread.is_empty() {
            self.incoming.clear();
        }
    }
}

impl<W: AsyncBufRead + AsyncWrite + Unpin> AsyncRead for Records<W> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let plaintext = ready!(self.as_mut().poll_fill_buf(cx))?;
        let len = plaintext.len().min(buffer.remaining());
        buffer.put_slice(&plaintext[..len]);
        self.consume(len);
        Poll::Ready(Ok(()))
    }
}

impl<W: AsyncBufRead + AsyncWrite + Unpin> AsyncWrite for Records<W> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_write_outgoing(cx))?;
        let len = data.len().min(PLAINTEXT_BYTES_MAX);
        this.outgoing = this.sending.seal(&data[..len])?;
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_outgoing(cx))?;
        Pin::new(&mut self.wire).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_outgoing(cx))?;
        Pin::new(&mut self.wire).poll_shutdown(cx)
    }
}

/// Returns the length of the record that begins with `start`, or of a header if `start` is shorter.
fn expected_len(start: &[u8]) -> io::Result<usize> {
    let Some(&[kind, high, low]) = start.first_chunk() else {
        return Ok(HEADER_BYTES);
    };
    let len = usize::from(u16::from_be_bytes([high, low]));
    if kind != RECORD || !(TAG_BYTES..=RECORD_BYTES_MAX - HEADER_BYTES).contains(&len) {
        let text = format!("invalid record of type {kind} with {len} bytes");
        return Err(io::Error::other(text));
    }
    Ok(HEADER_BYTES + len)
}

/// Key and record counter of one direction.
struct Cipher {
    key: LessSafeKey,
    counter: u64,
}

impl Cipher {
    fn new(key: &[u8; 32]) -> Result<Self> {
        Ok(Self { key: LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key)?), counter: 0 })
    }

    /// Returns the next record, with its header.
    fn seal(&mut self, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let len = u16::try_from(plaintext.len() + TAG_BYTES).map_err(io::Error::other)?;
        let mut record = [&[RECORD][..], &len.to_be_bytes(), plaintext].concat();
        let nonce = self.next_nonce();
        let body = &mut record[HEADER_BYTES..];
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), body);
        record.extend_from_slice(tag.map_err(io::Error::other)?.as_ref());
        Ok(record)
    }

    /// Decrypts the body of the next record in place, and returns the length of the plaintext.
    fn open(&mut self, body: &mut [u8]) -> io::Result<usize> {
        let nonce = self.next_nonce();
        match self.key.open_in_place(nonce, Aad::empty(), body) {
            Ok(plaintext) => Ok(plaintext.len()),
            Err(_) => Err(io::Error::other("a record cannot be decrypted")),
        }
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.counter.to_be_bytes());
        self.counter += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, BufReader, duplex, join, sink};

    use super::*;

    const KEY: [u8; 32] = [1; 32];

    #[tokio::test]
    async fn long_data_passes_a_wire_that_takes_few_bytes_at_a_time() {
        let (near, far) = duplex(7);
        let mut near = Records::new(BufReader::new(near), &KEY, &[2; 32]).unwrap();
        let mut far = Records::new(BufReader::new(far), &[2; 32], &KEY).unwrap();
        let sent: Vec<u8> = (0..=255).cycle().take(10_000).collect();
        let mut received = Vec::new();
        let send = async {
            near.write_all(&sent).await?;
            near.shutdown().await
        };
        tokio::try_join!(send, far.read_to_end(&mut received)).unwrap();
        assert_eq!(received, sent);
    }

    #[tokio::test]
    async fn an_early_payload_is_cut_off_and_http2_behind_it_stays() {
        let wire = sealed(&[&EARLY_PAYLOAD_MAGIC, &[0, 0, 0, 2], b"", b"{}\0h2"]);
        assert_eq!(read(&wire).await.unwrap(), b"\0h2");
    }

    #[tokio::test]
    async fn without_the_magic_every_byte_is_http2() {
        assert_eq!(read(&sealed(&[b"\0h2"])).await.unwrap(), b"\0h2");
    }

    #[tokio::test]
    async fn an_altered_or_incomplete_record_is_an_error() {
        let wire = sealed(&[b"\0h2"]);
        for index in 0..wire.len() {
            let mut altered = wire.clone();
            altered[index] ^= 1;
            assert!(read(&altered).await.is_err());
        }
        assert!(read(&wire[..wire.len() - 1]).await.is_err());
    }

    #[test]
    fn nonces_count_in_big_endian() {
        let mut cipher = Cipher::new(&KEY).unwrap();
        cipher.next_nonce();
        assert_eq!(cipher.next_nonce().as_ref(), &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
    }

    fn sealed(plaintexts: &[&[u8]]) -> Vec<u8> {
        let mut cipher = Cipher::new(&KEY).unwrap();
        let records = plaintexts.iter().map(|text| cipher.seal(text).unwrap());
        records.flatten().collect()
    }

    async fn read(wire: &[u8]) -> Result<Vec<u8>> {
        let mut records = Records::new(join(wire, sink()), &KEY, &KEY)?;
        records.skip_early_payload().await?;
        let mut rest = Vec::new();
        records.read_to_end(&mut rest).await?;
        Ok(rest)
    }
}
