//! Runner of scenarios. Each scenario is a process in its own namespace.

mod scenario;
mod suite;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::future::LocalBoxFuture;
use tempfile::TempDir;

pub use self::scenario::{Group, Scenario};
use crate::network::netns;
use crate::program::client_dir;
use crate::wait;

/// Exit code of a program that has no verdict, because its input is invalid or the harness failed.
pub const HARNESS_FAILED: u8 = 4;
/// Time limit for killed processes to disappear. A process in a slow disk sync takes a while.
const END_LIMIT: Duration = Duration::from_secs(10);

/// Environment variable for the seed of the random decisions. The seed of a run is always printed.
const SEED: &str = "HYDRASCALE_CHAOS_SEED";
/// Environment variable that keeps the scratch directory of a run, also after success.
const KEEP: &str = "HYDRASCALE_CHAOS_KEEP";
/// Environment variable that says that no other test runs meanwhile, so that all bounds on time apply.
const ALONE: &str = "HYDRASCALE_CHAOS_ALONE";
/// Environment variable that tells the process in the namespace the name of its scenario.
const SCENARIO: &str = "HYDRASCALE_CHAOS_SCENARIO";
/// Environment variable that tells the process in the namespace its scratch directory.
const SCRATCH: &str = "HYDRASCALE_CHAOS_SCRATCH";
/// File of the scratch directory in which the process in the namespace leaves the error of its
/// scenario.
const ERROR_FILE: &str = "error.txt";

/// Context of a running scenario.
#[derive(Clone)]
pub struct Context {
    scratch: PathBuf,
    seed: u64,
    alone: bool,
}

impl Context {
    /// Returns the scratch directory of this scenario.
    pub fn scratch(&self) -> &Path {
        &self.scratch
    }

    /// Returns a context whose scratch directory is a new subdirectory of this one.
    pub fn in_subdir(&self, name: &str) -> Result<Self> {
        let scratch = self.scratch.join(name);
        fs::create_dir(&scratch).with_context(|| format!("create {}", scratch.display()))?;
        Ok(Self { scratch, ..self.clone() })
    }

    /// Returns the seed of the random decisions.
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Prints a progress message.
    pub fn step(&self, what: &str) {
        println!("     {what}");
    }

    /// Prints a measured value.
    pub fn measured(&self, what: &str, value: impl std::fmt::Display) {
        println!("     measured {what}: {value}");
    }

    /// Prints a measured time, and checks its bound if the scenario has the machine to itself. Beside
    /// other scenarios a time proves nothing. `make test-weekly` checks the bounds of all scenarios.
    pub fn check_time(&self, what: &str, took: Duration, bound: Duration) -> Result<()> {
        self.measured(what, format!("{took:.2?}"));
        let is_kept = took <= bound || !self.alone;
        ensure!(is_kept, "{what}: {took:?} exceeds the bound of {bound:?}");
        Ok(())
    }
}

/// Entry point of an executable with scenarios. It takes the arguments of libtest.
pub fn main(groups: impl Into<Vec<Group>>) -> ExitCode {
    let done = if netns::is_inside() {
        inside(&groups.into()).map(|()| ExitCode::SUCCESS)
    } else {
        suite::run(groups.into())
    };
    done.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

/// Runs the scenario that the process outside the namespace has chosen.
fn inside(groups: &[Group]) -> Result<()> {
    let name = env::var(SCENARIO).context(SCENARIO)?;
    let mut entries = groups.iter().flat_map(|group| &group.entries);
    let entry = entries.find(|entry| entry.name() == name);
    let scenario = entry.context("unknown scenario")?.scenario;
    let context = Context {
        scratch: env::var_os(SCRATCH).context(SCRATCH)?.into(),
        seed: seed()?,
        alone: scenario.alone || env::var_os(ALONE).is_some(),
    };
    netns::set_up(context.scratch(), &client_dir()).context("set up the namespace")?;
    let error_file = context.scratch().join(ERROR_FILE);
    let context = context.in_subdir("run")?;
    let begin = Instant::now();
    let done = block_on(async {
        let done = tokio::time::timeout(scenario.limit, (scenario.run)(context)).await;
        done.map_err(|_| anyhow!("did not finish within {:?}", scenario.limit))?
    });
    let wall = begin.elapsed().as_secs_f64();
    let cpu = cpu_seconds();
    suite::record("times.tsv", &format!("{wall:.1}\t{cpu:.1}\t{name}"))?;
    // The error is printed in any case, so a full disk must not replace it.
    done.inspect_err(|error| drop(fs::write(error_file, format!("{error:#}"))))
}

/// Returns the CPU time of all processes of the namespace, and of the children that they have reaped.
fn cpu_seconds() -> f64 {
    /// Unit of the times in `/proc/PID/stat` (`USER_HZ`).
    const TICKS_PER_SECOND: f64 = 100.0;
    let ticks = process_ids().filter_map(|pid| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // utime, stime, cutime and cstime are fields 14 to 17; the name in field 2 may have spaces.
        let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
        times.map(|time| time.parse::<f64>().ok()).sum::<Option<f64>>()
    });
    ticks.sum::<f64>() / TICKS_PER_SECOND
}

