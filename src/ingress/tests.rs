//! Tests of an ingress beside a model of `tailscaled`, whose nodes echo what they get.

use std::net::SocketAddr;
use std::sync::Arc;

use clap::Parser;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

use crate::args::IngressArgs;
use crate::connection::Ingress;
use crate::hello::tests::client_hello;
use crate::metrics::Refusal;
use crate::server::{accept, refresh};

const NAME: &str = "web.tail.test";
const PORTS: &str = "https://tailscale.com/cap/funnel-ports?ports=";
const SWITCH: &str = "HTTP/1.1 101 Switching Protocols\r\n\r\n";

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: IngressArgs,
}

pub(crate) fn args(line: &str) -> IngressArgs {
    Line::parse_from(["ingress"].into_iter().chain(line.split_whitespace())).args
}

struct Model {
    status: Value,
    dial_response: &'static str,
    node_response: String,
    /// Heads of all requests except those for the status.
    requests: Vec<String>,
}

struct Setup {
    ingress: Arc<Ingress>,
    model: Arc<Mutex<Model>>,
    address: SocketAddr,
    tasks: JoinSet<()>,
    _dir: TempDir,
}

impl Setup {
    async fn start(flags: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("socket");
        let model = Arc::new(Mutex::new(Model {
            status: status(),
            dial_response: SWITCH,
            node_response: SWITCH.to_owned(),
            requests: Vec::new(),
        }));
        let mut tasks = JoinSet::new();
        tasks.spawn(daemon(UnixListener::bind(&socket).unwrap(), Arc::clone(&model)));
        let line = format!("--tailscaled-socket {} {flags}", socket.display());
        let ingress = Arc::new(Ingress::new(&args(&line)));
        assert_eq!(refresh(&ingress).await, None);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tasks.spawn(accept(listener, 443, Arc::clone(&ingress), TaskTracker::new()));
        Self { ingress, model, address, tasks, _dir: dir }
    }

    /// Sends `prefix` and a ClientHello; returns the connection if a node has echoed the hello.
    async fn connect(&self, prefix: &str, name: &str) -> Option<TcpStream> {
        let mut tcp = TcpStream::connect(self.address).await.unwrap();
        let hello = client_hello(name);
        tcp.write_all(&[prefix.as_bytes(), &hello].concat()).await.unwrap();
        let mut echo = vec![0; hello.len()];
        tcp.read_exact(&mut echo).await.ok()?;
        assert_eq!(echo, hello);
        Some(tcp)
    }

    async fn change(&self, pointer: &str, value: Value) -> Option<String> {
        *self.model.lock().status.pointer_mut(pointer).unwrap() = value;
        refresh(&self.ingress).await
    }

    async fn assert_closed(&self, reason: Refusal, count: u64) {
        // A connection is counted after it is closed.
        while self.ingress.metrics.closed.get(reason) < count {
            tokio::task::yield_now().await;
        }
        assert_eq!(self.ingress.metrics.closed.get(reason), count);
    }
}

fn status() -> Value {
    json!({
        "BackendState": "Running",
        "TUN": false,
        // The answer to a second request; null for a client without Tailnet Lock.
        "Lock": null,
        "TailscaleIPs": ["fd7a:115c:a1e0::1"],
        "Self": {"CapMap": {"funnel-ingress": null}},
        "Peer": {
            "web": {
                "ID": "2",
                "DNSName": "Web.tail.test.",
                "PeerAPIURL": ["http://100.64.0.2:4", "http://[fd7a:115c:a1e0::2]:6"],
                "CapMap": {format!("{PORTS}443"): []},
                "Expired": false,
            },
            "laptop": {"ID": "3", "DNSName": "laptop.tail.test.", "PeerAPIURL": ["http://[fd7a:115c:a1e0::3]:6"]},
            "new": {"ID": "4", "DNSName": "new.tail.test.", "PeerAPIURL": null, "CapMap": {format!("{PORTS}443"): null}},
        },
    })
}

