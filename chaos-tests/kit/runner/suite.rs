//! The part of the runner outside the namespaces: selects scenarios with the arguments of libtest,
//! and starts one process for each.

use std::{
    collections::BTreeSet,
    env,
    io::{self, BufRead as _, BufReader},
    num::NonZeroUsize,
    process::{Command, ExitCode, Stdio},
    sync::{Arc, Mutex, PoisonError, RwLock},
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use libtest_mimic::{Arguments, Completion, Failed, Trial};

use super::{
    Entry, Group, MEASURED, Mode, SCENARIO, SCRATCH, SEED, Scenario, keep_unless, new_scratch, seed,
};
use crate::netns;

/// Environment variable for the number of parallel scenarios, unless `--test-threads` is given.
const JOBS: &str = "HYDRASCALE_CHAOS_JOBS";
const JOBS_DEFAULT: usize = 2;
/// Environment variable that selects one group. A filter then selects within this group.
const GROUP: &str = "HYDRASCALE_CHAOS_GROUP";
/// Environment variable that runs no scenario, and prints the commands that install the programs
/// of the selected scenarios.
const PRINT_SETUP: &str = "HYDRASCALE_CHAOS_PRINT_SETUP";

/// State that the scenarios of a run share.
struct Suite {
    seed: u64,
    jobs: usize,
    /// Parallel scenarios hold the read lock, all others the write lock.
    machine: RwLock<()>,
    /// Measured values, for the end of the run.
    figures: Mutex<Vec<String>>,
}

pub(super) fn run(groups: Vec<Group>) -> Result<ExitCode> {
    let mut arguments = Arguments::from_args();
    let jobs = arguments.test_threads.map_or_else(jobs, Ok)?;
    arguments.test_threads = Some(jobs);
    let suite = Arc::new(Suite {
        seed: seed()?,
        jobs,
        machine: RwLock::default(),
        figures: Mutex::default(),
    });
    let group = variable(GROUP);
    let (mut trials, mut selected) = (Vec::new(), Vec::new());
    for entry in entries(groups, group.as_deref())? {
        let trial = suite.trial(entry);
        if !arguments.is_filtered_out(&trial) && !arguments.is_ignored(&trial) {
            selected.push(entry.scenario);
        }
        trials.push(trial);
    }
    if let Some(group) = group {
        ensure!(!selected.is_empty(), "no scenario of `{group}` is selected");
    }
    if variable(PRINT_SETUP).is_some() {
        for command in setup_commands(&selected) {
            println!("{command}");
        }
        return Ok(ExitCode::SUCCESS);
    }
    if !arguments.list {
        println!("{SEED}={} {JOBS}={jobs}", suite.seed);
    }
    let conclusion = libtest_mimic::run(&arguments, trials);
    let figures = suite.figures.lock().unwrap_or_else(PoisonError::into_inner);
    for figure in figures.iter() {
        println!("{figure}");
    }
    Ok(conclusion.exit_code())
}

/// Returns the scenarios of all groups, or of the group `only`. The parallel scenarios come first,
/// so that they do not wait for a scenario that runs alone.
fn entries(mut groups: Vec<Group>, only: Option<&str>) -> Result<Vec<Entry>> {
    if let Some(only) = only {
        let names: Vec<&str> = groups.iter().map(|group| group.name).collect();
        let known = names.join(", ");
        ensure!(names.contains(&only), "no group `{only}` among: {known}");
        groups.retain(|group| group.name == only);
    }
    let mut entries: Vec<Entry> = groups.into_iter().flat_map(|it| it.entries).collect();
    entries.sort_by_key(|entry| entry.mode);
    Ok(entries)
}

fn setup_commands(scenarios: &[Scenario]) -> BTreeSet<&'static str> {
    let runnable = scenarios.iter().filter(|it| it.missing_input().is_none());
    let programs = runnable.flat_map(|scenario| scenario.needs);
    programs.filter_map(|program| program.installer()).collect()
}

fn jobs() -> Result<usize> {
    let Some(text) = variable(JOBS) else {
        return Ok(JOBS_DEFAULT);
    };
    let jobs = text.parse().map(NonZeroUsize::get);
    jobs.with_context(|| format!("{JOBS} must be a positive number: {text:?}"))
}

/// Returns the value of an environment variable. An empty value counts as none.
pub(super) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reports a scenario that this machine cannot run. That is a failure on CI, where everything is
/// installed.
fn skip(reason: &str, is_ci: bool) -> Result<Completion, Failed> {
    if is_ci {
        return Err(format!("SKIPPED, which fails with CI=true: {reason}").into());
    }
    Ok(Completion::ignored_with(format!("SKIPPED: {reason}")))
}

impl Suite {
    fn trial(self: &Arc<Self>, entry: Entry) -> Trial {
        let suite = Arc::clone(self);
        Trial::ignorable_test(entry.name(), move || suite.run(&entry))
            .with_ignored_flag(entry.mode == Mode::Ignored)
    }

