//! Client's end of a session with a replica.

use std::net::SocketAddr;

use axum::http::{Request, StatusCode};
use bytes::{Buf, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::SendRequest;
use hydrascale_control::in_memory::{self, Identity};
use hydrascale_types::MachineKey;
use hydrascale_types::tailcfg::{self, CURRENT_CAPVER, MapResponse};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::Services;
use super::netmap::Viewer;

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Flow-control window of a client that does not delay its replica, in bytes.
pub(crate) const WIDE_WINDOW: u32 = 65_535;

/// Open session; dropping it closes it.
pub(crate) struct Session {
    requests: SendRequest<Bytes>,
    _connection: JoinSet<()>,
}

impl Session {
    /// Opens a session in which each response may be `window` bytes ahead of its reader.
    pub(crate) async fn open(
        services: &Services,
        machine_key: MachineKey,
        window: u32,
    ) -> Option<Self> {
        let identity = Identity {
            machine_key,
            capver: CURRENT_CAPVER,
            remote: SocketAddr::from(([10, 0, 0, 1], 4321)),
        };
        let io = services.connect(identity)?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(window);
        let (requests, connection) = builder.handshake(in_memory::client_end(io)).await.ok()?;
        let mut tasks = JoinSet::new();
        // The requests report the end of the connection.
        tasks.spawn(async move { drop(connection.await) });
        Some(Self { requests, _connection: tasks })
    }

    /// Opens a map stream; returns it with its first message.
    pub(super) async fn map(&self, viewer: Viewer, zstd: bool) -> Option<(Body, MapResponse)> {
        let request = json!({
            "Version": CURRENT_CAPVER,
            "NodeKey": viewer.node_key,
            "Stream": true,
            "Compress": if zstd { "zstd" } else { "" },
        });
        let mut body = self.post("/machine/map", &request).await?;
        loop {
            let message = body.next_message().await?;
            if !message.keep_alive {
                return Some((body, message));
            }
        }
    }

    /// Sends a request; returns the body of the response if its status is 200.
    pub(crate) async fn post(&self, path: &str, body: &Value) -> Option<Body> {
        let request = Request::post(format!("https://unused{path}")).body(());
        let mut requests = self.requests.clone().ready().await.ok()?;
        let (response, mut stream) = requests.send_request(request.ok()?, false).ok()?;
        stream.send_data(body.to_string().into(), true).ok()?;
        let (head, stream) = response.await.ok()?.into_parts();
        (head.status == StatusCode::OK).then(|| Body { stream, buffer: BytesMut::new() })
    }
}

/// Body of a response.
pub(crate) struct Body {
    stream: RecvStream,
    buffer: BytesMut,
}

impl Body {
    /// Returns the next message of a map stream; `None` at its end.
    pub(super) async fn next_message(&mut self) -> Option<MapResponse> {
        loop {
            if let Some((len, rest)) = self.buffer.split_first_chunk()
                && let Some(payload) = rest.get(..u32::from_le_bytes(*len) as usize)
            {
                let message = decode(payload);
                let len = payload.len();
                self.buffer.advance(size_of::<u32>() + len);
                return Some(message);
            }
            self.read().await?;
        }
    }

    /// Returns the whole body as JSON.
    pub(crate) async fn json(mut self) -> Option<Value> {
        while self.read().await.is_some() {}
        serde_json::from_slice(&self.buffer).ok()
    }

    async fn read(&mut self) -> Option<()> {
        let chunk = self.stream.data().await?.ok()?;
        self.buffer.extend_from_slice(&chunk);
        // If the connection has ended, the next read reports it.
        let _ = self.stream.flow_control().release_capacity(chunk.len());
        Some(())
    }
}

fn decode(payload: &[u8]) -> MapResponse {
    let json = match payload.starts_with(&ZSTD_MAGIC) {
        true => zstd::stream::decode_all(payload).expect("a frame is valid zstd"),
        false => payload.to_vec(),
    };
    tailcfg::decode(&json).expect("a frame is a MapResponse")
}