async fn daemon(listener: UnixListener, model: Arc<Mutex<Model>>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(local_api(stream, Arc::clone(&model)));
    }
}

async fn local_api(mut stream: UnixStream, model: Arc<Mutex<Model>>) {
    let request = head(&mut stream).await;
    if request.starts_with("GET /localapi/v0/status ") {
        let response = format!("HTTP/1.0 200 OK\r\n\r\n{}", model.lock().status);
        return stream.write_all(response.as_bytes()).await.unwrap();
    }
    if request.starts_with("GET /localapi/v0/tka/status ") {
        let lock = model.lock().status["Lock"].clone();
        let code = if lock.is_null() { 404 } else { 200 };
        let response = format!("HTTP/1.0 {code} OK\r\n\r\n{lock}");
        return stream.write_all(response.as_bytes()).await.unwrap();
    }
    model.lock().requests.push(request);
    let response = model.lock().dial_response;
    stream.write_all(response.as_bytes()).await.unwrap();
    if response == SWITCH {
        peer_api(stream, model).await;
    }
}

async fn peer_api(mut stream: impl AsyncRead + AsyncWrite + Unpin, model: Arc<Mutex<Model>>) {
    let request = head(&mut stream).await;
    model.lock().requests.push(request);
    let response = model.lock().node_response.clone();
    stream.write_all(response.as_bytes()).await.unwrap();
    let (mut from, mut to) = tokio::io::split(stream);
    let _ = tokio::io::copy(&mut from, &mut to).await;
}

async fn head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    head
}

#[tokio::test]
async fn the_node_gets_the_hello_with_the_address_of_the_client_and_the_public_port() {
    let setup = Setup::start("--proxy-protocol 127.0.0.0/8").await;
    let header = "PROXY TCP4 192.0.2.7 192.0.2.1 5000 443\r\n";
    setup.connect(header, "WEB.tail.test").await.unwrap();
    let requests = setup.model.lock().requests.concat();
    for line in [
        "Dial-Host: fd7a:115c:a1e0::2\r\nDial-Port: 6\r\n",
        "Tailscale-Ingress-Src: 192.0.2.7:5000\r\n",
        "Tailscale-Ingress-Target: web.tail.test:443\r\n",
    ] {
        assert!(requests.contains(line), "{requests}");
    }
    assert!(setup.connect("", NAME).await.is_none());
    setup.assert_closed(Refusal::ProxyHeader, 1).await;
}

#[tokio::test]
async fn a_name_or_port_that_is_not_published_reaches_no_node() {
    let setup = Setup::start("").await;
    for name in ["laptop.tail.test", "new.tail.test", "a.web.tail.test", "web", "100.64.0.2"] {
        assert!(setup.connect("", name).await.is_none(), "{name}");
    }
    setup.assert_closed(Refusal::UnknownName, 5).await;
    assert!(setup.connect("GET / HTTP/1.1\r\n", NAME).await.is_none());
    setup.assert_closed(Refusal::NotTls, 1).await;
    setup.change("/Peer/web/CapMap", json!({format!("{PORTS}8443"): []})).await;
    assert!(setup.connect("", NAME).await.is_none());
    setup.assert_closed(Refusal::Port, 1).await;
    assert_eq!(setup.model.lock().requests, [""; 0]);
}

#[tokio::test]
async fn an_ingress_is_healthy_without_a_lock_or_with_a_signature() {
    let setup = Setup::start("").await;
    for is_locked in [false, true] {
        let lock = json!({"Enabled": is_locked, "NodeKeySigned": is_locked});
        assert_eq!(setup.change("/Lock", lock).await, None);
    }
}

