//! Models of `tailscaled`, of the archive and of an SSH server.

use std::collections::{HashMap, VecDeque};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{Request, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Json, Router};
use clap::Parser;
use data_encoding::BASE64URL_NOPAD;
use h2::{RecvStream, SendStream};
use hydrascale_types::uploads::{RECORDINGS_PATH, RecordingHead};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::JoinHandle;
use tokio::time::{interval, timeout};

use crate::failure::Failure;
use crate::server::Recorder;
use crate::{RecorderArgs, Signals};

const LIMIT: Duration = Duration::from_secs(60);

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: RecorderArgs,
}

pub(super) struct Model {
    pub(super) status: Value,
    /// Answer to `whois`.
    pub(super) sender: Option<u64>,
    pub(super) login_server: &'static str,
    pub(super) gives_tokens: bool,
    /// Status with which the archive refuses the recordings of a sender.
    pub(super) refusals: HashMap<u64, u16>,
    pub(super) uploads: VecDeque<(RecordingHead, String)>,
    issuer: String,
}

type Shared = Arc<Mutex<Model>>;

pub(super) struct Setup {
    pub(super) recorder: Arc<Recorder>,
    pub(super) model: Shared,
    pub(super) address: SocketAddr,
    pub(super) signals: Signals,
    pub(super) serving: JoinHandle<()>,
    dir: TempDir,
}

impl Setup {
    pub(super) async fn start(flags: &str) -> Self {
        Self::start_with(flags, |_| ()).await
    }

    pub(super) async fn start_with(flags: &str, change: fn(&mut Model)) -> Self {
        let dir = TempDir::new().unwrap();
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let model = Arc::new(Mutex::new(Model {
            status: json!({"BackendState": "Running", "Self": {"Tags": ["tag:recorder"]}}),
            sender: Some(7),
            login_server: "https://example.com",
            gives_tokens: true,
            refusals: HashMap::new(),
            uploads: VecDeque::new(),
            issuer: format!("http://{}", server.local_addr().unwrap()),
        }));
        change(&mut model.lock());
        let routes = Router::new().route(RECORDINGS_PATH, post(archive)).fallback(local_api);
        let routes = routes.with_state(Arc::clone(&model));
        let socket = UnixListener::bind(dir.path().join("socket")).unwrap();
        tokio::spawn(axum::serve(socket, routes.clone()).into_future());
        tokio::spawn(axum::serve(server, routes).into_future());
        let path = dir.path().display();
        let line = format!("- --tailscaled-socket {path}/socket --spool-dir {path}/spool {flags}");
        let recorder =
            Recorder::open(&Line::parse_from(line.split_whitespace()).args).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let signals = Signals::default();
        let serving = tokio::spawn({
            let recorder = Arc::clone(&recorder);
            let signals = signals.clone();
            async move { recorder.serve(vec![(address, listener)], &signals).await }
        });
        Self { recorder, model, address, signals, serving, dir }
    }

    pub(super) fn spool(&self) -> PathBuf {
        self.dir.path().join("spool")
    }

    pub(super) fn files(&self, dir: &str) -> usize {
        fs::read_dir(self.spool().join(dir)).unwrap().count()
    }

    pub(super) async fn probe(&self) -> StatusCode {
        self.request("HEAD").await.0.status()
    }

    pub(super) async fn session(&self, sender: u64) -> Session {
        self.model.lock().sender = Some(sender);
        let (response, upload) = self.request("POST").await;
        assert_eq!(response.status(), StatusCode::OK);
        Session { upload, frames: response.into_body(), sent: 0 }
    }

    async fn request(&self, method: &str) -> (Response<RecvStream>, SendStream<Bytes>) {
        let tcp = TcpStream::connect(self.address).await.unwrap();
        let (mut client, connection) = h2::client::handshake(tcp).await.unwrap();
        tokio::spawn(connection);
        let request = Request::builder().method(method).uri("http://r/v2/record").body(()).unwrap();
        let (response, upload) = client.send_request(request, method == "HEAD").unwrap();
        (response.await.unwrap(), upload)
    }

