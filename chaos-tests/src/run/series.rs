//! Series of fault runs, each with its own faults, number of voters and seed. Results are stored in
//! a file, so that an interrupted series can continue. Results of other commits are ignored. A void
//! run does not count, and is repeated with another seed.

mod result;

use std::{
    env, fs,
    io::Write as _,
    panic::resume_unwind,
    path::{Path, PathBuf},
    thread::{self, ScopedJoinHandle},
};

use anyhow::{Context as _, Result};
use hydrascale_kit::network::netns::killed_with_parent;
use hydrascale_kit::program::{Program, SERVER};
use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use serde_json::json;

use crate::{checker::porcupine, history, nemesis::Nemesis, results, summary::Summary};
use result::{RunParameters, RunResult};

/// Duration of fault injection per run in seconds, unless one turn of each nemesis takes longer.
const SECONDS: u64 = 45;
/// Number of nemeses per run.
const NEMESES: usize = 4;
/// Workloads of every fifth run. ACME excludes some of the workloads of `all`.
const WITH_ACME: &str = "users,policy,nodes,netmap,acme";
/// File with the results, in the directory of the series.
const STATE_FILE: &str = "done.jsonl";
/// Environment variable for the name of the tested commit. `.ci/report` sets it.
const COMMIT: &str = "HYDRASCALE_COMMIT";
/// Commit name without that variable. Results with it are never reused.
const UNKNOWN: &str = "unknown";
/// Numbers that are added to the seed of a run for its attempts, of which all but the last were void.
const ATTEMPTS: [u64; 3] = [0, 100_000, 200_000];

/// Series of fault runs.
#[derive(Clone, Debug)]
pub struct Series {
    /// Directory for the results and for histories of runs that are not green.
    pub dir: PathBuf,
    /// Number of runs.
    pub runs: u64,
    /// Seed of the first run; each further run uses the next number.
    pub seed: u64,
    /// Number of runs at once.
    pub jobs: u8,
}

impl Series {
    /// Performs all runs that have no result yet. Returns true if all runs are green.
    pub fn run(&self) -> Result<bool> {
        porcupine::check_installed()?;
        fs::create_dir_all(&self.dir)?;
        let commit = env::var(COMMIT).unwrap_or_else(|_| UNKNOWN.to_owned());
        let tested = Executables::copy(&self.dir, commit)?;
        let mut earlier = self.done()?;
        earlier.retain(|one| one.commit == tested.commit && one.commit != UNKNOWN);
        let waiting = Mutex::new(draws(self.seed, self.runs).into_iter());
        let done = Mutex::new(Vec::new());
        let work = || {
            while let Some(draw) = { waiting.lock().next() } {
                self.until_not_void(&draw, &tested, &earlier, &done)?;
            }
            Ok::<(), anyhow::Error>(())
        };
        thread::scope(|scope| {
            let workers: Vec<_> = (0..self.jobs).map(|_| scope.spawn(work)).collect();
            let mut ended = workers.into_iter().map(ScopedJoinHandle::join);
            ended.try_for_each(|one| one.unwrap_or_else(|panic| resume_unwind(panic)))
        })?;
        fs::remove_dir_all(&tested.dir)?;
        let green = done.lock().iter().filter(|one| one.is_green()).count() as u64;
        println!("{green} of {} runs are green", self.runs);
        Ok(green == self.runs)
    }

    /// Performs the attempts of one run that `earlier` lacks, and adds all attempts to `done`.
    fn until_not_void(
        &self,
        draw: &RunParameters,
        tested: &Executables,
        earlier: &[RunResult],
        done: &Mutex<Vec<RunResult>>,
    ) -> Result<()> {
        let number = draw.seed - self.seed + 1;
        for offset in ATTEMPTS {
            let draw = RunParameters { seed: draw.seed + offset, ..draw.clone() };
            let result = match earlier.iter().find(|one| one.is_of(&draw)) {
                Some(result) => result.clone(),
                None => self.keep(self.one(&draw, tested)?)?,
            };
            println!("run {number} of {}, seed {}: {}", self.runs, draw.seed, result.conclusion);
            let is_void = result.is_void();
            let mut done = done.lock();
            done.push(result);
            done.sort_by_key(|one| one.seed);
            results::write("long-runs", &json!({ "runs": *done }))?;
            if !is_void {
                break;
            }
        }
        Ok(())
    }

    /// Appends a result to the file of the series.
    fn keep(&self, result: RunResult) -> Result<RunResult> {
        let mut state = fs::File::options().append(true).create(true).open(self.state())?;
        // One write, so that the lines of parallel runs do not mix.
        state.write_all((serde_json::to_string(&result)? + "\n").as_bytes())?;
        Ok(result)
    }

    fn state(&self) -> PathBuf {
        self.dir.join(STATE_FILE)
    }

