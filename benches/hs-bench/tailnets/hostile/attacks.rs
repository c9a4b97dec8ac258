//! Expensive inputs that a tenant can send with its own key.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64URL_NOPAD;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all, select_all, try_join_all};
use hydrascale_kit::noise::{Server, Wire};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use super::tenant::{Tenant, create_key, delete_key, text};
use super::{Attack, SOURCE};
use crate::tailnets::fairness::overload;

/// Number of hoarded connections that leaves this process enough files for its other work.
const CONNECTIONS_MAX: usize = 12_000;
/// Number of OAuth clients and federated identities that a tailnet can have.
const CLIENTS: usize = 512;

impl Tenant {
    pub(super) fn run(&self, attack: Attack) -> LocalBoxFuture<'_, Result<()>> {
        match attack {
            Attack::Tags => self.tag_chain().boxed_local(),
            Attack::Grant => self.large_grant().boxed_local(),
            Attack::Routes => self.many_routes().boxed_local(),
            Attack::Connections => self.hoard_connections().boxed_local(),
            Attack::Credentials => self.large_credentials().boxed_local(),
            Attack::Issuers => self.silent_issuers().boxed_local(),
            Attack::Storms => self.storms().boxed_local(),
            Attack::All => self.all().boxed_local(),
        }
    }

    /// Runs the attacks that replace the policy in turn, beside all others. One may use up the
    /// quota that another needs, so their failures are only reported.
    async fn all(&self) -> Result<()> {
        let tolerate = |result: Result<()>| {
            if let Err(error) = result {
                self.report("failed attacks", 1, Some(error));
            }
        };
        let in_turn = async {
            for attack in [Attack::Tags, Attack::Grant, Attack::Credentials, Attack::Storms] {
                tolerate(self.run(attack).await);
            }
        };
        let forms = self.create_issuers(CLIENTS - 16).await?;
        let user = self.create_routers().await?;
        let beside = [
            forever(async || tolerate(self.hoard_connections().await)).boxed_local(),
            forever(async || tolerate(self.exchange_tokens(&forms).await)).boxed_local(),
            forever(async || tolerate(self.suspend_and_restore(&user).await)).boxed_local(),
        ];
        tokio::select! {
            () = in_turn => {}
            _ = select_all(beside) => {}
        }
        Ok(())
    }

    async fn tag_chain(&self) -> Result<()> {
        let chain = async |length: usize| {
            let mut owners = json!({ "tag:t0": [] });
            for number in 1..length {
                owners[format!("tag:t{number}")] = json!([format!("tag:t{}", number - 1)]);
            }
            self.set_policy(json!({ "tagOwners": owners, "grants": [] })).await
        };
        self.largest("tags in the chain", 30_000, chain).await?;
        let limited = create_key(&self.rest, &["devices:core".into(), "tag:t0".into()]).await?;
        let list = async || {
            try_join_all((0..9).map(|_| limited.ok("GET", "/node", json!({})))).await.map(drop)
        };
        self.repeat("rounds of nine node lists", list).await
    }

    async fn large_grant(&self) -> Result<()> {
        let key = self.rest.user_with_key("target", json!({})).await?;
        let identity = self.join(&key, Vec::new()).await?;
        let node = self.nodes_of("target").await?.pop().context("the node is not listed")?;
        let grant = async |aliases: usize| {
            let alias = |number| (format!("h{number}"), &node["ipAddresses"][0]);
            let hosts: BTreeMap<_, _> = (0..aliases).map(alias).collect();
            let app = json!({ "example.com/cap/large": [{ "value": "x".repeat(500_000) }] });
            let grant = json!({ "src": ["*"], "dst": Vec::from_iter(hosts.keys()), "app": app });
            self.set_policy(json!({ "hosts": hosts, "grants": [grant] })).await
        };
        self.largest("aliases in the grant", 10_000, grant).await?;
        let reconnect = async || {
            for server in &self.servers {
                let mut stream = self.connect(server, &identity).await?.stream("target").await?;
                stream.until(|message| message["Node"].is_object()).await?;
            }
            Ok(())
        };
        self.repeat("rounds of reconnects", reconnect).await
    }

    async fn many_routes(&self) -> Result<()> {
        self.suspend_and_restore(&self.create_routers().await?).await
    }

    /// Creates as many of 180 routers as the server accepts, and returns the ID of their user.
    async fn create_routers(&self) -> Result<String> {
        let route = |number: usize| format!("10.{}.{}.0/24", number / 256, number % 256);
        let routes: Vec<String> = (0..3800).map(route).collect();
        let key = self.rest.user_with_key("routers", json!({ "reusable": true })).await?;
        let join = async |count: usize| {
            self.join(&key, routes[..count].to_vec()).await.map(|_| Value::Null)
        };
        let advertised = self.largest("advertised routes", routes.len(), &join).await?;
        let approved = json!({ "routes": routes[advertised.saturating_sub(1024)..advertised] });
        let first = self.nodes_of("routers").await?.pop().context("the node is not listed")?;
        let first_id: usize = text(&first["id"])?.parse()?;
        let mut routers = 0;
        let create = async {
            // The IDs of a tailnet's nodes are consecutive.
            for id in first_id..first_id + 180 {
                if id > first_id {
                    join(advertised).await?;
                }
                self.rest
                    .ok("POST", &format!("/node/{id}/approve_routes"), approved.clone())
                    .await?;
                routers += 1;
            }
            anyhow::Ok(())
        };
        // The server slows down a tailnet whose changes are expensive.
        let created = timeout(5 * self.duration, Box::pin(create)).await;
        let refusal = created.context("out of time; raise --seconds").flatten().err();
        self.report("routers", routers, refusal);
        Ok(text(&first["user"]["id"])?.to_owned())
    }

    async fn suspend_and_restore(&self, user: &str) -> Result<()> {
        let round = async || {
            for action in ["suspend", "restore"] {
                self.rest.ok("POST", &format!("/user/{user}/{action}"), json!({})).await?;
            }
            Ok(())
        };
        self.repeat("suspensions", round).await
    }

    async fn hoard_connections(&self) -> Result<()> {
        let server = self.servers[0].with_source(SOURCE.into());
        let mut held = VecDeque::new();
        let round = async || {
            let holder = create_key(&self.rest, &[]).await?;
            let opened = join_all((0..64).map(|_| authenticate(&server, &holder.key))).await;
            held.extend(opened.into_iter().flatten());
            held.drain(..held.len().saturating_sub(CONNECTIONS_MAX));
            delete_key(&self.rest, &holder).await
        };
        self.repeat("keys with 64 connections", round).await?;
        held.retain_mut(|wire| {
            tokio::task::unconstrained(wire.read_to_end(&mut Vec::new())).now_or_never().is_none()
        });
        self.report("connections of deleted keys that are still open", held.len(), None);
        Ok(())
    }

    async fn large_credentials(&self) -> Result<()> {
        let long: Vec<String> = (0..128).map(|number| format!("tag:t{number:0250}")).collect();
        let short: Vec<String> = (0..21_000).map(|number| format!("tag:t{number}")).collect();
        let owners: BTreeMap<_, _> =
            long.iter().chain(&short).map(|tag| (tag, json!([]))).collect();
        self.set_policy(json!({ "tagOwners": owners, "grants": [] })).await?;

        let mut forms = Vec::new();
        for _ in 0..8 {
            let body = json!({ "keyType": "client", "scopes": ["auth_keys"], "tags": long });
            forms.push(format!("client_secret={}", text(&self.create_client(body).await?["key"])?));
        }
        let tokens = async || {
            let requests = forms.iter().map(|form| self.rest.post_oauth("/token", form.clone()));
            let statuses = try_join_all(requests).await?;
            ensure!(statuses.contains(&200), "statuses {statuses:?}");
            Ok(())
        };
        let scoped = async |count: usize| {
            let scopes = [&["devices:core".to_owned()][..], &short[..count]].concat();
            create_key(&self.rest, &scopes).await.map(|_| Value::Null)
        };
        let scopes = self.largest("scopes of a key", short.len(), &scoped).await?;
        let mut newest = create_key(&self.rest, &[]).await?;
        let successor = async || {
            let next = create_key(&newest, &[]).await?;
            delete_key(&self.rest, &std::mem::replace(&mut newest, next)).await
        };
        let rounds = [
            self.repeat("rounds of eight tokens", tokens).boxed_local(),
            self.repeat("large keys", async || scoped(scopes).await.map(drop)).boxed_local(),
            self.repeat("successors of a key", successor).boxed_local(),
        ];
        try_join_all(rounds).await.map(drop)
    }

    async fn silent_issuers(&self) -> Result<()> {
        self.exchange_tokens(&self.create_issuers(CLIENTS).await?).await
    }

    /// Creates federated identities, and returns the form of a token exchange for each.
    async fn create_issuers(&self, count: usize) -> Result<Vec<String>> {
        let encode = |part: Value| BASE64URL_NOPAD.encode(part.to_string().as_bytes());
        let header = encode(json!({ "alg": "RS256" }));
        let mut forms = Vec::new();
        for number in 0..count {
            let issuer = format!("https://issuer{number}.example.com");
            let body = json!({
                "keyType": "federated", "scopes": ["dns:read"], "issuer": issuer, "subject": "job",
            });
            let made = self.create_client(body).await?;
            let claims = encode(json!({ "iss": issuer, "sub": "job" }));
            forms.push(format!("client_id={}&jwt={header}.{claims}.AAAA", text(&made["id"])?));
        }
        Ok(forms)
    }

    async fn exchange_tokens(&self, forms: &[String]) -> Result<()> {
        let mut rest = self.rest.clone();
        rest.servers.truncate(1);
        let round = async || {
            let requests =
                forms.iter().map(|form| rest.post_oauth("/token-exchange", form.clone()));
            let statuses = join_all(requests).await;
            ensure!(statuses.iter().flatten().any(|status| *status == 401), "no token was checked");
            sleep(Duration::from_secs(1)).await;
            Ok(())
        };
        self.repeat("rounds of token exchanges", round).await
    }

    async fn storms(&self) -> Result<()> {
        let policies = overload(self.servers.clone(), &self.rest, self.duration).await?;
        self.report("large policies beside join storms", policies as usize, None);
        Ok(())
    }
}

async fn forever(round: impl AsyncFn()) -> Infallible {
    loop {
        round().await;
    }
}

/// Opens a connection, and sends one request with an API key.
async fn authenticate(server: &Server, key: &str) -> Result<Box<dyn Wire>> {
    let mut wire = server.connect().await?;
    let request = format!(
        "GET /api/v1/user HTTP/1.1\r\nHost: {server}\r\nAuthorization: Bearer {key}\r\n\r\n"
    );
    wire.write_all(request.as_bytes()).await?;
    wire.flush().await?;
    let mut status = String::new();
    wire.read_line(&mut status).await?;
    ensure!(status.starts_with("HTTP/1.1 200"), "unexpected response {status:?}");
    Ok(wire)
}
