//! Row `policy`: time, instructions and memory of the policy engine, without a server.

mod floor;
pub(crate) mod preview;
mod team;

use std::any::Any;
use std::env;
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use hydrascale_kit::load::{Figure, resident_bytes};
use hydrascale_policy::{Difference, Document, Engine, PolicyUsers};
use hydrascale_state::Change;
use tokio::process::Command;

use self::team::Team;
use crate::bench::{Bench, Side};

const SIZES: [usize; 3] = [1_000, 10_000, 100_000];
const SIDES: [Side; 2] = [Side::Current, Side::Floor];
const PAIRS: usize = 3;
/// Time for which each operation is repeated.
const SECONDS: Duration = Duration::from_secs(1);
const OPERATIONS: [&str; 8] =
    ["parse", "full", "rule", "tag", "node", "router", "difference", "filter"];
/// Number of engines created to measure the memory of one.
const HELD: u64 = 8;

/// Prepared operation. It returns its result, so that the caller decides when that is freed.
type Work = Box<dyn FnMut() -> Box<dyn Any>>;

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        let time = async |side| times(side, n, bench.seconds(SECONDS));
        bench.compare("policy", n, PAIRS, &SIDES, time).await?;
    }
    bench.once("policy-memory", &SIZES, memory).await?;
    for n in bench.sizes(&SIZES) {
        let count = async |side| instructions(side, n).await;
        bench.compare("policy-instructions", n, 1, &SIDES, count).await?;
    }
    Ok(())
}

/// Returns the metrics of a side, each with its operation.
fn metrics(side: Side) -> Vec<(&'static str, &'static str)> {
    match side == Side::Floor {
        true => vec![("full", "floor")],
        false => OPERATIONS.map(|name| (name, name)).into(),
    }
}

/// Returns the mean time of each operation.
fn times(side: Side, n: usize, duration: Duration) -> Result<Vec<Figure>> {
    let team = Team::new(n)?;
    let mut figures = Vec::new();
    for (metric, operation) in metrics(side) {
        let mut work = prepare(operation, team.clone())?;
        let begin = Instant::now();
        let mut calls = 0;
        while calls == 0 || begin.elapsed() < duration {
            black_box(work());
            calls += 1;
        }
        figures.push(Figure::millis(metric, begin.elapsed() / calls));
    }
    Ok(figures)
}

/// Counts the instructions of each operation in a child process under callgrind.
async fn instructions(side: Side, n: usize) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (metric, operation) in metrics(side) {
        let mut child = Command::new("valgrind");
        child.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]);
        child.args(["--toggle-collect=hs_bench::policy::counted", "--log-fd=1"]);
        child.arg(env::current_exe()?);
        let log = stdout(child.args(["policy-once", operation, &n.to_string()])).await?;
        let count: f64 = log
            .lines()
            .find_map(|line| line.split_once("Collected : "))
            .context("callgrind printed no count")?
            .1
            .parse()?;
        ensure!(count > 0.0, "callgrind did not find the function `counted`");
        figures.push(Figure::new(metric, count / 1e6, "million"));
    }
    Ok(figures)
}

/// Measures the memory in a child process, which has no freed memory of other runs to reuse.
async fn memory(n: usize) -> Result<Vec<Figure>> {
    let mut child = Command::new(env::current_exe()?);
    let output = stdout(child.args(["policy-memory", &n.to_string()])).await?;
    let [bytes, classes]: [f64; 2] = serde_json::from_str(&output)?;
    Ok(vec![
        Figure::new("engine", bytes, "B"),
        Figure::new("per node", bytes / n as f64, "B"),
        Figure::new("classes", classes, "classes"),
        Figure::new("per class", bytes / classes, "B"),
    ])
}

async fn stdout(command: &mut Command) -> Result<String> {
    let program = command.as_std().get_program().display().to_string();
    let output = command
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| format!("cannot start {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Performs an operation once, inside [`counted`].
pub(crate) fn perform_once(operation: &str, n: usize) -> Result<()> {
    counted(&mut prepare(operation, Team::new(n)?)?);
    Ok(())
}

/// Function whose instructions callgrind counts.
#[inline(never)]
fn counted(work: &mut Work) -> Box<dyn Any> {
    black_box(work())
}

/// Prints the bytes and the classes of one engine as a JSON array.
pub(crate) fn print_memory(n: usize) -> Result<()> {
    let team = Team::new(n)?;
    let document = document(n)?;
    let engine = || Engine::new(Arc::clone(&document), &team.state);
    let first = engine();
    let own = [std::process::id()];
    let before = resident_bytes(&own)?;
    let held: Vec<Engine> = (0..HELD).map(|_| engine()).collect();
    let bytes = resident_bytes(&own)?.saturating_sub(before) / HELD;
    println!("[{bytes}, {}]", first.class_count());
    black_box(held);
    Ok(())
}

fn prepare(operation: &str, mut team: Team) -> Result<Work> {
    let n = team.nodes;
    let before = Arc::new(Engine::of(&team.state));
    Ok(match operation {
        "floor" => {
            let sets = floor::sets(n);
            work(move || floor::classes(n, &sets))
        }
        "parse" => {
            let text = team::policy(n, None);
            work(move || Document::parse(&text, &PolicyUsers::default()))
        }
        "full" => {
            let document = document(n)?;
            work(move || Engine::new(Arc::clone(&document), &team.state))
        }
        "difference" => {
            let change = change("rule", &mut team)?;
            let after = before.follow(&team.state, &change);
            work(move || Difference::of(&before, &after))
        }
        "filter" => {
            let all_ids: Vec<_> = team.state.nodes().map(|node| node.id).collect();
            let mut ids = all_ids.into_iter().cycle();
            work(move || ids.next().map(|id| before.filter(id)))
        }
        name => {
            let change = change(name, &mut team)?;
            work(move || before.follow(&team.state, &change))
        }
    })
}

fn work<T: Any>(mut operation: impl FnMut() -> T + 'static) -> Work {
    Box::new(move || Box::new(operation()))
}

/// Applies the change with this name.
fn change(name: &str, team: &mut Team) -> Result<Change> {
    let n = team.nodes;
    match name {
        "rule" => team.set_policy(Some(501)),
        "tag" => team.retag(n / 6 * 3 + 2),
        "node" => team.add_node(n),
        "router" => team.add_node(n + 20),
        _ => bail!("unknown operation {name}"),
    }
}

fn document(n: usize) -> Result<Arc<Document>> {
    let text = team::policy(n, None);
    Ok(Arc::new(Document::parse(&text, &PolicyUsers::default())?))
}
