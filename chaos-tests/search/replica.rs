//! Replica in this process: the real state machine, API and map streams on an in-memory log.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::future::pending;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::Request;
use data_encoding::BASE64;
use hydrascale_api::{ApiState, router};
use hydrascale_cluster::testing::{Start as _, Tailnet};
use hydrascale_cluster::{Cluster, LocalControl, spawn_route_approval};
use hydrascale_config::PolicyMode;
use hydrascale_delivery::WebhookOptions;
use hydrascale_generator::reflect;
use hydrascale_maps::map_stream::{FrameSink, MapKind, MapStreams, SinkError, StreamRequest};
use hydrascale_netmap::NetmapConfig;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::testing::PEPPER;
use hydrascale_types::tailcfg::CURRENT_CAPVER;
use hydrascale_types::{NodeId, ReplicaId};
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::meter::Cost;
use crate::script::{self, Action, Role, Step, decode};
use crate::{protobuf, protocols};

/// Secret of all API keys and OAuth clients.
const SECRET: [u8; 32] = [1; 32];
/// Simulated time after a step, in which the policy is compiled and the map streams are served.
pub(crate) const SETTLE: Duration = Duration::from_secs(1);

/// Response to a step, or the reason for its refusal.
pub(crate) type Response = Result<Bytes>;

pub(crate) struct Replica {
    pub(crate) cluster: Cluster,
    pub(crate) control: LocalControl,
    api: ApiState,
    local: OnceCell<Router>,
    remote: OnceCell<Router>,
    tasks: JoinSet<()>,
    /// Number of keys that were generated.
    keys: u64,
    /// ID of the newest node or user.
    newest_id: u64,
}

/// Log and counters of a replica that has run the unchanged setup.
struct Fixture {
    control: LocalControl,
    keys: u64,
    newest_id: u64,
}

impl Fixture {
    fn new() -> Self {
        Replica::run(async |mut replica| {
            let setup = script::blocks().into_iter().filter(|block| block.role == Role::Setup);
            for step in setup.flat_map(|block| block.steps) {
                if let (Err(error), _) = replica.perform(&step, 0).await {
                    panic!("the setup fails at {}: {error:#}", step.name);
                }
                sleep(SETTLE).await;
            }
            Self { control: replica.control, keys: replica.keys, newest_id: replica.newest_id }
        })
    }
}

/// Runs `work` on one thread whose clock advances only while it is idle.
fn block_on<T>(work: impl Future<Output = T>) -> T {
    hydrascale_runtime::blocking::simulate(|| Duration::from_millis(1));
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build();
    runtime.expect("the runtime starts").block_on(work)
}

impl Replica {
    /// Runs `work` with an empty replica.
    pub(crate) fn run<T>(work: impl AsyncFnOnce(Self) -> T) -> T {
        block_on(async {
            let (cluster, control) = Tailnet::builder().start().await;
            work(Self::new(cluster, control)).await
        })
    }

    /// Runs `work` with a replica that has replayed the log of the unchanged setup.
    pub(crate) fn run_after_setup<T>(work: impl AsyncFnOnce(Self) -> T) -> T {
        static FIXTURE: LazyLock<Fixture> = LazyLock::new(Fixture::new);
        // Creating the fixture starts a runtime, which cannot happen inside another one.
        let fixture = LazyLock::force(&FIXTURE);
        block_on(async {
            let control = fixture.control.fork();
            let mut replica = Self::new(control.handle(ReplicaId(1)), control);
            replica.keys = fixture.keys;
            replica.newest_id = fixture.newest_id;
            sleep(SETTLE).await;
            work(replica).await
        })
    }

    fn new(cluster: Cluster, control: LocalControl) -> Self {
        static WEBHOOKS: LazyLock<WebhookOptions> = LazyLock::new(WebhookOptions::for_tests);
        let config = NetmapConfig::default().into();
        let streams = MapStreams::new(cluster.clone(), config, cluster.clock());
        let api = ApiState::remote(&cluster, &streams, PolicyMode::Database.into(), &WEBHOOKS);
        let mut tasks = JoinSet::new();
        spawn_route_approval(cluster.clone(), &mut tasks);
        let (local, remote) = Default::default();
        Self { cluster, control, api, local, remote, tasks, keys: 0, newest_id: 0 }
    }

    /// Performs one copy of a step. The cost does not include the encoding of the input.
    pub(crate) async fn perform(&mut self, step: &Step, copy: usize) -> (Response, Cost) {
        let value = self.fill(&step.value, copy);
        let number = value.as_u64().unwrap_or_default();
        let done = || Ok((Ok(Bytes::new()), Cost::default()));
        let performed = match &step.action {
            Action::Request { method, path, key } => {
                let path = path.replace('#', &copy.to_string());
                self.call(method, path, key.as_deref(), &value).await
            }
            Action::Command(name) => self.propose(name, value.into_owned()).await,
            Action::Grpc(name) => {
                let rest = self.local.get_or_init(|| router(self.api.local())).clone();
                Box::pin(protocols::grpc(rest, name, value.into_owned())).await
            }
            Action::Stream => {
                self.open_stream(NodeId(number));
                done()
            }
            Action::Wait => {
                self.control.advance(Duration::from_secs(number));
                done()
            }
        };
        performed.unwrap_or_else(|error| (Err(error.context("cannot encode")), Cost::default()))
    }

