//! Row `budget`: work of each replica for one idle second, one endpoint change and one join.

mod io;
mod probes;

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::costs::{Event, SmallTailnet};
use hydrascale_kit::load::Figure;

use self::probes::Probes;
use crate::bench::{Bench, OPTIONS, Side, VERSIONS};
use crate::small::NODES;

/// Number of events of each kind: two at each replica.
const COUNT: usize = 6;
const ROLES: [&str; 3] = ["leader", "follower 1", "follower 2"];

/// Counts of each replica in a period.
struct Counts {
    seconds: f64,
    replicas: Vec<Vec<Figure>>,
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[NODES]) {
        // Probes slow a replica down, so they get a cluster of their own.
        let one = async |side| {
            let probed = measure(bench, side, n, true).await?;
            Ok([measure(bench, side, n, false).await?, probed].concat())
        };
        bench.compare("budget", n, 1, &VERSIONS, one).await?;
    }
    Ok(())
}

async fn measure(bench: &Bench, side: Side, n: usize, probed: bool) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(side, ROLES.len(), OPTIONS).await?;
    let probes = match probed {
        true => Some(Probes::add(bench.context(), cluster.pids()).await?),
        false => None,
    };
    let leader = cluster.leader().await?;
    let term = cluster.term().await?;
    let mut tailnet = SmallTailnet::start(&cluster, n, COUNT).await?;
    let mut count = async |event| match &probes {
        Some(probes) => probes.count(tailnet.run(event, COUNT)).await,
        None => count_unprobed(&cluster, &mut tailnet, event).await,
    };
    let idle = count(Event::IdleSecond).await?;
    let mut figures = idle.figures("idle second", idle.seconds, leader);
    for (name, event) in [("endpoint change", Event::EndpointChange), ("join", Event::Join)] {
        let counts = count(event).await?.without(&idle);
        figures.extend(counts.figures(name, COUNT as f64, leader));
    }
    ensure!(cluster.term().await? == term, "an election has changed the counts; repeat the run");
    Ok(figures)
}

async fn count_unprobed(
    cluster: &Cluster,
    tailnet: &mut SmallTailnet,
    event: Event,
) -> Result<Counts> {
    let pids = cluster.pids();
    let before = io::totals(&pids).await?;
    let costs = tailnet.cost(cluster, event, COUNT).await?;
    let mut replicas = io::totals(&pids).await?;
    subtract(&mut replicas, &before, 1.0);
    for (figures, cost) in replicas.iter_mut().zip(&costs) {
        figures.extend([
            Figure::new("log entries", cost.log_entries, "1"),
            Figure::new("wake-ups", cost.activity.wake_ups as f64, "1"),
            Figure::millis("cpu", cost.activity.cpu),
        ]);
    }
    let seconds = costs[0].activity.wall.as_secs_f64();
    Ok(Counts { seconds, replicas })
}

impl Counts {
    fn without(mut self, idle: &Self) -> Self {
        subtract(&mut self.replicas, &idle.replicas, self.seconds / idle.seconds);
        self
    }

    /// Returns the counts for one of `events`, named after the event and the role of the replica.
    fn figures(&self, event: &str, events: f64, leader: usize) -> Vec<Figure> {
        let mut all = Vec::new();
        for (role, figures) in ROLES.iter().zip(self.replicas.iter().cycle().skip(leader)) {
            all.extend(figures.iter().map(|figure| {
                let metric = format!("{event}: {}, {role}", figure.metric).leak();
                Figure::new(metric, figure.value / events, figure.unit)
            }));
        }
        all
    }
}

fn subtract(from: &mut [Vec<Figure>], others: &[Vec<Figure>], factor: f64) {
    for (figure, other) in from.iter_mut().flatten().zip(others.iter().flatten()) {
        figure.value -= other.value * factor;
    }
}
