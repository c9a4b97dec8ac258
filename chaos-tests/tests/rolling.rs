//! Replicas that run with the previous feature level are drained and then upgraded one after
//! another while real clients exchange traffic, and the cluster is raised to the new feature level.
//! No request fails, no client registers again or is shown as offline, and each step delays relayed
//! traffic for less than a second.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{self, Caddy, ClientOptions};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::{Log, Mark};
use hydrascale_kit::observer::{Observer, PeerChangeKind};
use hydrascale_kit::program::Program;
use hydrascale_kit::requests::{RequestLoop, Samples};
use hydrascale_kit::{Context, Group, Scenario, homes, wait};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(300);
const PROGRAMS: &[Program] = &[Program::Server, Program::Haproxy, Program::Caddy];
const REACH_LIMIT: Duration = Duration::from_secs(40);
const HOMES_LIMIT: Duration = Duration::from_secs(30);
/// Time for which a replica stays drained, so that some streams leave it, which they do within 15
/// s. Another test checks that all of them do.
const DRAINED: Duration = Duration::from_secs(6);
const SETTLED_LIMIT: Duration = Duration::from_secs(20);
const EVERY: Duration = Duration::from_millis(50);
/// Time limit of a request; a user would consider a longer one failed. Two packets lost in
/// succession at the start of a connection cost 3 s.
const REQUEST_LIMIT: Duration = Duration::from_secs(8);
/// Longer than the grace period after which a node without a map stream is marked offline (10 s).
const FLAP_WINDOW: Duration = Duration::from_secs(12);
/// Longest allowed delay of a relayed path by one step. Time in which the direct path is delayed as
/// well does not count: no replica is involved in that path, so the test machine stalled.
const STALL_MAX: Duration = Duration::from_secs(1);
/// Longest allowed time without an answer on the direct path.
const DIRECT_MAX: Duration = Duration::from_secs(3);
const REPLICAS: usize = 3;
/// Feature level of the previous version, with which the replicas start.
const OLD: &str = "\n  feature_level_max: 3";
const NEW: &str = "";
/// Number of other relays that each relay has a mesh stream to.
const LINKS: f64 = 2.0;
/// Minimum number of clients that every relay knows, local or remote: each client is connected at
/// least to its home region.
const CLIENTS: f64 = 4.0;
const FIRST_USER: u32 = 2001;

pub(crate) fn group() -> Group {
    Group::new("rolling").ci([Scenario::new(
        "a rolling drain and a rolling upgrade interrupt no client",
        LIMIT,
        PROGRAMS,
        |context| roll(context).boxed_local(),
    )])
}

async fn roll(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    tailnet.establish().await?;
    let traffic = Traffic::start(&tailnet)?;
    let marks = tailnet.marks();
    let begin = Instant::now();

    let mut steps = Vec::new();
    for index in 0..REPLICAS {
        steps.push(tailnet.drain(index).await?);
    }
    for index in 0..REPLICAS {
        steps.push(tailnet.upgrade(index).await?);
    }
    steps.push(tailnet.raise().await?);
    tokio::time::sleep(FLAP_WINDOW).await;
    let ends: Vec<Instant> = steps.iter().skip(1).map(|step| step.begin).collect();
    let ends = ends.into_iter().chain([Instant::now()]);
    let windows: Vec<Window> = steps.into_iter().zip(ends).map(Step::until).collect();

    traffic.check(&context, &windows).await?;
    tailnet.check_no_flap(begin)?;
    tailnet.check_registered_once(&marks)?;
    tailnet.cluster.check_alive()?;
    tailnet.balancer.check()
}

/// Client, with the peer that it sends requests to and the local port for that.
struct ClientSpec {
    name: &'static str,
    /// Index of the replica whose relay is its home region at first.
    home: usize,
    relay_only: bool,
    peer: &'static str,
    port: u16,
}

const CLIENT_SPECS: [ClientSpec; 4] = [
    ClientSpec::new("one", 0, false, "two", 18_001),
    ClientSpec::new("two", 1, false, "one", 18_002),
    ClientSpec::new("three", 0, true, "four", 18_003),
    ClientSpec::new("four", 2, true, "three", 18_004),
];

