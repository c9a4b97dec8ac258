//! Fuzz targets of the client port.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use bytes::BytesMut;
use hydrascale_net::clock::block_on_paused;
use hydrascale_types::tailcfg::{self, MapRequest, RegisterRequest};
use hydrascale_types::{MachineKey, MachinePrivateKey};
use tokio::io::{AsyncWriteExt, duplex};
use tokio::time::timeout;

use super::in_memory::{self, Identity, KEYS};
use super::session::raw_hostinfo;
use super::testing::{CAPVER, REMOTE, TestServer};
use crate::noise;
use crate::noise::upgrade::{HANDSHAKE_NAME, PROTOCOL};
use crate::noise::{Initiation, UpgradeRequest};

/// Time on a paused clock after which every wait of a session has timed out.
const SESSION_TIME_MAX: Duration = Duration::from_secs(3600);

/// Passes the input as a handshake message, as an upgrade request, and as records.
pub fn noise(input: &[u8]) {
    if let Ok(initiation) = Initiation::parse(input) {
        let _ = noise::accept(&MachinePrivateKey::from_bytes([1; 32]), &initiation, &[2; 32]);
    }
    let uri = Uri::try_from(input).unwrap_or_default();
    for (method, protocol) in [(Method::POST, PROTOCOL), (Method::GET, "websocket")] {
        let mut headers = HeaderMap::new();
        headers.insert(header::UPGRADE, HeaderValue::from_static(protocol));
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        if let Ok(value) = HeaderValue::from_bytes(input) {
            headers.insert(HANDSHAKE_NAME, value);
        }
        let _ = UpgradeRequest::parse(&method, &uri, &headers);
    }
    // A valid record first, so that the input is also read with a later nonce.
    let (mut decoder, _) = KEYS.server_halves();
    let (_, mut encoder) = KEYS.client_halves();
    let mut wire = BytesMut::new();
    let len = encoder.encode(&mut &*input, &mut wire).expect("the first nonce exists");
    wire.extend_from_slice(input);
    let first = decoder.decode(&mut wire).expect("the record is valid");
    assert_eq!(first.unwrap_or_default(), input[..len]);
    while let Ok(Some(_)) = decoder.decode(&mut wire) {}
}

/// Serves the input as the data that a client sends inside Noise.
pub fn session(input: &[u8]) {
    block_on_paused(async {
        let server = TestServer::start().await;
        let (near, far) = duplex(input.len() * 2 + (1 << 16));
        let mut client = in_memory::client_end(near);
        client.write_all(input).await.expect("the pipe has room");
        client.flush().await.expect("the pipe has room");
        let identity = Identity {
            machine_key: MachineKey::from_bytes([3; 32]),
            capver: CAPVER,
            remote: REMOTE,
        };
        let serving = in_memory::serve(server.control.clone(), &server.acceptor, far, identity);
        let served = timeout(SESSION_TIME_MAX, serving).await;
        assert!(served.is_ok(), "the session did not end");
    });
}

/// Decodes the input as a registration and as a map request.
pub fn requests(input: &[u8]) {
    let _ = tailcfg::decode::<RegisterRequest>(input);
    let _ = tailcfg::decode::<MapRequest>(input);
    assert!(raw_hostinfo(input).len() <= input.len());
}
