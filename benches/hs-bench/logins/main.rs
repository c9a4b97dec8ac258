//! Measurement for `benches/README.md`: 500 logins at once at a slow provider, and logins by key
//! beside them.

mod user;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::load::{millis, quantile};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::Provider;
use hydrascale_kit::{Context, Group, runner, scenarios, wait};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use user::{SINK, User};

const LIMIT: Duration = Duration::from_secs(600);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::NodePackages];
const LOGINS: usize = 500;
const PROVIDER_DELAY: Duration = Duration::from_millis(300);
const KEY_LOGIN_EVERY: Duration = Duration::from_millis(20);
const IDLE: Duration = Duration::from_secs(5);
/// Allowed growth of a replica's resident memory: 256 KiB per login.
const GROWTH_BYTES_MAX: u64 = LOGINS as u64 * 256 * 1024;
const SINK_SOURCE: &str = "const [host, port] = process.argv[1].split(':');
    http.createServer((request, response) => request.resume().on('end', () => response.end()))
        .listen({ host, port, backlog: 4096 })";

fn main() -> ExitCode {
    let scenarios = scenarios! { LIMIT, NEEDS; "500 logins at once" => measure, };
    runner::main([Group::new("logins").ci(scenarios)])
}

async fn measure(context: Context) -> Result<()> {
    let _provider = Provider::start(&context, PROVIDER_DELAY).await?;
    let _sink = start_sink(&context).await?;
    let options = Options {
        blocks: Provider::config("").leak(),
        ..Options::PRODUCTION
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let balancer = Balancer::start(&context).await?;
    balancer.wait_checked().await?;
    let devices = Devices::new(&cluster).await?;
    let http = reqwest::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .pool_idle_timeout(Duration::from_secs(2))
        .build()?;
    devices
        .beside(&context, "no other load", sleep(IDLE))
        .await?;

    let before = memory(&cluster, "VmRSS")?;
    let user = |number| User::new(format!("user{number}"), http.clone());
    let logins: JoinSet<_> = (0..LOGINS)
        .map(|number| devices.clone().log_in(number, user(number)))
        .collect();
    let users = devices
        .beside(&context, "the logins", logins.join_all())
        .await?;
    let lost = users.iter().filter(|user| user.is_err()).count();
    context.measured("lost logins", format!("{lost} of {LOGINS}"));
    let users = users.into_iter().collect::<Result<Vec<_>>>()?;
    for (before, peak) in before.into_iter().zip(memory(&cluster, "VmHWM")?) {
        context.measured(
            "memory of a replica",
            format!("{} MiB before, peak {} MiB", before >> 20, peak >> 20),
        );
        ensure!(
            peak <= before + GROWTH_BYTES_MAX,
            "a replica needs too much memory"
        );
    }
    check_owners(&cluster).await?;

    let repeat = |mut user: User| async move { user.repeat_with_sink().await };
    let repeated: JoinSet<_> = users.into_iter().map(repeat).collect();
    let results = devices
        .beside(&context, "the discarded logins", repeated.join_all())
        .await?;
    cluster.note_term(false).await?;
    results.into_iter().collect()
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
            servers: cluster
                .replicas()
                .iter()
                .map(|one| one.client_address())
                .collect(),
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
        let mut request = Registration {
            hostname: user.name.clone(),
            ..Registration::default()
        };
        request.followup = connection.register(&request).await?.auth_url;
        let (answer, ()) = tokio::try_join!(
            connection.register(&request),
            user.sign_in(&request.followup)
        )?;
        ensure!(
            answer.authorized,
            "{} is not admitted: {answer:?}",
            user.name
        );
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

    /// Starts logins by key at a fixed rate until `load` ends, and reports their latency.
    async fn beside<T>(
        &self,
        context: &Context,
        what: &str,
        load: impl Future<Output = T>,
    ) -> Result<T> {
        let (begin, mut load) = (Instant::now(), pin!(load));
        let (mut ticks, mut logins) = (interval(KEY_LOGIN_EVERY), JoinSet::new());
        let output = loop {
            tokio::select! {
                output = &mut load => break output,
                due = ticks.tick() => logins.spawn(self.clone().log_in_by_key(logins.len(), due)),
            };
        };
        let elapsed = begin.elapsed();
        let took: Result<Vec<_>> = logins.join_all().await.into_iter().collect();
        let mut took = took.with_context(|| format!("a login by key failed beside {what}"))?;
        took.sort();
        let [median, p99] = [0.5, 0.99].map(|share| millis(quantile(&took, share)));
        context.measured(
            &format!("logins by key beside {what}"),
            format!(
                "{} in {elapsed:.1?}, median {median}, p99 {p99}",
                took.len()
            ),
        );
        Ok(output)
    }
}

async fn start_sink(context: &Context) -> Result<Process> {
    let mut command = Command::new("node");
    command.args(["--eval", SINK_SOURCE, SINK]);
    let process = Process::start("sink", command, &context.scratch().join("sink.log"))?;
    wait::until("the sink listens", LIMIT, async || {
        TcpStream::connect(SINK).await.ok()
    })
    .await?;
    Ok(process)
}

fn memory(cluster: &Cluster, field: &str) -> Result<Vec<u64>> {
    cluster
        .replicas()
        .iter()
        .map(|replica| replica.memory(field))
        .collect()
}

/// Checks that every replica has the device of every user.
async fn check_owners(cluster: &Cluster) -> Result<()> {
    for replica in cluster.replicas() {
        let nodes = replica.command(&["nodes", "list"]).await?;
        let nodes = nodes.as_array().into_iter().flatten();
        let owned = nodes.filter(|node| node["name"] == node["user"]["name"]);
        let count = BTreeSet::from_iter(owned.map(|node| node["name"].as_str())).len();
        ensure!(
            count == LOGINS,
            "replica {} has {count} devices with the right owner",
            replica.name()
        );
    }
    Ok(())
}