impl ClientSpec {
    const fn new(
        name: &'static str,
        home: usize,
        relay_only: bool,
        peer: &'static str,
        port: u16,
    ) -> Self {
        Self {
            name,
            home,
            relay_only,
            peer,
            port,
        }
    }
}

struct Tailnet {
    context: Context,
    cluster: Cluster,
    balancer: Balancer,
    direct: [Caddy; 2],
    relayed: [Caddy; 2],
    observer: Observer,
}

impl Tailnet {
    async fn start(context: &Context) -> Result<Self> {
        let options = Options {
            cluster_lines: OLD,
            ..Options::default()
        };
        let cluster = Cluster::start_with(context, REPLICAS, options).await?;
        let balancer = Balancer::start(context).await?;
        let auth_key = cluster.create_auth_key("people").await?;
        let replicas = cluster.replicas().iter();
        let addresses: Vec<_> = replicas.map(|one| one.client_address()).collect();
        let observer = Observer::start("watcher", &addresses, &auth_key).await?;
        let launch = async |user: u32, spec: &ClientSpec| -> Result<Caddy> {
            homes::pin(user, spec.home, REPLICAS)?;
            if spec.relay_only {
                homes::forbid_direct_paths(user)?;
            }
            let launch = ClientOptions {
                hostname: spec.name.to_owned(),
                control_url: Balancer::url(),
                auth_key: auth_key.clone(),
                user,
                scratch: context.scratch().to_owned(),
            };
            let caddy = Caddy::start(&launch, &[(spec.peer, spec.port)])?;
            caddy.wait_up().await?;
            Ok(caddy)
        };
        let [one, two, three, four] = &CLIENT_SPECS;
        let one = launch(FIRST_USER, one).await?;
        let two = launch(FIRST_USER + 1, two).await?;
        let three = launch(FIRST_USER + 2, three).await?;
        let four = launch(FIRST_USER + 3, four).await?;
        Ok(Self {
            context: context.clone(),
            cluster,
            balancer,
            direct: [one, two],
            relayed: [three, four],
            observer,
        })
    }

    /// Establishes all paths before the first step. Then unpins the clients, so that they may
    /// choose any home region.
    async fn establish(&self) -> Result<()> {
        let [one, two] = &self.direct;
        one.reach("two", REACH_LIMIT).await?;
        two.reach("one", REACH_LIMIT).await?;
        let [three, four] = &self.relayed;
        three.reach("four", REACH_LIMIT).await?;
        four.reach("three", REACH_LIMIT).await?;
        // Clients only look for a direct path while there is traffic.
        let direct = async || {
            one.reach("two", REACH_LIMIT).await.ok()?;
            let found = |log: &Log| log.lines_since(Mark::START, clients::direct_path_found);
            let both = [one, two]
                .iter()
                .all(|caddy| !found(caddy.log()).is_empty());
            both.then_some(())
        };
        wait::until("both clients use a direct path", REACH_LIMIT, direct).await?;
        for (user, spec) in (FIRST_USER..).zip(&CLIENT_SPECS) {
            homes::unpin(user, spec.home, REPLICAS)?;
        }
        self.context.step("all paths are established");
        Ok(())
    }

    fn logs(&self) -> impl Iterator<Item = (&str, &Log)> {
        let caddies = self.direct.iter().chain(&self.relayed);
        caddies.map(|caddy| (caddy.hostname(), caddy.log()))
    }

    fn marks(&self) -> Vec<Mark> {
        self.logs().map(|(_, log)| log.mark()).collect()
    }

