//! Connection logs: what the agents report is compared with the traffic that the test has made.

pub(super) mod load;
mod site;
mod traffic;

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::ClientOptions;
use hydrascale_kit::network::sites::{A, Host};
use hydrascale_kit::process::Process;
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};
use tokio::time::sleep;

use self::site::{LIMIT, Node, Site, expect_line};
use self::traffic::Kind::{self, Tcp, Udp};
use self::traffic::{PROBE_PORT, TCP_PORT, UDP_PORT};

const INTERVAL: &str = "1s";
const SUBNET: &str = "192.168.50.0/24";
const IN_SUBNET: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 50, 5));
/// Another address of the host in the subnet.
const ON_INTERNET: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 5));
/// Grants that nobody uses: one to a port that the agent sees, and one to a port of Serve.
const UNUSED: &str = "tcp:9999";
const SERVED: u16 = 8080;
const BYTES_ERROR_MAX: f64 = 0.05;
/// A restart that takes longer may leave a gap.
const QUICK_RESTART: Duration = Duration::from_secs(7);
const PAUSE_IN_OUTAGE: Duration = Duration::from_secs(30);

pub(super) async fn short_outage(context: Context) -> Result<()> {
    let mut office = Office::start(&context).await?;
    let _agents = log_traffic(&context, &mut office, Duration::ZERO).await?;
    context.step("unused access");
    office.find_unused_access().await
}

pub(super) async fn long_outage(context: Context) -> Result<()> {
    let mut office = Office::start(&context).await?;
    log_traffic(&context, &mut office, Duration::from_mins(5)).await.map(drop)
}

pub(super) async fn without_ports(context: Context) -> Result<()> {
    let mut office = Office::start(&context).await?;
    let agents = office.start_logging().await?;
    office.use_exit_node(&context, &agents[1]).await?;
    let agent = office.app.start_agent(INTERVAL).await?;
    office.use_userspace_node(&agent).await
}

/// Returns the agents, which are still running.
async fn log_traffic(
    context: &Context,
    office: &mut Office,
    outage: Duration,
) -> Result<Vec<Process>> {
    context.step("logs are off at first");
    let mut agents = office.start_logging().await?;
    let since = office.site.expect_agent("db", is_complete).await?["completeSince"].take();

    context.step("a replica is killed between two mixes");
    office.mix().await?;
    office.check(context).await?;
    office.site.tailnet.kill_leader().await?;
    office.mix().await?;
    office.check(context).await?;

    context.step("the cluster is down, and an agent restarts");
    let restart = office.outlast_outage(&mut agents[0], outage).await?;

    context.step("an address passes to another person, while older reports may still wait");
    office.pass_address().await?;
    office.mix().await?;
    office.check(context).await?;
    if restart < QUICK_RESTART {
        let agent = office.site.expect_agent("db", is_complete).await?;
        ensure!(agent["completeSince"] == since, "a gap after {since}: {agent}");
    }
    Ok(agents)
}

fn policy() -> Value {
    let member = ["autogroup:member"];
    let used = [format!("tcp:{TCP_PORT}"), format!("udp:{UDP_PORT}"), format!("tcp:{PROBE_PORT}")];
    json!({
        "tagOwners": {"tag:db": [], "tag:router": [], "tag:app": []},
        "autoApprovers": {"routes": {SUBNET: ["tag:router"]}, "exitNode": ["tag:router"]},
        "grants": [
            {"src": member, "dst": ["tag:db", "tag:app", SUBNET, "autogroup:internet"], "ip": used},
            {"src": ["bob@"], "dst": ["tag:db"], "ip": [UNUSED]},
            {"src": ["bob@"], "dst": ["tag:db"], "ip": [format!("tcp:{SERVED}")]},
        ],
    })
}

fn is_complete(agent: &Value) -> bool {
    agent["completeSince"].is_string()
}

/// Connections, bytes sent and bytes received, by a text with the person, the device, the
/// destination, the reporter and the port.
type Totals = BTreeMap<String, [u64; 3]>;

struct Office {
    site: Site,
    /// Alice's node.
    laptop: Node,
    /// Bob's node.
    phone: Node,
    db: Node,
    /// Subnet router and exit node.
    router: Node,
    /// Node in userspace mode.
    app: Node,
    expected: Totals,
}