    /// Replaces the variables that `samples/script.txt` describes.
    fn fill<'a>(&mut self, value: &'a Value, copy: usize) -> Cow<'a, Value> {
        let template = value.to_string();
        if !template.contains(['#', '$']) {
            return Cow::Borrowed(value);
        }
        let hash = |kind| BASE64.encode(&SecretText::with_prefix(kind, "", &SECRET).hash(&PEPPER));
        let mut text = template
            .replace('#', &copy.to_string())
            .replace("$id", &self.newest_id.to_string())
            .replace("$prefix", &format!("{:012x}", self.keys))
            .replace("$apiHash", &hash(SecretKind::ApiKey))
            .replace("$authHash", &hash(SecretKind::PreAuthKey))
            .replace("$oauthHash", &hash(SecretKind::OauthClient));
        while text.contains("$key") {
            self.keys += 1;
            let key = blake3::hash(&self.keys.to_le_bytes());
            text = text.replacen("$key", &BASE64.encode(key.as_bytes()), 1);
        }
        Cow::Owned(decode(&text))
    }

    async fn call(
        &self,
        method: &str,
        path: String,
        key: Option<&str>,
        value: &Value,
    ) -> Result<(Response, Cost)> {
        if path.starts_with("/machine/") {
            return Box::pin(protocols::client(&self.api, method, &path, &value["body"])).await;
        }
        let mut request = request(method, path, value)?;
        if request.uri().path().starts_with("/scim/") {
            return Box::pin(protocols::scim(&self.cluster, request)).await;
        }
        let routes = match key {
            None => self.local.get_or_init(|| router(self.api.local())),
            Some(prefix) => {
                let secret = SecretText::with_prefix(SecretKind::ApiKey, prefix, &SECRET);
                let header = format!("Bearer {}", *secret.expose()).parse()?;
                request.headers_mut().insert("authorization", header);
                self.remote.get_or_init(|| router(self.api.clone()))
            }
        };
        Ok(Cost::of(protocols::exchange(routes.clone(), request)).await)
    }

    async fn propose(&mut self, name: &str, mut value: Value) -> Result<(Response, Cost)> {
        if let Some(hostinfo) = value.get_mut("hostinfoJson").filter(|json| json.is_object()) {
            *hostinfo = BASE64.encode(hostinfo.to_string().as_bytes()).into();
        }
        let message = protobuf::message(reflect::descriptor(), json!({ name: value }))?;
        let op = reflect::to_op(&message);
        let creates = matches!(op, Op::RegisterNode(_) | Op::CreateUser(_));
        let (outcome, cost) = Cost::of(Box::pin(self.cluster.propose(op))).await;
        if creates && let Ok(done) = &outcome {
            self.newest_id = done.id;
        }
        Ok((outcome.map(|_| Bytes::new()).map_err(Into::into), cost))
    }

    fn open_stream(&mut self, node_id: NodeId) {
        let request = StreamRequest {
            node_id,
            kind: MapKind::Stream,
            zstd: true,
            capver: CURRENT_CAPVER,
            stale: false,
            release: None,
            process: 0,
        };
        let streams = self.api.streams.clone();
        let state = self.cluster.state();
        self.tasks.spawn(async move {
            streams.serve(request, state, &mut Discard).await;
        });
    }
}

fn request(method: &str, mut path: String, value: &Value) -> Result<Request<Body>> {
    for (name, text) in strings(&value["path"]) {
        path = path.replace(&format!("{{{name}}}"), text);
    }
    let form = |part: &str| {
        form_urlencoded::Serializer::new(String::new()).extend_pairs(strings(&value[part])).finish()
    };
    let mut request = Request::builder().method(method).uri(format!("{path}?{}", form("query")));
    for (name, text) in strings(&value["header"]) {
        request = request.header(name, text);
    }
    let (media_type, body) = match path.contains("/oauth/") {
        true => ("application/x-www-form-urlencoded", form("body")),
        false => ("application/json", value["body"].to_string()),
    };
    request.header("content-type", media_type).body(body.into()).context("invalid request")
}

fn strings(object: &Value) -> impl Iterator<Item = (&str, &str)> {
    let members = object.as_object().into_iter().flatten();
    members.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
}

/// Client that accepts every frame at once.
struct Discard;

impl FrameSink for Discard {
    async fn send(&mut self, _: Bytes) -> Result<(), SinkError> {
        Ok(())
    }

    async fn closed(&mut self) {
        pending().await
    }
}