    /// Drains a replica until it is no client's home region and some map streams have left it, then
    /// undrains it.
    async fn drain(&mut self, index: usize) -> Result<Step> {
        let what = format!("drain of {}", self.describe(index).await?);
        self.cluster.note_term(false).await?;
        let led = self.cluster.leader().await? == index;
        let asked = (index + 1) % REPLICAS;
        let id = self.cluster.id_of(index).await?;
        let begin = Instant::now();
        let words = ["cluster", "drain", &id, "--wait", "0s"];
        self.cluster.replica(asked)?.command(&words).await?;
        let no_homes = async || {
            let member = self.announced(asked, &id).await?;
            (member["homes"] == 0).then_some(())
        };
        let ((), homes) = wait::until(
            "no client has its home region at the drained replica",
            HOMES_LIMIT,
            no_homes,
        )
        .await?;
        tokio::time::sleep(DRAINED).await;
        let left = self
            .announced(asked, &id)
            .await
            .context("the replica is not in the cluster status")?;
        let words = ["cluster", "undrain", &id];
        self.cluster.replica(asked)?.command(&words).await?;
        self.context.step(&format!(
            "{what}: home regions moved after {homes:.1?}, {} map streams remained after {:.1?}",
            left["streams"],
            begin.elapsed()
        ));
        self.settle().await?;
        // A drained leader hands over leadership, which causes an election.
        self.cluster.note_term(led).await?;
        Ok(Step { what, begin })
    }

    /// Stops a replica with SIGTERM as soon as that is safe, and starts it with the new feature
    /// level.
    async fn upgrade(&mut self, index: usize) -> Result<Step> {
        let what = format!("upgrade of {}", self.describe(index).await?);
        self.cluster.note_term(false).await?;
        self.cluster.wait_restartable(index).await?;
        let begin = Instant::now();
        self.cluster.terminate(index).await?;
        let stopped = begin.elapsed();
        self.cluster.configure(index, NEW)?;
        let ready = self.cluster.up(index).await?;
        let joined = self.relays_joined().await?;
        self.context.step(&format!(
            "{what}: stopped after {stopped:.1?}, ready {ready:.1?} after its start, relay mesh \
             complete {joined:.1?} later"
        ));
        self.settle().await?;
        self.cluster.note_term(true).await?;
        Ok(Step { what, begin })
    }

    /// Raises the cluster to the new feature level.
    async fn raise(&self) -> Result<Step> {
        let before = self.cluster.status(0).await?;
        ensure!(
            before["featureLevel"] == 3,
            "the cluster was already raised: {before}"
        );
        let begin = Instant::now();
        let level = self.cluster.finalize_upgrade(0).await?;
        ensure!(
            level == 4,
            "the cluster was raised to feature level {level}, expected 4"
        );
        self.settle().await?;
        self.context.step(&format!(
            "feature level {level} after {:.1?}",
            begin.elapsed()
        ));
        let what = "raising the feature level".to_owned();
        Ok(Step { what, begin })
    }

    /// Describes a replica: its name, the clients whose home region it is, and if it is the leader.
    async fn describe(&self, index: usize) -> Result<String> {
        let name = self.cluster.replica(index)?.name();
        let id = self.cluster.id_of(index).await?;
        let asked = (index + 1) % REPLICAS;
        let region = self
            .announced(asked, &id)
            .await
            .context("the replica is not in the cluster status")?["regionId"]
            .as_u64();
        let peers = self.observer.peers();
        let at_home = peers.values().filter(|peer| Some(peer.home) == region);
        let at_home: Vec<&str> = at_home.map(|peer| peer.name.as_str()).collect();
        let leads = if self.cluster.leader().await? == index {
            ", leader"
        } else {
            ""
        };
        Ok(format!("{name} (home region of {at_home:?}{leads})"))
    }

    /// Returns the announced values of replica `id` in the cluster status of replica `asked`.
    async fn announced(&self, asked: usize, id: &str) -> Option<Value> {
        let status = self.cluster.status(asked).await.ok()?;
        let is_it = |member: &&Value| member["id"].as_u64() == id.parse().ok();
        let member = status["members"].as_array()?.iter().find(is_it)?;
        Some(member["announced"].clone())
    }

    /// Waits until all replicas have the same state, the observer sees all clients, and the relay
    /// mesh is complete.
    async fn settle(&self) -> Result<()> {
        self.cluster.wait_equal(SETTLED_LIMIT).await?;
        let all = |peers: &std::collections::BTreeMap<String, _>| peers.len() == 4;
        let seen = self
            .observer
            .wait_for("all clients are present", SETTLED_LIMIT, all);
        seen.await?;
        self.relays_joined().await.map(drop)
    }

