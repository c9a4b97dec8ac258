//! Replacement of `:authority` in the HTTP/2 requests on the local socket.
//!
//! headscale's command line and gRPC's C library send the escaped path of the socket as the
//! authority, and `h2` resets a request whose host contains `%`. No handler reads the value, so it
//! is overwritten before `h2` sees it. The length of the frame does not change. The entry in the
//! table of HPACK (RFC 7541) does not grow, so every index that the client uses stays valid.

use std::io::{self, Cursor};

use futures::TryStreamExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, join, split};
use tokio_util::codec::LengthDelimitedCodec;
use tokio_util::io::StreamReader;

const PREFACE_BYTES: usize = 24;
/// Maximum size of a frame's payload that the server announces.
const FRAME_BYTES_MAX: usize = 16 * 1024;
/// Type of the frame, and its flags.
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// Index of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// Flag in the first byte of a string.
const HUFFMAN: u8 = 0x80;

/// Waits for the preface, and returns the same connection with valid authorities.
pub(crate) async fn replace<T>(mut io: T) -> io::Result<impl AsyncRead + AsyncWrite + Unpin>
where
    T: AsyncRead + AsyncWrite + Unpin,
{
    let mut preface = [0; PREFACE_BYTES];
    io.read_exact(&mut preface).await?;
    let (reader, writer) = split(io);
    // The head of a frame has 9 bytes, and starts with the length of the payload.
    let frames = LengthDelimitedCodec::builder()
        .length_field_length(3)
        .length_adjustment(9)
        .num_skip(0)
        .max_frame_length(FRAME_BYTES_MAX + 9)
        .new_read(reader)
        .map_ok(|mut frame| {
            overwrite(&mut frame);
            frame
        });
    Ok(join(Cursor::new(preface).chain(StreamReader::new(frames)), writer))
}

/// Overwrites the literal authority of a frame; `None` if it has none.
fn overwrite(frame: &mut [u8]) -> Option<()> {
    let [_, _, _, HEADERS, flags, _, _, _, _, block @ ..] = frame else {
        return None;
    };
    let mut at = usize::from(*flags & PADDED != 0) + 5 * usize::from(*flags & PRIORITY != 0);
    loop {
        let (mask, is_literal) = match block.get(at)? {
            0x80.. => (0x7f, false),
            0x40..=0x7f => (0x3f, true),
            0x20..=0x3f => (0x1f, false),
            0..=0x1f => (0x0f, true),
        };
        let index = integer(block, &mut at, mask)?;
        if !is_literal {
            continue;
        }
        let is_authority = match index {
            0 => string(block, &mut at)? == b":authority",
            _ => index == AUTHORITY,
        };
        let start = at;
        let value = string(block, &mut at)?;
        if is_authority {
            value.fill(b'x');
            *block.get_mut(start)? &= !HUFFMAN;
            return Some(());
        }
    }
}

fn string<'a>(block: &'a mut [u8], at: &mut usize) -> Option<&'a mut [u8]> {
    let length = integer(block, at, !HUFFMAN)?;
    *at += length;
    block.get_mut(*at - length..*at)
}

/// Reads an integer that starts in the bits of `mask`.
fn integer(block: &[u8], at: &mut usize, mask: u8) -> Option<usize> {
    let mut value = usize::from(block.get(*at)? & mask);
    *at += 1;
    if value < usize::from(mask) {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = block.get(*at)?;
        *at += 1;
        value += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn overwritten(kind: u8, block: &[u8]) -> Vec<u8> {
        let mut frame = [&[0, 0, 0, kind, 4, 0, 0, 0, 1], block].concat();
        overwrite(&mut frame);
        frame.split_off(9)
    }

    #[test]
    fn only_the_authority_changes() {
        // An indexed field, a path, a compressed authority, an indexed field.
        let by_index = b"\x83\x45\x02/A\x41\x83abc\xbe";
        assert_eq!(overwritten(HEADERS, by_index), b"\x83\x45\x02/A\x41\x03xxx\xbe");
        assert_eq!(overwritten(0, by_index), by_index);
        // A new size of the table, and a field with its name.
        let by_name = b"\x3f\xe1\x1f\x40\x0a:authority\x04%2Fs";
        assert_eq!(overwritten(HEADERS, by_name), b"\x3f\xe1\x1f\x40\x0a:authority\x04xxxx");
    }

    proptest! {
        #[test]
        fn no_block_causes_a_panic(block in any::<Vec<u8>>()) {
            overwritten(HEADERS, &block);
        }
    }
}
