//! Row `calls`: every command, endpoint and page of the console, on a company whose nodes are stored
//! but not connected.

mod caller;
mod catalog;
mod console;
mod script;
mod tailnet;

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hydrascale_kit::cluster::Options;
use hydrascale_kit::load::Figure;

use self::caller::Caller;
use self::script::Script;
pub(crate) use self::tailnet::Shape;
use crate::bench::{Bench, OPTIONS, Side, VERSIONS};
use crate::small::mean_size;

const SIZES: [usize; 3] = [1000, 10_000, 100_000];
/// Size at which the other shapes are measured.
const SHAPE_SIZES: [usize; 1] = [10_000];
const SCRIPT: &str = include_str!("calls/script.txt");
const LOOPBACK_RECEIVERS: &str = "webhooks:\n  allowed_networks: [127.0.0.0/8]\n";
/// Number of entries in the list of the slowest ones.
const SLOWEST: usize = 10;

/// Cost of one command, request or page.
struct Entry {
    name: String,
    wall: Duration,
    /// Another figure of it, such as the CPU time of a dry run.
    detail: Option<Figure>,
}

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    let text = match bench.script() {
        Some(file) => {
            fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?
        }
        None => SCRIPT.to_owned(),
    };
    let script = Script::parse(&text);
    for shape in Shape::ALL.into_iter().filter(|shape| bench.wants_shape(*shape)) {
        for n in bench.sizes(if shape == Shape::Teams { &SIZES } else { &SHAPE_SIZES }) {
            let one = async |side| measure(bench, side, &script, shape, n).await;
            bench.compare(shape.workload(), n, 1, &VERSIONS, one).await?;
        }
    }
    Ok(())
}

async fn measure(
    bench: &Bench,
    side: Side,
    script: &Script<'_>,
    shape: Shape,
    n: usize,
) -> Result<Vec<Figure>> {
    let cluster = bench.cluster(side, 3, Options { blocks: LOOPBACK_RECEIVERS, ..OPTIONS }).await?;
    let dir = bench.context().scratch().join("calls");
    fs::create_dir_all(&dir)?;
    let tailnet = tailnet::create(&cluster, shape, n).await?;
    let mut figures = vec![mean_size("resident per replica", &cluster, |one| one.memory("VmRSS"))?];
    let mut caller = Caller::new(&cluster, tailnet, &dir).await?;
    let mut entries = Vec::new();
    let mut unlisted = Vec::new();
    if bench.script().is_none() {
        entries = console::visit_pages(&cluster, caller.key(), &dir).await?;
        unlisted = catalog::calls(&bench.executable(side)?, caller.rest()).await?;
        unlisted.retain(|call| !script.covers(call));
    }
    let calling = async {
        for line in unlisted.iter().map(String::as_str).chain(script.lines()) {
            // An earlier version lacks some calls.
            if let Err(error) = caller.run(line, &mut entries).await {
                bench
                    .context()
                    .step(&format!("{side} not timed: {line:.80}: {:.200}", error.to_string()));
            }
        }
    };
    bench.profiled("calls", &cluster.pids(), calling).await?;
    figures.push(mean_size("peak memory per replica", &cluster, |one| one.memory("VmHWM"))?);
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.wall));
    for Entry { name, wall, .. } in entries.iter().take(SLOWEST) {
        bench.context().step(&format!("{side} slowest, n = {n}: {wall:.2?} {name}"));
    }
    figures.extend(entries.into_iter().flat_map(Entry::figures));
    Ok(figures)
}

impl Entry {
    fn figures(self) -> impl Iterator<Item = Figure> {
        let detail = self.detail.map(|figure| Figure {
            metric: format!("{}, {}", self.name, figure.metric).leak(),
            ..figure
        });
        [Figure::millis(self.name.leak(), self.wall)].into_iter().chain(detail)
    }
}
