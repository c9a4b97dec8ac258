//! Server name of a TLS ClientHello (RFC 6066, section 3). rustls parses the message.

use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Maximum size of a ClientHello with its records. One with post-quantum keys has about 2 KiB.
const HELLO_BYTES_MAX: usize = 16 * 1024;
const READ_BYTES: usize = 2048;

/// Start of a connection.
pub(crate) struct Hello {
    /// Server name in lower case, without a final dot.
    pub(crate) name: String,
    /// All bytes that were read from the client.
    pub(crate) bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("the connection ended before its first byte")]
    Empty,
    #[error("the connection does not start with a TLS ClientHello of at most 16 KiB")]
    Invalid,
    #[error("the TLS ClientHello has no server name")]
    NoName,
}

/// Reads until the ClientHello is complete.
pub(crate) async fn read(client: &mut (impl AsyncRead + Unpin)) -> Result<Hello, HelloError> {
    let mut parser = Parser::default();
    let mut piece = vec![0; READ_BYTES];
    loop {
        let len = match client.read(&mut piece).await {
            Ok(0) | Err(_) if parser.bytes.is_empty() => return Err(HelloError::Empty),
            Ok(0) | Err(_) => return Err(HelloError::Invalid),
            Ok(len) => len,
        };
        if let Some(name) = parser.push(&piece[..len])? {
            let bytes = parser.bytes;
            return Ok(Hello { name, bytes });
        }
    }
}

#[derive(Default)]
struct Parser {
    acceptor: Acceptor,
    bytes: Vec<u8>,
}

impl Parser {
    /// Takes the next bytes, and returns the server name once the ClientHello is complete.
    fn push(&mut self, mut piece: &[u8]) -> Result<Option<String>, HelloError> {
        if self.bytes.len() + piece.len() > HELLO_BYTES_MAX {
            return Err(HelloError::Invalid);
        }
        self.bytes.extend_from_slice(piece);
        while !piece.is_empty() {
            let taken = self.acceptor.read_tls(&mut piece);
            taken.ok().filter(|len| *len > 0).ok_or(HelloError::Invalid)?;
            if let Some(accepted) = self.acceptor.accept().map_err(|_| HelloError::Invalid)? {
                let hello = accepted.client_hello();
                let name = hello.server_name().ok_or(HelloError::NoName)?;
                return Ok(Some(canonical(name)));
            }
        }
        Ok(None)
    }
}

/// Returns a DNS name as nodes compare it.
pub(crate) fn canonical(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Fuzz target: parses the start of a connection, in pieces whose size is the first byte.
///
/// # Panics
/// Panics if a server name could not be put into an HTTP header, or if too many bytes are kept.
pub fn fuzz(input: &[u8]) {
    let Some((size, input)) = input.split_first() else {
        return;
    };
    let mut parser = Parser::default();
    let mut pieces = input.chunks(usize::from(*size) * 8 + 1);
    if let Some(Ok(name)) = pieces.find_map(|piece| parser.push(piece).transpose()) {
        let is_plain = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_' | '.');
        assert!(!name.is_empty() && name.chars().all(is_plain), "{name:?}");
    }
    assert!(parser.bytes.len() <= HELLO_BYTES_MAX && input.starts_with(&parser.bytes));
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use rustls::crypto::aws_lc_rs::default_provider;
    use rustls::{ClientConfig, ClientConnection, RootCertStore};

    use super::*;

    /// Returns the first bytes of a client that connects to this name or address.
    pub(crate) fn client_hello(name: &str) -> Vec<u8> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let config = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let name = name.to_owned().try_into().unwrap();
        let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        bytes
    }

    /// Returns the same message in records of `size` bytes.
    fn fragmented(hello: &[u8], size: u8) -> Vec<u8> {
        let record =
            |part: &[u8]| [&hello[..3], &[0, part.len().try_into().unwrap()], part].concat();
        hello[5..].chunks(size.into()).flat_map(record).collect()
    }

    #[test]
    fn the_name_is_found_however_the_message_is_split() {
        let hello = client_hello("Web.Example.COM");
        for bytes in [fragmented(&hello, 7), fragmented(&hello, 200), hello] {
            for size in [1, 100, 4096] {
                let mut parser = Parser::default();
                let name = bytes.chunks(size).find_map(|chunk| parser.push(chunk).unwrap());
                assert_eq!(name.as_deref(), Some("web.example.com"));
                assert_eq!(parser.bytes, bytes);
            }
        }
    }

    #[tokio::test]
    async fn other_starts_of_a_connection_are_refused() {
        // A handshake message of 60,000 bytes, in valid records.
        let endless = [&[22, 3, 1, 0, 0, 1, 0, 0xea, 0x60][..], &[0; 20_000]].concat();
        for (bytes, expected) in [
            (Vec::new(), HelloError::Empty),
            (b"GET / HTTP/1.1\r\n\r\n".to_vec(), HelloError::Invalid),
            (client_hello("a.example")[..50].to_vec(), HelloError::Invalid),
            (fragmented(&endless, 200), HelloError::Invalid),
            (client_hello("192.0.2.1"), HelloError::NoName),
        ] {
            assert_eq!(read(&mut &bytes[..]).await.err(), Some(expected));
        }
    }
}
