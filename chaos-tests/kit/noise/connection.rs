//! Connection of a node to the server: `/ts2021`, Noise, HTTP/2.

use std::sync::Arc;

use anyhow::{Context as _, Error, Result, ensure};
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use h2::{RecvStream, client::SendRequest};
use http::Request;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _},
    task::JoinSet,
};

use super::{
    handshake::{CAPVER, Initiator},
    identity::Identity,
    map::MapStream,
    overload::{Overload, retry_after, status_error},
    server::{Server, Wire},
};

/// HTTP/2 receive windows of Go's client, in bytes.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// Maximum size of an HTTP/1.1 response in bytes.
const HTTP1_BYTES_MAX: u64 = 64 * 1024;
/// Maximum size of a response to a registration or to a map request without a stream, in bytes.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;

/// Requests the server's Noise key from `/key`.
pub async fn fetch_server_key(server: impl Into<Server>) -> Result<[u8; 32]> {
    let server = server.into();
    let mut wire = server.connect().await?;
    let host = server.authority();
    let ask = format!("GET /key?v={CAPVER} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    exchange_heads(&mut wire, &ask, 200).await.context("request /key")?;
    // The response is a flat JSON object. Not every server closes TLS properly after it.
    let mut answer = Vec::new();
    let mut body = wire.take(HTTP1_BYTES_MAX);
    body.read_until(b'}', &mut answer).await?;
    let answer = String::from_utf8_lossy(&answer);
    let (_, key) =
        answer.split_once("\"publicKey\":\"mkey:").context("response of /key has no publicKey")?;
    let key = HEXLOWER.decode(key.get(..64).context("short server key")?.as_bytes())?;
    key.try_into().ok().context("server key is not 32 bytes")
}

/// Content of a registration request.
#[derive(Clone, Debug, Default)]
pub struct Registration {
    /// Pre-auth key; empty for an interactive login.
    pub auth_key: String,
    /// Host name, from which the server derives the node's name.
    pub hostname: String,
    /// URL of the login page (`RegisterRequest.Followup`) if this request waits for the login's
    /// approval.
    pub followup: String,
    /// Requests an ephemeral node, which the server deletes when it is inactive.
    pub ephemeral: bool,
    /// Subnet routes that the node advertises (`Hostinfo.RoutableIPs`).
    pub routes: Vec<String>,
}

/// Response to a registration.
#[derive(Clone, Debug)]
pub struct Registered {
    /// True if the node is authorized (`RegisterResponse.MachineAuthorized`).
    pub authorized: bool,
    /// URL of the login page, or empty.
    pub auth_url: String,
    /// Reason of a refusal, or empty.
    pub error: String,
}

/// HTTP/2 connection of a node inside Noise. Closed when its last clone and its map streams are
/// dropped. After a GOAWAY, the next request opens another one, as in Go's client.
#[derive(Clone)]
pub struct Connection {
    requests: SendRequest<Bytes>,
    server: Server,
    server_key: [u8; 32],
    identity: Identity,
    capver: u16,
    // Dropping the tasks closes the connection.
    _tasks: Arc<JoinSet<()>>,
}

impl Connection {
    /// Connects to a replica or to a load balancer.
    pub async fn open(
        server: impl Into<Server>,
        server_key: &[u8; 32],
        identity: &Identity,
        capver: u16,
    ) -> Result<Self> {
        let server = server.into();
        let mut wire = server.connect().await?;
        let initiator = Initiator::new(identity.machine_private(), server_key, capver)?;
        let ask = format!(
            "POST /ts2021 HTTP/1.1\r\nHost: {}\r\nConnection: upgrade\r\n\
             Upgrade: tailscale-control-protocol\r\nX-Tailscale-Handshake: {}\r\n\
             Content-Length: 0\r\n\r\n",
            server.authority(),
            BASE64.encode(&initiator.initiation),
        );
        exchange_heads(&mut wire, &ask, 101).await.context("request /ts2021")?;
        let mut records = initiator.secure(wire).await?;
        records.skip_early_payload().await?;

        let (requests, connection) = h2::client::Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .enable_push(false)
            .handshake(records)
            .await?;
        let mut tasks = JoinSet::new();
        // The requests report a failure of the connection.
        tasks.spawn(async move {
            let _ = connection.await;
        });
        let (server_key, identity) = (*server_key, identity.clone());
        Ok(Self { requests, server, server_key, identity, capver, _tasks: Arc::new(tasks) })
    }

    /// Returns the sender of HTTP/2 requests, for those that no client sends.
    pub fn requests(&self) -> SendRequest<Bytes> {
        self.requests.clone()
    }

    /// Registers the node: `POST /machine/register`.
    pub async fn register(&mut self, registration: &Registration) -> Result<Registered> {
        let hostinfo = offering(&registration.hostname, &registration.routes);
        self.register_with(registration, hostinfo).await
    }

    /// Like [`Connection::register`], with the given `Hostinfo`.
    pub async fn register_with(
        &mut self,
        registration: &Registration,
        hostinfo: Value,
    ) -> Result<Registered> {
        let mut body = json!({
            "Version": self.capver,
            "NodeKey": self.identity.node_key(),
            "OldNodeKey": format!("nodekey:{}", "0".repeat(64)),
            "Followup": registration.followup,
            "Ephemeral": registration.ephemeral,
            "Hostinfo": hostinfo,
        });
        if !registration.auth_key.is_empty()
            && let Some(fields) = body.as_object_mut()
        {
            fields.insert("Auth".to_owned(), json!({ "AuthKey": registration.auth_key }));
        }
        // A server may quote the key in its response.
        let redact = |text: String| match registration.auth_key.as_str() {
            "" => text,
            key => text.replace(key, "<pre-auth key>"),
        };
        let answer = self.post("/machine/register", &body).await.map_err(|error| {
            match error.downcast() {
                Ok(Overload { text, retry_after }) => {
                    Error::new(Overload { text: redact(text), retry_after })
                }
                Err(error) => Error::msg(redact(format!("{error:#}"))),
            }
        })?;
        let answer: Value = serde_json::from_slice(&answer)?;
        let text = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
        Ok(Registered {
            authorized: answer["MachineAuthorized"].as_bool().unwrap_or_default(),
            auth_url: text("AuthURL"),
            error: redact(text("Error")),
        })
    }

    /// Reports endpoints and the home relay: `POST /machine/map` without a stream.
    pub async fn update(
        &mut self,
        hostname: &str,
        home_derp: u32,
        endpoints: &[&str],
    ) -> Result<()> {
        let mut hostinfo = hostinfo(hostname);
        hostinfo["NetInfo"] = json!({ "PreferredDERP": home_derp });
        self.update_with(json!({ "Hostinfo": hostinfo, "Endpoints": endpoints })).await
    }

    /// Like [`Connection::update`], with the fields of `MapRequest` that describe the node.
    pub async fn update_with(&mut self, fields: Value) -> Result<()> {
        let mut body = self.map_request(fields);
        body["OmitPeers"] = true.into();
        self.post("/machine/map", &body).await.map(drop)
    }

    /// Opens the map stream: `POST /machine/map` with `Stream`.
    pub async fn stream(&mut self, hostname: &str) -> Result<MapStream> {
        self.stream_offering(hostname, &[]).await
    }

    /// Like [`Connection::stream`], for a node that advertises subnet routes.
    pub async fn stream_offering(
        &mut self,
        hostname: &str,
        routes: &[String],
    ) -> Result<MapStream> {
        self.stream_with(json!({ "Hostinfo": offering(hostname, routes) })).await
    }

    /// Like [`Connection::stream`], with the fields of `MapRequest` that describe the node.
    pub async fn stream_with(&mut self, fields: Value) -> Result<MapStream> {
        let mut body = self.map_request(fields);
        body["Stream"] = true.into();
        body["KeepAlive"] = true.into();
        body["Compress"] = "zstd".into();
        let answer = self.request("/machine/map", &body).await?;
        Ok(MapStream::new(answer, Arc::clone(&self._tasks)))
    }

    fn map_request(&self, mut fields: Value) -> Value {
        fields["Version"] = self.capver.into();
        fields["NodeKey"] = self.identity.node_key().into();
        fields["DiscoKey"] = self.identity.disco_key().into();
        fields
    }

    /// Sends a request, and returns the body of a successful response.
    pub async fn post(&mut self, path: &str, body: &Value) -> Result<Vec<u8>> {
        let mut answer = self.request(path, body).await?;
        read_all(&mut answer).await
    }

    /// Answers the `PingRequest` of a map stream with status 200 and this body.
    pub async fn answer(&self, ping: &Value, body: &Value) -> Result<()> {
        let request = Request::post(ping["URL"].as_str().unwrap_or_default()).body(())?;
        let (answer, mut send) = self.requests().ready().await?.send_request(request, false)?;
        send.send_data(Bytes::from(format!("HTTP/1.1 200 OK\r\n\r\n{body}")), true)?;
        answer.await?;
        Ok(())
    }

    async fn request(&mut self, path: &str, body: &Value) -> Result<RecvStream> {
        let is_retired = |error: &Error| error.downcast_ref().is_some_and(h2::Error::is_go_away);
        match self.request_once(path, body).await {
            Err(error) if is_retired(&error) => {
                let opening =
                    Self::open(&self.server, &self.server_key, &self.identity, self.capver);
                *self = Box::pin(opening).await?;
                self.request_once(path, body).await
            }
            answer => answer,
        }
    }

    async fn request_once(&mut self, path: &str, body: &Value) -> Result<RecvStream> {
        let request = Request::post(format!("https://unused{path}"))
            .header("ts-lb", self.identity.node_key())
            .body(())?;
        self.requests = self.requests.clone().ready().await?;
        let (answer, mut send) = self.requests.send_request(request, false)?;
        send.send_data(Bytes::from(serde_json::to_vec(body)?), true)?;
        let (head, mut body) = answer.await?.into_parts();
        if head.status != http::StatusCode::OK {
            let text = read_all(&mut body).await.unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            let text = format!("{path} returned {}: {}", head.status, text.trim());
            let status = head.status.as_str();
            return Err(status_error(status, text, retry_after(path, &head)));
        }
        Ok(body)
    }
}

/// Sends an HTTP/1.1 request and reads the head of the response, which must have this status.
async fn exchange_heads(wire: &mut Box<dyn Wire>, request: &str, status: u16) -> Result<()> {
    wire.write_all(request.as_bytes()).await?;
    wire.flush().await?;
    let mut head = wire.take(HTTP1_BYTES_MAX);
    let mut line = Vec::new();
    head.read_until(b'\n', &mut line).await?;
    ensure!(!line.is_empty(), "the server closed the connection");
    if !line.starts_with(format!("HTTP/1.1 {status}").as_bytes()) {
        let got = line.trim_ascii().escape_ascii().to_string();
        let text = format!("expected status {status}, got \"{got:.80}\"");
        let status = got.split(' ').nth(1).unwrap_or_default();
        return Err(status_error(status, text, None));
    }
    while line != b"\r\n" {
        line.clear();
        let len = head.read_until(b'\n', &mut line).await?;
        ensure!(len > 0, "the head of the response is cut off or too long");
    }
    Ok(())
}

pub(super) fn hostinfo(hostname: &str) -> Value {
    json!({ "OS": "linux", "Hostname": hostname, "GoArch": "amd64", "IPNVersion": "1.106.4" })
}

fn offering(hostname: &str, routes: &[String]) -> Value {
    let mut hostinfo = hostinfo(hostname);
    if !routes.is_empty() {
        hostinfo["RoutableIPs"] = json!(routes);
    }
    hostinfo
}

async fn read_all(body: &mut RecvStream) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(piece) = body.data().await {
        let piece = piece?;
        body.flow_control().release_capacity(piece.len())?;
        all.extend_from_slice(&piece);
        ensure!(all.len() <= ANSWER_BYTES_MAX, "response exceeds {ANSWER_BYTES_MAX} bytes");
    }
    Ok(all)
}