    /// Waits for the next recording that the archive accepts.
    pub(super) async fn upload(&self) -> (RecordingHead, String) {
        until(|| !self.model.lock().uploads.is_empty()).await;
        self.model.lock().uploads.pop_front().unwrap()
    }

    pub(super) async fn expect_problem(&self, text: &str) {
        until(|| self.recorder.problem().is_some_and(|problem| problem.contains(text))).await;
    }
}

pub(super) struct Session {
    pub(super) upload: SendStream<Bytes>,
    frames: RecvStream,
    sent: usize,
}

impl Session {
    pub(super) fn send(&mut self, text: &str) {
        self.sent += text.len();
        self.upload.send_data(text.to_owned().into(), false).unwrap();
    }

    /// Ends the session, and expects that all of it is acknowledged.
    pub(super) async fn end(&mut self) {
        self.upload.send_data(Bytes::new(), true).unwrap();
        assert_eq!(self.last_frame().await, json!({"ack": self.sent}));
    }

    /// Waits for this acknowledgement, and expects no higher one before it.
    pub(super) async fn expect_ack(&mut self, bytes: usize) {
        loop {
            let ack = self.frame().await.unwrap()["ack"].as_u64().unwrap();
            if ack >= bytes as u64 {
                return assert_eq!(ack, bytes as u64);
            }
        }
    }

    pub(super) async fn expect_failure(&mut self, reason: Failure) {
        assert_eq!(self.last_frame().await, json!({"error": reason.to_string()}));
    }

    async fn last_frame(&mut self) -> Value {
        let mut last = Value::Null;
        while let Some(frame) = self.frame().await {
            last = frame;
        }
        last
    }

    async fn frame(&mut self) -> Option<Value> {
        let data = timeout(LIMIT, self.frames.data()).await.unwrap()?.ok()?;
        (!data.is_empty()).then(|| serde_json::from_slice(&data).unwrap())
    }
}

pub(super) async fn until(condition: impl Fn() -> bool) {
    let mut polls = interval(Duration::from_millis(5));
    let waiting = async {
        while !condition() {
            polls.tick().await;
        }
    };
    timeout(LIMIT, waiting).await.unwrap();
}

async fn local_api(State(model): State<Shared>, uri: Uri) -> Result<Json<Value>, StatusCode> {
    let model = model.lock();
    match uri.path().trim_start_matches("/localapi/v0/") {
        "status" => Ok(Json(model.status.clone())),
        "prefs" => Ok(Json(json!({"ControlURL": model.login_server}))),
        "whois" => {
            let id = model.sender.ok_or(StatusCode::NOT_FOUND)?;
            Ok(Json(json!({"Node": {"ID": id, "Addresses": [format!("100.64.0.{id}/32")]}})))
        }
        "id-token" if model.gives_tokens => {
            let claims =
                BASE64URL_NOPAD.encode(json!({"iss": model.issuer}).to_string().as_bytes());
            Ok(Json(json!({"id_token": format!("a.{claims}.b")})))
        }
        "id-token" => Err(StatusCode::FORBIDDEN),
        _ => Err(StatusCode::NOT_FOUND),
    }
}

async fn archive(State(model): State<Shared>, body: Bytes) -> Response {
    let text = String::from_utf8(zstd::decode_all(&*body).unwrap()).unwrap();
    let (head, cast) = text.split_once('\n').unwrap();
    let head: RecordingHead = serde_json::from_str(head).unwrap();
    let mut model = model.lock();
    if let Some(code) = model.refusals.get(&head.sender_node) {
        return (StatusCode::from_u16(*code).unwrap(), [("retry-after", "3600")]).into_response();
    }
    model.uploads.push_back((head, cast.to_owned()));
    Json(json!({"id": "1"})).into_response()
}
