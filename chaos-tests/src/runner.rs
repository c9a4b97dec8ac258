//! Runner for the scenarios of one test file, one after another inside a namespace.

use std::{
    any::Any,
    env, fs,
    path::{Path, PathBuf},
    pin::pin,
    process::ExitCode,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use futures::{FutureExt as _, future::LocalBoxFuture};
use tempfile::TempDir;

use crate::{
    netns,
    program::{Program, client_folder},
    wait,
};

/// Time limit for killed processes to disappear. A process in a slow disk sync takes a while.
const END_LIMIT: Duration = Duration::from_secs(10);

/// Environment variable for the seed of the random decisions. The seed of a run is always printed.
const SEED: &str = "HYDRASCALE_CHAOS_SEED";
/// Environment variable that keeps the scratch folder of a run, also after success.
const KEEP: &str = "HYDRASCALE_CHAOS_KEEP";

/// Claim about the product, and the test that proves it.
pub struct Scenario {
    claim: &'static str,
    limit: Duration,
    needs: &'static [Program],
    run: fn(Context) -> LocalBoxFuture<'static, Result<()>>,
}

impl Scenario {
    /// Creates a scenario that needs these programs and must finish within `limit`.
    pub const fn new(
        claim: &'static str,
        limit: Duration,
        needs: &'static [Program],
        run: fn(Context) -> LocalBoxFuture<'static, Result<()>>,
    ) -> Self {
        Self {
            claim,
            limit,
            needs,
            run,
        }
    }
}

/// Creates a list of [`Scenario`]s that have the same time limit and need the same programs.
#[macro_export]
macro_rules! scenarios {
    ($limit:expr, $needs:expr; $($claim:literal => $run:path,)*) => {
        Vec::from([$($crate::Scenario::new($claim, $limit, $needs, |context| Box::pin($run(context)))),*])
    };
}

/// Measured values of all scenarios, for the end of the run.
type Figures = Arc<Mutex<Vec<String>>>;

/// Context of a running scenario.
#[derive(Clone)]
pub struct Context {
    scratch: PathBuf,
    seed: u64,
    figures: Figures,
}

impl Context {
    /// Returns the scratch folder of this scenario.
    pub fn scratch(&self) -> &Path {
        &self.scratch
    }

    /// Returns a context whose scratch folder is a new subfolder of this one.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be created.
    pub fn in_subfolder(&self, name: &str) -> Result<Self> {
        let scratch = self.scratch.join(name);
        fs::create_dir(&scratch).with_context(|| format!("create {}", scratch.display()))?;
        Ok(Self {
            scratch,
            ..self.clone()
        })
    }

    /// Returns the seed of the random decisions.
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Prints a progress message.
    pub fn step(&self, what: &str) {
        println!("     {what}");
    }

    /// Prints a measured value, now and again at the end of the run.
    pub fn measured(&self, what: &str, value: impl std::fmt::Display) {
        let figure = format!("{what}: {value}");
        println!("     measured {figure}");
        self.figures
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(figure);
    }
}

/// Number of scenarios by result.
#[derive(Clone, Copy, Default)]
struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
}

/// Entry point of a test file without libtest. Arguments that are not options select the scenarios
/// whose claim contains one of them.
pub fn main(file: &str, scenarios: &[Scenario]) -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if arguments.iter().any(|argument| argument == "--list") {
        for scenario in scenarios {
            println!("{}: test", scenario.claim);
        }
        return ExitCode::SUCCESS;
    }
    let filters: Vec<&String> = arguments
        .iter()
        .filter(|text| !text.starts_with('-'))
        .collect();
    let selected: Vec<&Scenario> = scenarios
        .iter()
        .filter(|one| filters.is_empty() || filters.iter().any(|text| one.claim.contains(*text)))
        .collect();
    let outcome = if netns::is_inside() {
        inside(file, &selected)
    } else {
        outside(file, &selected)
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("{file}: {error:#}");
        ExitCode::FAILURE
    })
}