    fn run(&self, entry: &Entry) -> Result<Completion, Failed> {
        if let Some(input) = entry.scenario.missing_input() {
            let reason = format!("SKIPPED: {input} is not set");
            return Ok(Completion::ignored_with(reason));
        }
        let is_parallel = entry.mode == Mode::Parallel && self.jobs > 1;
        let _shared = is_parallel.then(|| self.machine.read());
        let _exclusive = (!is_parallel).then(|| self.machine.write());
        if let Err(reason) = entry.scenario.check_runnable() {
            let is_ci = variable("CI").is_some_and(|ci| ci == "true");
            return skip(&format!("{reason:#}"), is_ci);
        }
        match self.run_process(entry, is_parallel) {
            Ok(()) => Ok(Completion::Completed),
            Err(error) => Err(format!("{error:#}").into()),
        }
    }

    /// Runs a scenario in a new namespace. The output of a parallel scenario is printed at its end.
    fn run_process(&self, entry: &Entry, is_parallel: bool) -> Result<()> {
        let (name, scratch) = (entry.name(), new_scratch()?);
        let folder = scratch.path().display().to_string();
        // Printed first, because Ctrl-C ends this process and leaves the folder.
        println!("\n---- {name} (in {folder})");
        let mut command = netns::command_inside()?;
        command.env(SCENARIO, &name).env(SCRATCH, &folder);
        command.env(SEED, self.seed.to_string());
        let begin = Instant::now();
        let mut output = String::new();
        let succeeded = follow(command, |line| {
            if !is_parallel {
                println!("{line}");
            }
            if let Some(figure) = line.trim_start().strip_prefix(MEASURED) {
                let mut figures = self.figures.lock().unwrap_or_else(PoisonError::into_inner);
                figures.push(format!("{}: {figure}", entry.group));
            }
            output.extend([line, "\n"]);
        })?;
        let verdict = if succeeded { "ok  " } else { "FAIL" };
        let took = begin.elapsed().as_secs_f64();
        let delayed = if is_parallel { output.as_str() } else { "" };
        println!("{delayed}{verdict} {name} ({took:.1} s)");
        keep_unless(succeeded, scratch);
        ensure!(succeeded, "{output}data and logs are kept in {folder}");
        Ok(())
    }
}

/// Runs a command and passes each line of both its outputs to `on_line`. Returns true if the command
/// succeeds.
fn follow(mut command: Command, mut on_line: impl FnMut(&str)) -> Result<bool> {
    let (reader, writer) = io::pipe()?;
    command.stdin(Stdio::null());
    command.stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().context("start the scenario")?;
    // The pipe ends only when this process has closed its own writing ends.
    drop(command);
    for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
        on_line(&String::from_utf8_lossy(&line));
    }
    Ok(child.wait()?.success())
}

#[cfg(test)]
mod tests {
    use std::{future, time::Duration};

    use super::*;
    use crate::program::Program;

    fn scenario(claim: &'static str, needs: &'static [Program]) -> Scenario {
        Scenario::new(
            claim,
            Duration::ZERO,
            needs,
            |_| Box::pin(future::pending()),
        )
    }

    fn names(only: Option<&str>) -> Result<Vec<String>> {
        let first = Group::new("first")
            .ignored([scenario("long", &[])])
            .alone([scenario("timed", &[])]);
        let second = Group::new("second").parallel([scenario("waiting", &[])]);
        let entries = entries(vec![first, second], only)?;
        Ok(entries.iter().map(Entry::name).collect())
    }

    #[test]
    fn parallel_scenarios_run_first() {
        let expected = ["second::waiting", "first::timed", "first::long"];
        assert_eq!(names(None).unwrap(), expected);
    }

    #[test]
    fn an_unknown_group_is_refused_with_the_known_groups() {
        assert_eq!(names(Some("second")).unwrap(), ["second::waiting"]);
        let error = names(Some("third")).unwrap_err().to_string();
        assert_eq!(error, "no group `third` among: first, second");
    }

    #[test]
    fn only_the_programs_of_runnable_scenarios_are_installed() {
        let scenarios = [
            scenario("one", &[Program::Server, Program::Caddy, Program::Ark]),
            scenario("two", &[Program::Keycloak]).with_input("HYDRASCALE_NEVER_SET"),
        ];
        assert_eq!(setup_commands(&scenarios), [".ci/clients"].into());
    }

    #[test]
    fn a_missing_program_fails_only_on_ci() {
        assert!(skip("missing", true).is_err());
        let skipped = skip("missing", false);
        assert!(matches!(skipped, Ok(Completion::Ignored { .. })));
    }

    #[test]
    fn a_failed_process_is_reported_with_both_outputs() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo step; echo cause >&2; exit 1"]);
        let mut lines = Vec::new();
        assert!(!follow(command, |line| lines.push(line.to_owned())).unwrap());
        assert_eq!(lines, ["step", "cause"]);
    }
}
