//! Client of the REST API v1 that sends each request to the next replica.

use std::cell::Cell;
use std::fs;
use std::net::SocketAddr;

use crate::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// Client with an API key of its own.
#[derive(Clone)]
pub struct Rest {
    /// API key.
    pub key: String,
    /// Addresses of the replicas.
    pub servers: Vec<SocketAddr>,
    scheme: &'static str,
    /// Start of each path: empty, or `/t/NAME` for an additional tailnet.
    prefix: String,
    http: reqwest::Client,
    turn: Cell<usize>,
}

impl Rest {
    /// Creates an API key and a client for it.
    pub async fn new(cluster: &Cluster) -> Result<Self> {
        let http = reqwest::Client::builder().pool_max_idle_per_host(0);
        Self::with_client(cluster, "http", http).await
    }

    /// Like [`Self::new`], for replicas that serve TLS with the scenario's certificate.
    /// This client keeps its connections open.
    pub async fn with_tls(cluster: &Cluster) -> Result<Self> {
        let trusted = reqwest::Certificate::from_pem(&fs::read(cluster.certificate())?)?;
        let http = reqwest::Client::builder()
            .tls_certs_only([trusted])
            // The certificate names the balancer, not the replicas.
            .tls_danger_accept_invalid_hostnames(true);
        Self::with_client(cluster, "https", http).await
    }

    pub(crate) async fn with_client(
        cluster: &Cluster,
        scheme: &'static str,
        http: reqwest::ClientBuilder,
    ) -> Result<Self> {
        Ok(Self {
            key: cluster.create_api_key().await?,
            servers: cluster.client_addresses(),
            scheme,
            prefix: String::new(),
            http: http.no_proxy().build()?,
            turn: Cell::new(0),
        })
    }

    /// Returns a client whose requests apply to an additional tailnet.
    #[must_use]
    pub fn in_tailnet(&self, name: &str) -> Self {
        Self { prefix: format!("/t/{name}"), ..self.clone() }
    }

    fn next_server(&self) -> SocketAddr {
        self.turn.update(|turn| turn + 1);
        self.servers[self.turn.get() % self.servers.len()]
    }

    /// Sends a request for a path below `/api/v1`, and returns the status and the body.
    pub async fn call(
        &self,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<(u16, Value)> {
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let (status, response) = self.send(method, &format!("v1{path}"), body).await?;
        Ok((status, serde_json::from_slice(&response)?))
    }

    /// Sends a request for a path below `/api/`, and returns the status and the bytes of the body.
    pub async fn send(&self, method: &str, path: &str, body: String) -> Result<(u16, Bytes)> {
        let url = format!("{}://{}{}/api/{path}", self.scheme, self.next_server(), self.prefix);
        let request = self.http.request(method.parse()?, url).bearer_auth(&self.key);
        let response = request.body(body).send().await?;
        Ok((response.status().as_u16(), response.bytes().await?))
    }

    /// Sends a URL-encoded form to a path below `/api/v2/oauth`, and returns the status.
    pub async fn post_oauth(&self, path: &str, form: String) -> Result<u16> {
        let url =
            format!("{}://{}{}/api/v2/oauth{path}", self.scheme, self.next_server(), self.prefix);
        let request =
            self.http.post(url).header("content-type", "application/x-www-form-urlencoded");
        let response = request.body(form).send().await?;
        let status = response.status().as_u16();
        response.bytes().await?;
        Ok(status)
    }

    /// Like [`Self::call`], for a request that must succeed.
    pub async fn ok(&self, method: &str, path: &str, body: Value) -> Result<Value> {
        let (status, answer) = self.call(method, path, Some(body)).await?;
        ensure!(status == 200, "{method} {path}: {answer}");
        Ok(answer)
    }

    /// Creates a user and a pre-auth key with the fields of `key`. Returns the key's text.
    pub async fn user_with_key(&self, name: &str, mut key: Value) -> Result<String> {
        let mut made = self.ok("POST", "/user", json!({"name": name})).await?;
        key["user"] = made["user"]["id"].take();
        key["expiration"] = "2999-01-01T00:00:00Z".into();
        let made = self.ok("POST", "/preauthkey", key).await?;
        Ok(made["preAuthKey"]["key"].as_str().context("no key")?.to_owned())
    }

    /// Registers a node as a client does.
    pub async fn register(&self, auth_key: &str, hostname: &str, routes: &[&str]) -> Result<()> {
        let server = self.next_server();
        let key = fetch_server_key(server).await?;
        let identity = Identity::generate(&mut rand::rng());
        let registration = Registration {
            auth_key: auth_key.to_owned(),
            hostname: hostname.to_owned(),
            routes: routes.iter().map(ToString::to_string).collect(),
            ..Registration::default()
        };
        let mut connection = Connection::open(server, &key, &identity, CAPVER).await?;
        let answer = connection.register(&registration).await?;
        ensure!(answer.authorized, "registration refused: {}", answer.error);
        Ok(())
    }
}