/// Like [`main`], with `further` scenarios that run only if an argument selects them.
pub fn main_with_further(
    file: &str,
    mut scenarios: Vec<Scenario>,
    further: Vec<Scenario>,
) -> ExitCode {
    let is_selection = |word: String| word == "--list" || !word.starts_with('-');
    if env::args().skip(1).any(is_selection) {
        scenarios.extend(further);
    }
    main(file, &scenarios)
}

/// Entry point of a program that performs one task inside a namespace, with a given seed. Keeps the
/// scratch folder unless the task succeeds.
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
        ExitCode::FAILURE
    })
}

fn alone_inside(
    name: &str,
    seed: u64,
    work: impl FnOnce(Context) -> LocalBoxFuture<'static, Result<ExitCode>>,
) -> Result<ExitCode> {
    let scratch = new_scratch()?;
    netns::set_up(scratch.path(), &client_folder()).context("set up the namespace")?;
    println!("{name}: seed {seed}");
    let runtime = new_runtime()?;
    let context = Context {
        scratch: scratch.path().to_owned(),
        seed,
        figures: Arc::default(),
    };
    let done = runtime.block_on(async {
        tokio::select! {
            done = work(context) => done,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        }
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    let succeeded = done.as_ref().is_ok_and(|code| *code == ExitCode::SUCCESS);
    keep_unless(succeeded, scratch);
    done
}

fn new_scratch() -> Result<TempDir> {
    let scratch = tempfile::Builder::new()
        .prefix("hydrascale-chaos-")
        .tempdir()?;
    make_traversable(scratch.path())?;
    Ok(scratch)
}

fn new_runtime() -> Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    Ok(builder.enable_all().build()?)
}

fn outside(file: &str, selected: &[&Scenario]) -> Result<ExitCode> {
    if let Err(reason) = netns::check_available() {
        let counts = Counts {
            skipped: selected.len(),
            ..Counts::default()
        };
        println!("SKIPPED all scenarios of {file}: {reason:#}");
        return Ok(conclude(file, counts));
    }
    netns::run_inside()
}

fn inside(file: &str, selected: &[&Scenario]) -> Result<ExitCode> {
    let scratch = new_scratch()?;
    netns::set_up(scratch.path(), &client_folder()).context("set up the namespace")?;
    let seed = seed()?;
    println!("\n{file}: {} scenarios, {SEED}={seed}", selected.len());
    let figures = Figures::default();
    let done = run_all(selected, scratch, seed, &figures, tokio::signal::ctrl_c());
    for figure in figures
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .iter()
    {
        println!("{file}: {figure}");
    }
    Ok(conclude(file, done?))
}

/// Runs scenarios one after another, each with its own subfolder of `scratch`. Stops with an error
/// when `interrupted` resolves. Keeps the subfolders of those that did not succeed.
fn run_all(
    selected: &[&Scenario],
    scratch: TempDir,
    seed: u64,
    figures: &Figures,
    interrupted: impl Future,
) -> Result<Counts> {
    let runtime = new_runtime()?;
    let done: Result<Counts> = runtime.block_on(async {
        let mut interrupted = pin!(interrupted);
        let mut counts = Counts::default();
        for (index, scenario) in selected.iter().enumerate() {
            let folder = scratch.path().join(index.to_string());
            fs::create_dir(&folder)?;
            let context = Context {
                scratch: folder.clone(),
                seed,
                figures: Arc::clone(figures),
            };
            let failed_before = counts.failed;
            // Process 1 of a namespace has no default action for Ctrl-C.
            tokio::select! {
                () = run_one(scenario, context, &mut counts) => {}
                _ = &mut interrupted => bail!("interrupted"),
            }
            if counts.failed == failed_before && env::var_os(KEEP).is_none() {
                // A folder takes 400 MB. One with a mount in it stays until the end.
                let _ = fs::remove_dir_all(folder);
            }
        }
        Ok(counts)
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    let succeeded = done.as_ref().is_ok_and(|counts| counts.failed == 0);
    keep_unless(succeeded, scratch);
    done
}

/// Waits until all killed processes have exited and released their addresses.
///
/// # Errors
/// Returns an error if another process keeps running in the namespace.
pub async fn wait_until_alone() -> Result<()> {
    let alone = async || is_alone().then_some(());
    wait::until("all killed processes have exited", END_LIMIT, alone).await?;
    Ok(())
}

/// Returns true if no other process runs in the namespace.
fn is_alone() -> bool {
    let own = std::process::id();
    let Ok(entries) = fs::read_dir("/proc") else {
        return true;
    };
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut others = names.filter(|name| name.parse().is_ok_and(|pid: u32| pid != own));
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

async fn run_one(scenario: &Scenario, context: Context, counts: &mut Counts) {
    let missing: Vec<String> = scenario
        .needs
        .iter()
        .filter_map(|one| one.missing())
        .collect();
    if !missing.is_empty() {
        println!(
            "SKIPPED {}: missing: {}",
            scenario.claim,
            missing.join(", ")
        );
        counts.skipped += 1;
        return;
    }
    println!("---- {}", scenario.claim);
    let begin = Instant::now();
    let run = std::panic::AssertUnwindSafe((scenario.run)(context)).catch_unwind();
    let verdict = match tokio::time::timeout(scenario.limit, run).await {
        Ok(Ok(verdict)) => verdict,
        Ok(Err(panic)) => Err(anyhow!("panicked: {}", panic_text(panic.as_ref()))),
        Err(_) => Err(anyhow!("did not finish within {:?}", scenario.limit)),
    };
    let took = begin.elapsed().as_secs_f64();
    // The next scenario uses the same addresses.
    if let Err(error) = wait_until_alone().await {
        println!("{error:#}");
    }
    match verdict {
        Ok(()) => {
            println!("ok   {} ({took:.1} s)", scenario.claim);
            counts.passed += 1;
        }
        Err(error) => {
            println!("FAIL {} ({took:.1} s): {error:#}", scenario.claim);
            counts.failed += 1;
        }
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("panic without a message")
}

fn seed() -> Result<u64> {
    match env::var(SEED) {
        Ok(text) => text
            .parse()
            .with_context(|| format!("{SEED} must be a number: {text:?}")),
        Err(_) => Ok(u64::from(rand::random::<u32>())),
    }
}

/// Makes a folder readable for all users. Clients run as separate users, in subfolders.
fn make_traversable(folder: &Path) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
    Ok(())
}

/// Deletes the scratch folder of a successful run, unless the environment says otherwise.
fn keep_unless(succeeded: bool, scratch: TempDir) {
    if !succeeded || env::var_os(KEEP).is_some() {
        println!("data and logs are kept in {}", scratch.keep().display());
    }
}

/// Prints the summary and returns the exit code. With `CI=true`, where all programs are installed,
/// skipped scenarios are a failure.
fn conclude(file: &str, counts: Counts) -> ExitCode {
    let Counts {
        passed,
        failed,
        skipped,
    } = counts;
    println!("{file}: {passed} passed, {failed} failed, {skipped} SKIPPED");
    let on_ci = env::var("CI").is_ok_and(|ci| ci == "true");
    if failed > 0 || (on_ci && skipped > 0) {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

#[cfg(test)]
mod tests {
    use std::future;

    use super::*;

    #[test]
    fn an_interrupted_run_keeps_its_logs() {
        let scratch = new_scratch().unwrap();
        let folder = scratch.path().to_owned();
        let endless = Scenario::new("a scenario without an end", END_LIMIT, &[], |_| {
            future::pending().boxed_local()
        });
        let figures = Figures::default();
        let ended = run_all(&[&endless], scratch, 7, &figures, future::ready(()));
        assert!(ended.is_err());
        assert!(folder.join("0").is_dir());
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_killed_process_that_still_holds_its_port_has_not_exited() {
        let status = |state, threads| format!("Name:\tx\nState:\t{state}\nThreads:\t{threads}\n");
        assert!(!has_exited(&status("Z (zombie)", 12)));
        assert!(!has_exited(&status("S (sleeping)", 1)));
        assert!(has_exited(&status("Z (zombie)", 1)));
    }
}
