//! Row `logins`: many logins at once at a slow provider, and logins by key beside them. In the
//! floor, the requests for the server go to a process that discards them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::limit::within;
use hydrascale_kit::load::Figure;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::{Provider, SINK, User};
use hydrascale_kit::{Context, wait};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use crate::arguments::installed;
use crate::bench::{Bench, Sample, Side, quantiles};
use crate::small::largest_size;

const WORKLOAD: &str = "logins";
const LIMIT: Duration = Duration::from_secs(600);
const LOGINS: usize = 500;
const PROVIDER_DELAY: Duration = Duration::from_millis(300);
const KEY_LOGIN_EVERY: Duration = Duration::from_millis(20);
const IDLE: Duration = Duration::from_secs(5);
/// Allowed growth of a replica's resident memory per login, for at least [`LOGINS`] logins.
const GROWTH_BYTES_MAX: u64 = 256 * 1024;
const SINK_SOURCE: &str = "const [host, port] = process.argv[1].split(':');
    http.createServer((request, response) => request.resume().on('end', () => response.end()))
        .listen({ host, port, backlog: 4096 })";

/// Metrics of the logins by key, beside the other logins and without them.
const LOADED: [(&str, f64); 2] = [("login by key, p50", 0.5), ("login by key, p99", 0.99)];
const ALONE: [(&str, f64); 2] =
    [("login by key without load, p50", 0.5), ("login by key without load, p99", 0.99)];

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    installed(Program::Haproxy)?;
    installed(Program::NodePackages)?;
    for n in bench.sizes(&[LOGINS]) {
        for pair in bench.missing_pairs(WORKLOAD, n, 1) {
            let [served, discarded] = within(LIMIT, Box::pin(measure(bench, n))).await?;
            let mut samples = Sample::all(WORKLOAD, n, Side::Current, &served);
            samples.extend(Sample::all(WORKLOAD, n, Side::Floor, &discarded));
            bench.record(pair, &samples)?;
        }
    }
    Ok(())
}

/// Returns the figures of the real logins and of the discarded ones.
async fn measure(bench: &Bench, n: usize) -> Result<[Vec<Figure>; 2]> {
    let context = bench.context_alone().await?;
    let _provider = Provider::start(&context, PROVIDER_DELAY).await?;
    let _sink = start_sink(&context).await?;
    let options = Options { blocks: Provider::config("").leak(), ..Options::PRODUCTION };
    let server = bench.executable(Side::Current)?;
    let mut cluster = Cluster::start_executable(&context, &server, 3, options).await?;
    let balancer = Balancer::start(&context).await?;
    balancer.wait_checked().await?;
    let devices = Devices::new(&cluster).await?;
    let ((), mut served) = devices.beside(sleep(IDLE), &ALONE).await?;

    let before = memory(&cluster, "VmRSS")?;
    served.push(largest_size("memory before", &cluster, |replica| replica.memory("VmRSS"))?);
    let (users, figures) = log_in_all(&devices, n).await?;
    served.extend(figures);
    served.push(largest_size("peak memory", &cluster, |replica| replica.memory("VmHWM"))?);
    for (before, peak) in before.into_iter().zip(memory(&cluster, "VmHWM")?) {
        ensure!(
            peak <= before + n.max(LOGINS) as u64 * GROWTH_BYTES_MAX,
            "the memory of a replica grew from {before} to {peak} bytes"
        );
    }
    check_owners(&cluster, n).await?;

    let discarded = repeat_all(&devices, users).await?;
    cluster.note_term(false).await?;
    Ok([served, discarded])
}

/// Logs in `n` users at once. A lost login is an error.
async fn log_in_all(devices: &Devices, n: usize) -> Result<(Vec<User>, Vec<Figure>)> {
    let http = reqwest::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .pool_idle_timeout(Duration::from_secs(2))
        .build()?;
    let user = |number| User::new(format!("user{number}"), http.clone());
    let logins: JoinSet<_> =
        (0..n).map(|number| devices.clone().log_in(number, user(number))).collect();
    let ((users, wall), mut figures) = devices.beside(join_all(logins), &LOADED).await?;
    figures.push(wall);
    Ok((users?, figures))
}

/// Repeats the logins with the sink in place of the server.
async fn repeat_all(devices: &Devices, users: Vec<User>) -> Result<Vec<Figure>> {
    let repeat = |mut user: User| async move { user.repeat_with_sink().await };
    let logins: JoinSet<_> = users.into_iter().map(repeat).collect();
    let ((done, wall), mut figures) = devices.beside(join_all(logins), &LOADED).await?;
    figures.push(wall);
    done.map(|_| figures)
}