    /// Waits until every relay has a mesh stream to every other one and knows all clients. Returns
    /// the time that this took.
    async fn relays_joined(&self) -> Result<Duration> {
        let joined = async || {
            for replica in self.cluster.replicas() {
                let metric = async |name| replica.metric(name).await.ok();
                let links = metric("derp_mesh_links").await?;
                let here = metric("derp_clients_local").await?;
                let elsewhere = metric("derp_clients_remote").await?;
                if links < LINKS || here + elsewhere < CLIENTS {
                    return None;
                }
            }
            Some(())
        };
        let joined = wait::until("the relay mesh is complete", SETTLED_LIMIT, joined);
        joined.await.map(|((), took)| took)
    }

    /// Checks that the observer saw no client go offline or disappear.
    fn check_no_flap(&self, since: Instant) -> Result<()> {
        let events = self.observer.events_since(since);
        let is_flap = |kind| matches!(kind, PeerChangeKind::Offline | PeerChangeKind::Left);
        let flaps: Vec<_> = events.iter().filter(|event| is_flap(event.kind)).collect();
        ensure!(
            flaps.is_empty(),
            "clients were shown as offline or removed: {flaps:?}"
        );
        Ok(())
    }

    fn check_registered_once(&self, marks: &[Mark]) -> Result<()> {
        for ((name, log), mark) in self.logs().zip(marks) {
            let again = log.lines_since(*mark, clients::registered);
            ensure!(again.is_empty(), "{name} registered again: {again:?}");
        }
        Ok(())
    }
}

/// Step of the test, with its start time.
struct Step {
    what: String,
    begin: Instant,
}

/// Period from one step to the next, which includes late effects.
struct Window {
    what: String,
    during: Range<Instant>,
}

impl Step {
    fn until((step, end): (Self, Instant)) -> Window {
        Window {
            what: step.what,
            during: step.begin..end,
        }
    }
}

/// Continuous requests over every path.
struct Traffic {
    direct: RequestLoop,
    there: RequestLoop,
    back: RequestLoop,
}

impl Traffic {
    fn start(tailnet: &Tailnet) -> Result<Self> {
        let start = |from: &Caddy, to: &str| -> Result<RequestLoop> {
            Ok(RequestLoop::start(
                from.address_of(to)?,
                "/",
                EVERY,
                REQUEST_LIMIT,
            ))
        };
        let [three, four] = &tailnet.relayed;
        let [one, _] = &tailnet.direct;
        Ok(Self {
            direct: start(one, "two")?,
            there: start(three, "four")?,
            back: start(four, "three")?,
        })
    }

    /// Checks that no request failed, and that no step delayed a relayed path for too long.
    async fn check(self, context: &Context, windows: &[Window]) -> Result<()> {
        let paths = [
            ("direct", self.direct.finish().await?),
            ("three to four", self.there.finish().await?),
            ("four to three", self.back.finish().await?),
        ];
        for (path, samples) in &paths {
            context.measured(&format!("path {path}"), summary(samples));
        }
        let [(_, direct), relayed @ ..] = &paths;
        let stalls = direct.stalls();
        let mut worst = None;
        for (path, samples) in relayed {
            for Window { what, during } in windows {
                let held = samples.unusable_time(during, EVERY, &stalls);
                let what = format!("delay of path {path} by {what}");
                context.measured(&what, format!("{held:.0?}"));
                worst = worst.max(Some((held, what)));
            }
        }
        for (path, samples) in &paths {
            let failures = samples.failures();
            ensure!(
                failures.is_empty(),
                "requests on path {path} failed: {failures:?}"
            );
        }
        let longest = direct.longest_stall();
        ensure!(
            longest < DIRECT_MAX,
            "the direct path had no answer for {longest:?}"
        );
        let (longest, what) = worst.context("no step was performed")?;
        ensure!(longest < STALL_MAX, "{what}: {longest:?}");
        Ok(())
    }
}

fn summary(samples: &Samples) -> String {
    format!(
        "{} requests, {} failed, slowest {:.0?}",
        samples.len(),
        samples.failures().len(),
        samples.slowest()
    )
}