impl Office {
    async fn start(context: &Context) -> Result<Self> {
        let mut site = Site::start(context, &policy()).await?;
        let laptop = site.client("laptop", "--user alice").await?;
        let phone = site.client("phone", "--user bob").await?;
        let db = site.client("db", "--tags tag:db").await?;
        let router = site.client("router", "--tags tag:router").await?;
        let app = ClientOptions { has_tun: false, ..site.client("app", "--tags tag:app").await? };
        let behind = site.network.add_server(A)?;
        add_subnet(context, router.host.as_ref().context("no host")?, &behind)?;
        let routes = format!("--advertise-routes={SUBNET} --advertise-exit-node");
        let (laptop, phone, db, router, app) = tokio::try_join!(
            Box::pin(Node::join(&laptop, "--accept-routes")),
            Box::pin(Node::join(&phone, "--accept-routes")),
            Box::pin(Node::join(&db, "")),
            Box::pin(Node::join(&router, &routes)),
            Box::pin(Node::join(&app, "")),
        )?;
        [&db.host, &app.host, &behind].into_iter().try_for_each(traffic::serve)?;
        db.client.run(&format!("serve --bg --tcp {SERVED} {TCP_PORT}")).await?;
        for node in [&laptop, &phone] {
            tokio::try_join!(node.reach(db.ipv4), node.reach(IN_SUBNET))?;
        }
        Ok(Self { site, laptop, phone, db, router, app, expected: Totals::new() })
    }

    /// Starts the agents of `db` and `router`, and then turns the logs on.
    async fn start_logging(&mut self) -> Result<Vec<Process>> {
        let refused = self.db.agent_command("-all", INTERVAL).output().await?;
        let said = String::from_utf8_lossy(&refused.stderr);
        ensure!(!refused.status.success() && said.contains("CAP_NET_ADMIN"), "{said}");
        let nodes = [&self.db, &self.router];
        let mut agents = Vec::new();
        for node in nodes {
            agents.push(node.start_agent(INTERVAL).await?);
        }
        for agent in &agents {
            expect_line(agent, "connection logs are off").await?;
        }
        // This one is not expected.
        Udp.connect(&self.laptop.host, self.db.ipv4).await?;
        self.site.tailnet.administer("settings set connection_logs.enabled true").await?;
        for name in ["db", "router"] {
            self.site.expect_agent(name, is_complete).await?;
        }
        Ok(agents)
    }

    async fn mix(&mut self) -> Result<()> {
        let laptop = (&self.laptop.host, "alice laptop");
        let phone = (&self.phone.host, "bob phone");
        for ((host, source), to, kind, count) in [
            (laptop, self.db.ipv4, Tcp, 3),
            (laptop, self.db.ipv6, Tcp, 1),
            (laptop, self.db.ipv4, Udp, 2),
            (laptop, IN_SUBNET, Tcp, 2),
            (phone, self.db.ipv4, Tcp, 1),
            (phone, self.db.ipv6, Udp, 1),
            (phone, IN_SUBNET, Udp, 3),
            (phone, IN_SUBNET, Tcp, 1),
        ] {
            let path = if to == IN_SUBNET { format!("{to} router") } else { "db db".to_owned() };
            for _ in 0..count {
                kind.connect(host, to).await.with_context(|| format!("{source} to {to}"))?;
                add(&mut self.expected, format!("{source} {path} {}", kind.label()), kind, to);
            }
        }
        Ok(())
    }

    /// Waits until the list has exactly the expected connections.
    async fn check(&mut self, context: &Context) -> Result<()> {
        let error = wait::until_ok("the list has the traffic", LIMIT, async || {
            let rows = self.site.connections("").await?;
            let found = totals(&rows);
            let error = bytes_error(&found, &self.expected);
            error
                .filter(|error| *error <= BYTES_ERROR_MAX)
                .with_context(|| format!("expected {:#?}, but found {found:#?}", self.expected))
        })
        .await?;
        context.measured("largest error of the bytes", format!("{:.1} %", 100.0 * error));
        Ok(())
    }