/// Waits for all logins. Returns their results and the time that this took.
async fn join_all<T: 'static>(logins: JoinSet<Result<T>>) -> (Result<Vec<T>>, Figure) {
    let begin = Instant::now();
    let count = logins.len();
    let results = logins.join_all().await;
    let lost = results.iter().filter(|result| result.is_err()).count();
    let results = results
        .into_iter()
        .collect::<Result<Vec<T>>>()
        .with_context(|| format!("{lost} of {count} logins were lost"));
    (results, Figure::seconds("wall", begin.elapsed()))
}

/// Source of simulated devices, which connect to the replicas in turn.
#[derive(Clone)]
struct Devices {
    servers: Vec<SocketAddr>,
    server_key: [u8; 32],
    auth_key: String,
}

impl Devices {
    async fn new(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            servers: cluster.client_addresses(),
            server_key: fetch_server_key(cluster.replica(0)?.client_address()).await?,
            auth_key: cluster.create_auth_key("machines").await?,
        })
    }

    async fn connect(&self, number: usize) -> Result<Connection> {
        let identity = Identity::generate(&mut rand::rng());
        let server = self.servers[number % self.servers.len()];
        Connection::open(server, &self.server_key, &identity, CAPVER).await
    }

    /// Logs in a device that has the name of its user.
    async fn log_in(self, number: usize, mut user: User) -> Result<User> {
        let mut connection = self.connect(number).await?;
        let mut request = Registration { hostname: user.name.clone(), ..Registration::default() };
        request.followup = connection.register(&request).await?.auth_url;
        let (answer, ()) =
            tokio::try_join!(connection.register(&request), user.sign_in(&request.followup))?;
        ensure!(answer.authorized, "{} is not admitted: {answer:?}", user.name);
        Ok(user)
    }

    /// Returns the time from `due` to the answer.
    async fn log_in_by_key(self, number: usize, due: Instant) -> Result<Duration> {
        let mut connection = self.connect(number).await?;
        let request = Registration {
            auth_key: self.auth_key,
            hostname: format!("machine-{:x}", rand::random::<u64>()),
            ..Registration::default()
        };
        let answer = connection.register(&request).await?;
        ensure!(answer.authorized, "a key is refused: {answer:?}");
        Ok(due.elapsed())
    }

    /// Starts logins by key at a fixed rate until `load` ends. Returns the output of `load` and
    /// these quantiles of their latency.
    async fn beside<T>(
        &self,
        load: impl Future<Output = T>,
        metrics: &[(&'static str, f64)],
    ) -> Result<(T, Vec<Figure>)> {
        let mut load = pin!(load);
        let mut ticks = interval(KEY_LOGIN_EVERY);
        let mut logins = JoinSet::new();
        let output = loop {
            tokio::select! {
                output = &mut load => break output,
                due = ticks.tick() => logins.spawn(self.clone().log_in_by_key(logins.len(), due)),
            };
        };
        let took = logins
            .join_all()
            .await
            .into_iter()
            .collect::<Result<Vec<_>>>()
            .context("a login by key failed")?;
        Ok((output, quantiles(took, metrics)))
    }
}

async fn start_sink(context: &Context) -> Result<Process> {
    let mut command = Command::new("node");
    command.args(["--eval", SINK_SOURCE, SINK]);
    let process = Process::start("sink", command, &context.scratch().join("sink.log"))?;
    wait::until("the sink listens", LIMIT, async || TcpStream::connect(SINK).await.ok()).await?;
    Ok(process)
}

fn memory(cluster: &Cluster, field: &str) -> Result<Vec<u64>> {
    cluster.replicas().iter().map(|replica| replica.memory(field)).collect()
}

/// Checks that every replica has the device of every user.
async fn check_owners(cluster: &Cluster, n: usize) -> Result<()> {
    for replica in cluster.replicas() {
        let listing = replica.command(&["nodes", "list"]).await?;
        let nodes = listing.as_array().into_iter().flatten();
        let owned = nodes.filter(|node| node["name"] == node["user"]["name"]);
        let count = BTreeSet::from_iter(owned.map(|node| node["name"].as_str())).len();
        ensure!(count == n, "replica {} has {count} devices with the right owner", replica.name());
    }
    Ok(())
}