fn process_ids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

/// Entry point of a program that performs one task inside a namespace, with a given seed. Keeps the
/// scratch directory unless the task succeeds.
pub fn alone(
    name: &str,
    seed: u64,
    work: impl FnOnce(Context) -> LocalBoxFuture<'static, Result<ExitCode>>,
) -> ExitCode {
    let done = if netns::is_inside() {
        alone_inside(name, seed, work)
    } else {
        netns::check_available().and_then(|()| netns::run_inside())
    };
    done.unwrap_or_else(|error| {
        eprintln!("{name}: {error:#}");
        ExitCode::from(HARNESS_FAILED)
    })
}

fn alone_inside(
    name: &str,
    seed: u64,
    work: impl FnOnce(Context) -> LocalBoxFuture<'static, Result<ExitCode>>,
) -> Result<ExitCode> {
    let scratch = new_scratch()?;
    netns::set_up(scratch.path(), &client_dir()).context("set up the namespace")?;
    println!("{name}: seed {seed}");
    let context = Context { scratch: scratch.path().to_owned(), seed, alone: true };
    let done = block_on(async { work(context).await });
    let succeeded = done.as_ref().is_ok_and(|code| *code == ExitCode::SUCCESS);
    keep_unless(succeeded, scratch);
    done
}

fn new_scratch() -> Result<TempDir> {
    let scratch = tempfile::Builder::new().prefix("hydrascale-chaos-").tempdir()?;
    make_traversable(scratch.path())?;
    Ok(scratch)
}

/// Runs `work` until it ends or the user interrupts it.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Runtime::new()?;
    let done = runtime.block_on(async {
        // Process 1 of a namespace has no default action for Ctrl-C.
        tokio::select! {
            done = work => done,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        }
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    done
}

/// Waits until all killed processes have exited and released their addresses.
pub async fn wait_until_alone() -> Result<()> {
    let alone = async || is_alone().then_some(());
    wait::until("all killed processes have exited", END_LIMIT, alone).await?;
    Ok(())
}

/// Returns true if no other process runs in the namespace.
fn is_alone() -> bool {
    let mut others = process_ids().filter(|pid| *pid != std::process::id());
    others.all(|pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status"));
        status.map_or(true, |status| has_exited(&status))
    })
}

/// Returns true if the process with this `/proc/PID/status` has released its resources. It is a
/// zombie as soon as its first thread has exited, but its sockets stay open until the last one has.
fn has_exited(status: &str) -> bool {
    status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
}

fn seed() -> Result<u64> {
    match env::var(SEED) {
        Ok(text) => text.parse().with_context(|| format!("{SEED} must be a number: {text:?}")),
        Err(_) => Ok(u64::from(rand::random::<u32>())),
    }
}

/// Makes a directory readable for all users. Clients run as separate users, in subdirectories.
fn make_traversable(dir: &Path) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    Ok(())
}

/// Deletes the scratch directory of a successful run, unless the environment says otherwise.
fn keep_unless(succeeded: bool, scratch: TempDir) {
    if !succeeded || env::var_os(KEEP).is_some() {
        println!("data and logs are kept in {}", scratch.keep().display());
    } else if fs::remove_dir_all(scratch.path()).is_err() {
        netns::remove_dir(scratch.path());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_did_not_succeed_keeps_its_logs() {
        let scratch = new_scratch().unwrap();
        let dir = scratch.path().to_owned();
        keep_unless(false, scratch);
        fs::remove_dir(dir).unwrap();
    }

    #[test]
    fn a_bound_on_time_applies_only_to_a_scenario_that_runs_alone() {
        let check = |alone, seconds| {
            let scratch = PathBuf::new();
            let took = Duration::from_secs(seconds);
            let context = Context { scratch, seed: 0, alone };
            context.check_time("a step", took, Duration::from_secs(1))
        };
        assert!(check(true, 1).is_ok() && check(false, 2).is_ok());
        assert!(check(true, 2).is_err());
    }

    #[test]
    fn a_killed_process_that_still_holds_its_port_has_not_exited() {
        let status = |state, threads| format!("Name:\tx\nState:\t{state}\nThreads:\t{threads}\n");
        assert!(!has_exited(&status("Z (zombie)", 12)));
        assert!(!has_exited(&status("S (sleeping)", 1)));
        assert!(has_exited(&status("Z (zombie)", 1)));
    }
}