    /// Makes traffic while no replica runs. One connection spans a restart of the agent of `db`,
    /// and one starts and ends during it. Returns the time of that restart.
    async fn outlast_outage(&mut self, agent: &mut Process, outage: Duration) -> Result<Duration> {
        let cluster = &mut self.site.tailnet.cluster;
        for index in cluster.running().map(|(index, _)| index).collect::<Vec<_>>() {
            cluster.kill(index).await?;
        }
        let start = Instant::now();
        self.mix().await?;
        let to = self.db.ipv4;
        let open = traffic::on(&self.laptop.host, move || traffic::begin(to)).await?;
        let stopped = Instant::now();
        ensure!(agent.terminate(LIMIT).await?.success(), "the agent has failed");
        Tcp.connect(&self.laptop.host, to).await?;
        *agent = self.db.start_agent(INTERVAL).await?;
        let restart = stopped.elapsed();
        while start.elapsed() < outage {
            sleep(PAUSE_IN_OUTAGE).await;
            self.mix().await?;
        }
        traffic::on(&self.laptop.host, || traffic::finish(open)).await?;
        for _ in 0..2 {
            add(&mut self.expected, format!("alice laptop db db {}", Tcp.label()), Tcp, to);
        }
        let cluster = &mut self.site.tailnet.cluster;
        (0..cluster.size()).try_for_each(|index| cluster.start_replica(index))?;
        for index in 0..cluster.size() {
            cluster.wait_ready(index).await?;
        }
        Ok(restart)
    }

    /// Gives Bob's address to Alice, and another one to Bob.
    async fn pass_address(&mut self) -> Result<()> {
        self.laptop.ipv4 = self.phone.ipv4;
        self.phone.ipv4 = [100, 64, 0, 200].into();
        for node in [&self.phone, &self.laptop] {
            let line = format!("nodes set-ip {} {}", node.client.hostname(), node.ipv4);
            self.site.tailnet.administer(&line).await?;
        }
        for node in [&self.phone, &self.laptop] {
            tokio::try_join!(node.reach(self.db.ipv4), node.reach(IN_SUBNET))?;
        }
        Ok(())
    }

    async fn use_exit_node(&mut self, context: &Context, agent: &Process) -> Result<()> {
        self.phone.client.run(&format!("set --exit-node {}", self.router.ipv4)).await?;
        self.phone.reach(ON_INTERNET).await?;
        Tcp.connect(&self.phone.host, ON_INTERNET).await?;
        wait::until_ok("the internet is one destination", LIMIT, async || {
            let rows = self.site.connections("--to internet").await?;
            let [row] = &rows[..] else { anyhow::bail!("{rows:?}") };
            let [_, received] = Tcp.bytes(ON_INTERNET);
            let is_complete = row["bytesReceived"].as_u64() > Some(received * 9 / 10);
            let is_unnamed = row["destination"] == "internet" && row["port"].is_null();
            ensure!(is_complete && is_unnamed && row["source"]["user"] == "bob", "{row}");
            Ok(())
        })
        .await?;
        let line = "settings set connection_logs.internet_destinations true";
        self.site.tailnet.administer(line).await?;
        expect_line(agent, "internet_destinations=true").await?;
        Udp.connect(&self.phone.host, IN_SUBNET).await?;
        let label = format!("bob phone {IN_SUBNET} router {}", Udp.label());
        add(&mut self.expected, label, Udp, IN_SUBNET);
        // This report shows that the collector has also taken over the setting.
        self.check(context).await?;
        Tcp.connect(&self.phone.host, ON_INTERNET).await?;
        let label = format!("bob phone {ON_INTERNET} router {}", Tcp.label());
        add(&mut self.expected, label, Tcp, ON_INTERNET);
        self.check(context).await
    }