    fn done(&self) -> Result<Vec<RunResult>> {
        let state = self.state();
        if !state.exists() {
            return Ok(Vec::new());
        }
        let text = fs::read_to_string(&state)?;
        let lines: Result<_, _> = text.lines().map(serde_json::from_str).collect();
        lines.with_context(|| format!("read {}", state.display()))
    }

    /// Performs one run in a separate process, so that its namespace ends with it.
    fn one(&self, draw: &RunParameters, tested: &Executables) -> Result<RunResult> {
        let Executables { dir, commit } = tested;
        let history = format!("{}-{commit}.jsonl", draw.seed);
        let history = self.dir.join(history);
        if history.exists() {
            // Left over from an interrupted run.
            fs::remove_file(&history)?;
        }
        let names: Vec<&str> = draw.nemeses.iter().map(|one| one.name()).collect();
        let status = killed_with_parent(dir.join(HARNESS))
            .env(SERVER, dir.join(REPLICA))
            .args(["run", "--workload", draw.workloads, "--nemesis", &names.join(",")])
            .args(["--time", &SECONDS.to_string(), "--seed", &draw.seed.to_string()])
            .args(["--voters", &draw.voters.to_string(), "--history"])
            .arg(&history)
            .args(draw.sites.then_some("--sites"))
            .status()?;
        let read = history::read(&history).with_context(|| {
            format!("read the history of the run with seed {} ({status})", draw.seed)
        })?;
        let summary = Summary::of(&read, porcupine::check(&history)?);
        let mut done = RunResult::of(draw, &summary, commit.clone());
        if !status.success() && !summary.is_complete() {
            done.mark_aborted();
        }
        if done.is_green() {
            fs::remove_file(&history)?;
        }
        Ok(done)
    }
}

/// Copies of the executables of a series, so that a build in the meantime does not change them.
struct Executables {
    dir: PathBuf,
    /// Commit of the working directory at the start of the series, from which they are assumed to
    /// be built.
    commit: String,
}

/// File names of the copies.
const HARNESS: &str = "chaos";
const REPLICA: &str = "hydrascale";

impl Executables {
    fn copy(series: &Path, commit: String) -> Result<Self> {
        let dir = series.join(format!("tested-{commit}"));
        if dir.exists() {
            // Left over from an interrupted series.
            fs::remove_dir_all(&dir)?;
        }
        fs::create_dir(&dir)?;
        let own = env::current_exe()?;
        for (from, name) in [(own, HARNESS), (Program::Server.path(), REPLICA)] {
            fs::copy(&from, dir.join(name)).with_context(|| format!("copy {}", from.display()))?;
        }
        Ok(Self { dir, commit })
    }
}

/// Draws the parameters of the runs: three and five voters alternate, and every nemesis is used
/// before one is used again.
fn draws(seed: u64, runs: u64) -> Vec<RunParameters> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut deck: Vec<Nemesis> = Vec::new();
    let mut draws = Vec::new();
    for number in 0..runs {
        let mut nemeses: Vec<Nemesis> = Vec::new();
        while nemeses.len() < NEMESES {
            let Some(next) = deck.pop() else {
                deck.extend(Nemesis::ALL);
                deck.shuffle(&mut random);
                continue;
            };
            if !nemeses.contains(&next) {
                nemeses.push(next);
            }
        }
        draws.push(RunParameters {
            seed: seed + number,
            voters: if number % 2 == 0 { 3 } else { 5 },
            workloads: if number % 5 == 4 { WITH_ACME } else { "all" },
            sites: matches!(number % 5, 0 | 2),
            nemeses,
        });
    }
    draws
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_series_draws_the_same_runs_again_and_leaves_no_nemesis_out() {
        let all = draws(7, 20);
        assert_eq!(all, draws(7, 20));
        let first: BTreeSet<Nemesis> = all
            .iter()
            .take(Nemesis::ALL.len().div_ceil(NEMESES))
            .flat_map(|one| one.nemeses.clone())
            .collect();
        assert_eq!(first.len(), Nemesis::ALL.len());
        let distinct = |one: &RunParameters| BTreeSet::from_iter(&one.nemeses).len() == NEMESES;
        assert!(all.iter().all(distinct));
        assert_eq!(all.iter().filter(|one| one.voters == 5).count(), 10);
        assert_eq!(all.iter().filter(|one| one.sites && one.voters == 5).count(), 4);
    }

    #[test]
    fn the_default_series_shows_every_nemesis_to_official_clients_several_times() {
        let mut all = draws(1000, 40);
        all.retain(|one| one.workloads == "all");
        for nemesis in Nemesis::ALL {
            let runs = all.iter().filter(|one| one.nemeses.contains(&nemesis));
            assert!(runs.count() >= 2, "{nemesis:?}");
        }
    }
}