#[tokio::test]
async fn every_kind_of_withdrawal_closes_open_connections_and_other_changes_do_not() {
    for (pointer, value, problem) in [
        ("/Peer", Value::Null, ""),
        ("/Peer/web/CapMap", json!({format!("{PORTS}8443"): []}), ""),
        ("/Peer/web/Expired", json!(true), ""),
        ("/Peer/web/ID", json!("9"), ""),
        ("/Peer/web/DNSName", json!("shop.tail.test."), ""),
        ("/Self/CapMap", Value::Null, "funnel-ingress"),
        ("/BackendState", json!("NeedsLogin"), "key has expired"),
        ("/BackendState", json!("NeedsMachineAuth"), "approval"),
        ("/BackendState", json!("Stopped"), "Stopped"),
        ("/Lock", json!({"Enabled": true}), "not signed"),
    ] {
        let setup = Setup::start("").await;
        let mut tcp = setup.connect("", NAME).await.unwrap();
        setup.change("/Peer/new/PeerAPIURL", json!(["http://[fd7a:115c:a1e0::4]:6"])).await;
        tcp.write_u8(7).await.unwrap();
        assert_eq!(tcp.read_u8().await.unwrap(), 7);
        let found = setup.change(pointer, value).await;
        assert!(found.unwrap_or_default().contains(problem), "{pointer}");
        assert!(tcp.read_u8().await.is_err(), "{pointer}");
        setup.assert_closed(Refusal::Withdrawn, 1).await;
        assert_eq!(setup.ingress.usage.connections(), 0);
    }
}

#[tokio::test]
async fn a_node_that_refuses_or_floods_closes_the_connection_and_frees_its_slot() {
    let setup = Setup::start("--node-connections 1").await;
    for (response, reason) in [
        ("HTTP/1.1 403 Forbidden\r\n\r\n".to_owned(), Refusal::NodeRefused),
        ("x".repeat(5000), Refusal::NodeUnreachable),
    ] {
        setup.model.lock().node_response = response;
        assert!(setup.connect("", NAME).await.is_none());
        setup.assert_closed(reason, 1).await;
    }
    setup.model.lock().node_response = SWITCH.to_owned();
    let _open = setup.connect("", NAME).await.unwrap();
    assert!(setup.connect("", NAME).await.is_none());
    setup.assert_closed(Refusal::NodeConnections, 1).await;
}

#[tokio::test]
async fn the_ingress_connects_by_itself_only_with_a_tun_device() {
    let mut setup = Setup::start("").await;
    let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", node.local_addr().unwrap());
    let model = Arc::clone(&setup.model);
    model.lock().dial_response = "HTTP/1.1 200 OK\r\nDial-Self: true\r\n\r\n";
    setup.tasks.spawn(async move { peer_api(node.accept().await.unwrap().0, model).await });
    setup.change("/TailscaleIPs", json!(["100.64.0.1"])).await;
    setup.change("/Peer/web/PeerAPIURL", json!([url])).await;
    assert!(setup.connect("", NAME).await.is_none());
    setup.change("/TUN", json!(true)).await;
    assert!(setup.connect("", NAME).await.is_some());
}

#[tokio::test]
async fn a_client_that_sends_no_complete_hello_is_closed() {
    let setup = Setup::start("").await;
    let mut tcp = TcpStream::connect(setup.address).await.unwrap();
    tcp.write_all(&client_hello(NAME)[..20]).await.unwrap();
    tokio::time::pause();
    assert!(tcp.read_u8().await.is_err());
    setup.assert_closed(Refusal::HandshakeTimeout, 1).await;
}

#[test]
fn a_listener_can_have_another_public_port() {
    let listen = args("--listen [::]:8443=443,0.0.0.0:10000").listen;
    let ports = listen.iter().map(|listener| (listener.address.port(), listener.public_port));
    assert!(ports.eq([(8443, 443), (10_000, 10_000)]));
    for invalid in ["443", "0.0.0.0:443=0", "0.0.0.0:443="] {
        assert!(Line::try_parse_from(["ingress", "--listen", invalid]).is_err());
    }
}