    async fn use_userspace_node(&mut self, agent: &Process) -> Result<()> {
        expect_line(agent, "userspace mode").await?;
        self.site.expect_agent("app", |agent| agent["perPeer"] == true).await?;
        self.laptop.reach(self.app.ipv4).await?;
        Tcp.connect(&self.laptop.host, self.app.ipv4).await?;
        let [sent, received] = Tcp.bytes(self.app.ipv4);
        wait::until_ok("the traffic of the peer is listed", LIMIT, async || {
            let rows = self.site.connections("--to tag:app --user alice").await?;
            let [row] = &rows[..] else { anyhow::bail!("{rows:?}") };
            // These counters include WireGuard's headers.
            let is_near = |field: &str, bytes: u64| {
                row[field].as_u64().is_some_and(|found| (bytes..bytes * 3 / 2).contains(&found))
            };
            let has_bytes = is_near("bytesSent", sent) && is_near("bytesReceived", received);
            ensure!(has_bytes && row["perPeer"] == true && row["port"].is_null(), "{row}");
            Ok(())
        })
        .await
    }

    /// Only the grant whose port the agent sees is unused, and only until the agent has a loss.
    async fn find_unused_access(&mut self) -> Result<()> {
        let agent = self.site.expect_agent("db", is_complete).await?;
        ensure!(agent["hiddenPorts"] == json!([SERVED]), "{agent}");
        let since = agent["completeSince"].as_str().context("no time")?;
        let line = format!("access report tag:db --unused {since}");
        let report = self.site.tailnet.administer(&line).await?;
        let rows = report["rows"].as_array().into_iter().flatten();
        let unused: Value = rows.map(|row| json!([row["name"], row["ports"]])).collect();
        ensure!(unused == json!([["bob", [UNUSED]]]), "{report}");

        let mut reload = self.db.host.command("nft");
        let deleted = reload.args(["delete", "table", "inet", "hydrascale_agent"]).status().await?;
        ensure!(deleted.success(), "the agent has no table");
        let has_new_start = |agent: &Value| is_complete(agent) && agent["completeSince"] != since;
        self.site.expect_agent("db", has_new_start).await?;
        let report = self.site.tailnet.administer(&line).await?;
        ensure!(report["rows"] == json!([]), "{report}");
        Ok(())
    }
}

/// Connects a host to the router by a link of their own.
fn add_subnet(context: &Context, router: &Host, behind: &Host) -> Result<()> {
    let namespace = context.scratch().join(format!("{}.netns", behind.ip()));
    router.configure(&format!(
        "link add lan0 up type veth peer name lan0 netns {}
        addr add 192.168.50.1/24 dev lan0
        route add {ON_INTERNET} via {IN_SUBNET} dev lan0 onlink",
        namespace.display()
    ))?;
    behind.configure(&format!(
        "link set lan0 up
        addr add {IN_SUBNET}/24 dev lan0
        addr add {ON_INTERNET} dev lo"
    ))?;
    router.enter(|| fs::write("/proc/sys/net/ipv4/ip_forward", "1"))
}

fn add(totals: &mut Totals, label: String, kind: Kind, to: IpAddr) {
    let [sent, received] = kind.bytes(to);
    let sums = totals.entry(label).or_default();
    *sums = [sums[0] + 1, sums[1] + sent, sums[2] + received];
}

/// Sums the rows that name a port, except those of probes.
fn totals(rows: &[Value]) -> Totals {
    let mut totals = Totals::new();
    for row in rows.iter().filter(|row| row["port"].is_u64() && row["port"] != PROBE_PORT) {
        let [user, device, destination, reporter, protocol] =
            ["/source/user", "/source/node", "/destination", "/reporter/node", "/protocol"]
                .map(|path| row.pointer(path).and_then(Value::as_str).unwrap_or_default());
        let label = format!("{user} {device} {destination} {reporter} {protocol}:{}", row["port"]);
        let sums = totals.entry(label).or_default();
        for (sum, field) in sums.iter_mut().zip(["connections", "bytesSent", "bytesReceived"]) {
            *sum += row[field].as_u64().unwrap_or_default();
        }
    }
    totals
}

/// Returns the largest relative error of the bytes, if all else is as expected.
fn bytes_error(found: &Totals, expected: &Totals) -> Option<f64> {
    let pairs = || found.values().zip(expected.values());
    let is_exact =
        found.keys().eq(expected.keys()) && pairs().all(|(is, should)| is[0] == should[0]);
    let error = |is: u64, should: u64| is.abs_diff(should) as f64 / should as f64;
    let errors = pairs().map(|(is, should)| error(is[1], should[1]).max(error(is[2], should[2])));
    is_exact.then(|| errors.fold(0.0, f64::max))
}
