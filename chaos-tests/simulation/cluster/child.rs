//! Runs each simulation in a process of its own: tokio counts the runtimes of a process and uses the
//! count as a source of randomness, and a planted bug must reach every thread.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use hydrascale_planted::{Bug, PLANTED_BUG};
use serde::{Deserialize, Serialize};

use super::plan::Plan;
use super::world::{self, violation};
use super::{careless, entropy, scenario};
use crate::log::shrink_and_save;
use crate::series::Report;

/// Environment variable with the simulation and the directory for the child process.
const ORDER: &str = "HYDRASCALE_SIM_ORDER";
/// Test that the child process runs.
const CHILD: &str = "cluster::child::one_simulation";
/// Prefix of the report on standard output.
const MARK: &str = "simulation report ";
/// Many times the usual cost of a simulation.
const PROCESSOR_TIME_MAX: Duration = Duration::from_secs(180);
/// Futures of builds without optimisation are large.
const STACK_BYTES: usize = 64 << 20;

/// Work of a child process.
#[derive(Serialize, Deserialize)]
enum Simulation {
    Plan(Box<Plan>),
    Careless { seed: u64 },
}

impl Simulation {
    fn seed(&self) -> u64 {
        match self {
            Self::Plan(plan) => plan.seed,
            Self::Careless { seed } => *seed,
        }
    }
}

/// Runs the simulation of a plan.
pub(super) fn simulate(plan: &Plan, planted: Option<Bug>) -> Report {
    run_child(&Simulation::Plan(Box::new(plan.clone())), planted)
}

/// Runs a seed of the careless tier.
pub(crate) fn simulate_careless(seed: u64, planted: Option<Bug>) -> Report {
    run_child(&Simulation::Careless { seed }, planted)
}

fn run_child(simulation: &Simulation, planted: Option<Bug>) -> Report {
    let dir = tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .expect("a temporary directory can be created");
    let order = serde_json::to_string(&(simulation, dir.path())).expect("a plan can be serialised");
    let program = std::env::current_exe().expect("path of the test program is known");
    let ran = Command::new(program)
        .args(["--exact", CHILD, "--ignored", "--nocapture"])
        .env(ORDER, order)
        .env(PLANTED_BUG, planted.unwrap_or_default())
        .stderr(planted.map_or_else(Stdio::inherit, |_| Stdio::null()))
        .output()
        .expect("test program can be started again");
    let printed = String::from_utf8_lossy(&ran.stdout);
    let report = printed
        .lines()
        .find_map(|line| line.split_once(MARK))
        .and_then(|(_, report)| serde_json::from_str(report).ok());
    report.unwrap_or_else(|| Report {
        seed: simulation.seed(),
        violations: vec![format!("end: the simulation ended with {}", ran.status)],
        ..Report::default()
    })
}

#[test]
#[ignore = "child process of the other tests"]
fn one_simulation() {
    let Ok(order) = std::env::var(ORDER) else {
        return;
    };
    let (simulation, dir): (Simulation, PathBuf) = serde_json::from_str(&order).unwrap();
    entropy::limit_processor_time(PROCESSOR_TIME_MAX);
    // A new thread has drawn no random numbers from the system yet.
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    let running = thread.spawn(move || run(&simulation, &dir)).unwrap();
    let report = serde_json::to_string(&running.join().unwrap()).unwrap();
    println!("{MARK}{report}");
}

fn run(simulation: &Simulation, dir: &Path) -> Report {
    world::begin(simulation.seed());
    // Always active, so that logging does not change the simulation.
    tracing_subscriber::fmt()
        .with_ansi(false)
        .without_time()
        .with_writer(std::io::stderr)
        .with_env_filter(std::env::var("RUST_LOG").unwrap_or_else(|_| "off".to_owned()))
        .init();
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panicked| {
        print(panicked);
        violation(format!("no panic: {panicked}"));
    }));
    match simulation {
        Simulation::Plan(plan) => run_plan(plan, dir),
        Simulation::Careless { seed } => careless::run(*seed, dir),
    }
}

fn run_plan(plan: &Plan, dir: &Path) -> Report {
    let (mut report, wrong_log) = scenario::run(plan, dir);
    let is_real = hydrascale_planted::process_bug().is_none();
    if let Some(log) = wrong_log.filter(|_| is_real) {
        let name = format!("cluster-{}", plan.seed);
        report.violations.push(shrink_and_save(&name, log));
    }
    report
}
