//! Three replicas or three members of etcd, one at each site, with a long log and the leader at A.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use data_encoding::BASE64;
use hydrascale_benches::closed_loop;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::http;
use hydrascale_kit::network::sites::{A, B, C, Network, Site, via};
use hydrascale_kit::regions::{Regions, Setup};
use hydrascale_kit::traffic::writes::Api;
use hydrascale_kit::wait;
use rand::distr::{Alphanumeric, SampleString as _};
use reqwest::{Client, ClientBuilder, RequestBuilder};
use serde_json::json;

use super::template;
use crate::bench::{Bench, Side};
use crate::etcd::{self, Etcd};
use crate::failover::USER;

/// Sites of the members. The index of a member is its site.
pub(super) const SITES: [Site; 3] = [A, B, C];
/// Number of large entries at the end of the log.
pub(super) const POLICIES: usize = 24;
const POLICY_BYTES: usize = 100_000;
pub(super) const LAST_INDEX: &str = "hydrascale_raft_last_log_index";
/// Number of concurrent writes that fill etcd, which gives each write its own entry.
const ETCD_FILLERS: usize = 64;
/// Time limit of a step that is not measured.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(60);

pub(super) enum Deployment {
    Etcd(Etcd, Box<Network>),
    Server(Box<Regions>),
}

impl Deployment {
    pub(super) async fn start(bench: &Bench, side: Side, entries: usize) -> Result<Self> {
        let mut deployment = match side == Side::Etcd {
            true => Self::start_etcd(bench, entries).await?,
            false => {
                let regions = start_server(bench, side, Regions::OPTIONS, entries, POLICIES);
                Self::Server(Box::new(regions.await?))
            }
        };
        deployment.lead_at_a().await?;
        // TCP takes the sudden delay for congestion, so all connections must be new.
        for site in [B, C] {
            deployment.kill(site).await?;
            deployment.up(site).await?;
        }
        Ok(deployment)
    }

    async fn start_etcd(bench: &Bench, entries: usize) -> Result<Self> {
        bench.executable(Side::Etcd)?;
        let context = bench.fresh_context()?;
        let network = Network::start(&context)?;
        let hosts = SITES.iter().map(|site| network.add_server(*site)).collect::<Result<_>>()?;
        let etcd = Etcd::start_on(&context, hosts).await?;
        let url = format!("http://{}{}", etcd.address(etcd.leader().await?), etcd::PUT.path);
        let client = client().build()?;
        let put = |body| send(client.post(&url).body(body));
        closed_loop(ETCD_FILLERS, (POLICIES..entries).map(etcd::PUT.body).map(put)).await?;
        for _ in 0..POLICIES {
            let [key, value] =
                ["policy", &large_policy()].map(|text| BASE64.encode(text.as_bytes()));
            put(json!({"key": key, "value": value}).to_string()).await?;
        }
        network.set_continents();
        Ok(Self::Etcd(etcd, Box::new(network)))
    }

    pub(super) fn network(&self) -> &Network {
        match self {
            Self::Etcd(_, network) => network,
            Self::Server(regions) => &regions.network,
        }
    }

    /// Returns a writer whose first write has this number.
    pub(super) async fn writer(&self, first: usize) -> Result<Writer> {
        let (api, key, members) = match self {
            Self::Etcd(etcd, _) => {
                (etcd::PUT, None, SITES.map(|site| via(site, etcd.address(site))))
            }
            Self::Server(regions) => {
                let key = regions.cluster.create_api_key().await?;
                (USER, Some(key), SITES.map(|site| regions.front(site)))
            }
        };
        let urls = members.map(|member| format!("http://{member}{}", api.path));
        Ok(Writer { client: client().build()?, api, key, urls, number: Cell::new(first) })
    }

    pub(super) async fn leader(&self) -> Result<Site> {
        match self {
            Self::Etcd(etcd, _) => etcd.leader().await,
            Self::Server(regions) => regions.cluster.leader().await,
        }
    }

    /// Moves the leadership to site A, unless it is there.
    pub(super) async fn lead_at_a(&self) -> Result<()> {
        wait::until_ok("the leader is at site A", STEP_LIMIT, async || {
            let leader = self.leader().await?;
            match self {
                _ if leader == A => return Ok(()),
                Self::Etcd(etcd, _) => etcd.transfer(leader, A).await?,
                Self::Server(regions) => {
                    let id = regions.cluster.id_of(A).await?;
                    let words = ["cluster", "transfer-leader", &id];
                    regions.cluster.replica(leader)?.command(&words).await?;
                }
            }
            ensure!(self.leader().await? == A, "the transfer had no effect");
            Ok(())
        })
        .await
    }

    pub(super) async fn kill(&mut self, site: Site) -> Result<()> {
        match self {
            Self::Etcd(etcd, _) => etcd.kill(site).await,
            Self::Server(regions) => regions.cluster.kill(site).await,
        }
    }

    pub(super) async fn up(&mut self, site: Site) -> Result<()> {
        match self {
            Self::Etcd(etcd, _) => {
                etcd.up(site)?;
                etcd.wait_ready(site).await
            }
            Self::Server(regions) => regions.cluster.up(site).await.map(drop),
        }
    }
}

/// Client of the JSON API of either system. It keeps its connections open.
pub(super) struct Writer {
    client: Client,
    api: Api,
    key: Option<String>,
    urls: [String; 3],
    number: Cell<usize>,
}

impl Writer {
    /// Writes a new record, as a client at `site` and through the member there.
    pub(super) async fn write(&self, site: Site) -> Result<()> {
        let number = self.number.replace(self.number.get() + 1);
        let request = self.client.post(&self.urls[site]).body((self.api.body)(number));
        send(self.key.iter().fold(request, RequestBuilder::bearer_auth)).await
    }
}

/// Starts three replicas on the three continents. The last `policies` entries of their log are large.
pub(super) async fn start_server(
    bench: &Bench,
    side: Side,
    options: Options,
    entries: usize,
    policies: usize,
) -> Result<Regions> {
    let begin = Instant::now();
    let context = bench.fresh_context()?;
    let setup = Setup { executable: bench.executable(side)?, options, ..Setup::default() };
    let (network, mut cluster) = template::start_copy(bench, &context, side, options).await?;
    let socket = cluster.replica(A)?.socket();
    let client = client().unix_socket(socket.as_path()).build()?;
    for _ in 0..policies {
        let body = json!({"policy": large_policy()}).to_string();
        send(client.put("http://local/api/v1/policy").body(body)).await?;
    }
    for _ in [B, C] {
        cluster.grow().await?;
    }
    let last = cluster.replica(C)?.metric(LAST_INDEX).await?;
    ensure!(last >= entries as f64, "the log has only {last} of {entries} entries");
    ensure!(cluster.leader().await? == A, "the leader has left site A");
    context.step(&format!("the log has {last} entries after {:.1?}", begin.elapsed()));
    network.set_continents();
    Regions::with_cluster(&context, network, cluster, &setup).await
}

/// Returns a policy that allows everything, padded with a random comment.
fn large_policy() -> String {
    let padding = Alphanumeric.sample_string(&mut rand::rng(), POLICY_BYTES);
    format!("// {padding}\n{}", json!({"grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"]}]}))
}

pub(super) fn client() -> ClientBuilder {
    Client::builder().tls_certs_only([]).no_proxy().timeout(STEP_LIMIT)
}

pub(super) async fn send(request: RequestBuilder) -> Result<()> {
    let answer = http::send(request).await?;
    ensure!(answer.status == 200, "a write was refused: {answer:?}");
    Ok(())
}
