//! Connection of a node to the server: `/ts2021`, Noise, HTTP/2.

use std::{net::SocketAddr, sync::Arc};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use h2::{RecvStream, client::SendRequest};
use http::Request;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, duplex},
    net::TcpStream,
    task::JoinSet,
};

use super::{
    handshake::{CAPVER, Initiator, RESPONSE_BYTES},
    identity::Identity,
    map::MapStream,
    record,
};

/// Size of the buffers between HTTP/2 and the record layer, per direction: a few records.
const PIPE_BYTES: usize = 16 * 1024;
/// Maximum size of an HTTP/1.1 response in bytes.
const HTTP1_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of a response to a registration or to a map request without a stream, in bytes.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;

/// Requests the server's Noise key from `/key`.
///
/// # Errors
/// The server does not respond with status 200 and a key.
pub async fn fetch_server_key(server: SocketAddr) -> Result<[u8; 32]> {
    let mut wire = TcpStream::connect(server).await?;
    let ask =
        format!("GET /key?v={CAPVER} HTTP/1.1\r\nHost: {server}\r\nConnection: close\r\n\r\n");
    wire.write_all(ask.as_bytes()).await?;
    let mut answer = Vec::new();
    wire.take(HTTP1_BYTES_MAX as u64)
        .read_to_end(&mut answer)
        .await?;
    let answer = String::from_utf8(answer).context("response of /key is not UTF-8")?;
    ensure!(
        answer.starts_with("HTTP/1.1 200 "),
        "/key returned {:?}",
        answer.lines().next()
    );
    let (_, key) = answer
        .split_once("\"publicKey\":\"mkey:")
        .with_context(|| format!("response of /key has no publicKey: {answer:?}"))?;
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

/// HTTP/2 connection of a node inside Noise. Closed on drop.
pub struct Connection {
    requests: SendRequest<Bytes>,
    identity: Identity,
    capver: u16,
    // Dropping the tasks closes the connection.
    _tasks: Arc<JoinSet<()>>,
}

impl Connection {
    /// Connects to a replica or to a load balancer.
    ///
    /// # Errors
    /// The server rejects the upgrade or the handshake.
    pub async fn open(
        server: SocketAddr,
        server_key: &[u8; 32],
        identity: &Identity,
        capver: u16,
    ) -> Result<Self> {
        let initiator = Initiator::new(identity.machine_private(), server_key, capver)?;
        let mut wire = TcpStream::connect(server).await?;
        wire.set_nodelay(true)?;
        upgrade(&mut wire, server, &initiator.initiation).await?;
        let mut response = [0u8; RESPONSE_BYTES];
        wire.read_exact(&mut response)
            .await
            .context("read the handshake response")?;
        let keys = Arc::new(initiator.finish(&response)?);

        let (plain, inner) = duplex(PIPE_BYTES);
        let (inner_read, inner_write) = tokio::io::split(inner);
        let (wire_read, wire_write) = wire.into_split();
        let mut tasks = JoinSet::new();
        let outgoing = Arc::clone(&keys);
        // If one direction ends, the HTTP/2 connection ends as well and reports it.
        tasks.spawn(async move {
            let _ = record::encrypt(&outgoing, inner_read, wire_write).await;
        });
        tasks.spawn(async move {
            let _ = record::decrypt(&keys, wire_read, inner_write).await;
        });
        let (requests, connection) = h2::client::handshake(plain).await?;
        tasks.spawn(async move {
            let _ = connection.await;
        });
        Ok(Self {
            requests,
            identity: identity.clone(),
            capver,
            _tasks: Arc::new(tasks),
        })
    }

    /// Registers the node: `POST /machine/register`.
    ///
    /// # Errors
    /// The server does not respond with status 200. A refusal is not an error: see
    /// [`Registered::error`].
    pub async fn register(&mut self, registration: &Registration) -> Result<Registered> {
        let mut body = json!({
            "Version": self.capver,
            "NodeKey": self.identity.node_key(),
            "OldNodeKey": format!("nodekey:{}", "0".repeat(64)),
            "Followup": registration.followup,
            "Ephemeral": registration.ephemeral,
            "Hostinfo": offering(&registration.hostname, &registration.routes),
        });
        if !registration.auth_key.is_empty()
            && let Some(fields) = body.as_object_mut()
        {
            fields.insert(
                "Auth".to_owned(),
                json!({ "AuthKey": registration.auth_key }),
            );
        }
        let answer = self.post("/machine/register", &body).await?;
        let answer: Value = serde_json::from_slice(&answer)?;
        let text = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
        Ok(Registered {
            authorized: answer["MachineAuthorized"].as_bool().unwrap_or_default(),
            auth_url: text("AuthURL"),
            error: text("Error"),
        })
    }

    /// Reports endpoints and the home relay: `POST /machine/map` without a stream.
    ///
    /// # Errors
    /// The server does not respond with status 200.
    pub async fn update(
        &mut self,
        hostname: &str,
        home_derp: u32,
        endpoints: &[&str],
    ) -> Result<()> {
        let mut hostinfo = hostinfo(hostname);
        hostinfo["NetInfo"] = json!({ "PreferredDERP": home_derp });
        let body = json!({
            "Version": self.capver,
            "NodeKey": self.identity.node_key(),
            "DiscoKey": self.identity.disco_key(),
            "OmitPeers": true,
            "Hostinfo": hostinfo,
            "Endpoints": endpoints,
        });
        self.post("/machine/map", &body).await.map(drop)
    }

    /// Opens the map stream: `POST /machine/map` with `Stream`.
    ///
    /// # Errors
    /// The server does not respond with status 200.
    pub async fn stream(&mut self, hostname: &str) -> Result<MapStream> {
        self.stream_offering(hostname, &[]).await
    }

    /// Like [`Connection::stream`], for a node that advertises subnet routes.
    ///
    /// # Errors
    /// The server does not respond with status 200.
    pub async fn stream_offering(
        &mut self,
        hostname: &str,
        routes: &[String],
    ) -> Result<MapStream> {
        let body = json!({
            "Version": self.capver,
            "NodeKey": self.identity.node_key(),
            "DiscoKey": self.identity.disco_key(),
            "Stream": true,
            "KeepAlive": true,
            "Compress": "zstd",
            "Hostinfo": offering(hostname, routes),
        });
        let answer = self.request("/machine/map", &body).await?;
        Ok(MapStream::new(answer, Arc::clone(&self._tasks)))
    }

    async fn post(&mut self, path: &str, body: &Value) -> Result<Vec<u8>> {
        let mut answer = self.request(path, body).await?;
        read_all(&mut answer).await
    }

    async fn request(&mut self, path: &str, body: &Value) -> Result<RecvStream> {
        let request = Request::post(format!("https://unused{path}"))
            .header("ts-lb", self.identity.node_key())
            .body(())?;
        self.requests = self.requests.clone().ready().await?;
        let (answer, mut send) = self.requests.send_request(request, false)?;
        send.send_data(Bytes::from(serde_json::to_vec(body)?), true)?;
        let (head, mut body) = answer.await?.into_parts();
        if head.status != http::StatusCode::OK {
            let text = read_all(&mut body).await.unwrap_or_default();
            bail!(
                "{path} returned {}: {}",
                head.status,
                String::from_utf8_lossy(&text).trim()
            );
        }
        Ok(body)
    }
}

async fn upgrade(wire: &mut TcpStream, server: SocketAddr, initiation: &[u8]) -> Result<()> {
    let ask = format!(
        "POST /ts2021 HTTP/1.1\r\nHost: {server}\r\nConnection: upgrade\r\n\
         Upgrade: tailscale-control-protocol\r\nX-Tailscale-Handshake: {}\r\n\
         Content-Length: 0\r\n\r\n",
        BASE64.encode(initiation),
    );
    wire.write_all(ask.as_bytes()).await?;
    // Read byte by byte up to the blank line: the following bytes belong to Noise.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        ensure!(
            head.len() < HTTP1_BYTES_MAX,
            "response to the upgrade request is too long"
        );
        head.push(wire.read_u8().await.context("read the upgrade response")?);
    }
    let status = String::from_utf8_lossy(&head)
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned();
    ensure!(
        status.starts_with("HTTP/1.1 101"),
        "/ts2021 returned {status:?}"
    );
    Ok(())
}

fn hostinfo(hostname: &str) -> Value {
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
        ensure!(
            all.len() <= ANSWER_BYTES_MAX,
            "response exceeds {ANSWER_BYTES_MAX} bytes"
        );
    }
    Ok(all)
}
