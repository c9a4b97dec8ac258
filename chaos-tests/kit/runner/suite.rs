//! The part of the runner outside the namespace. It lists and selects scenarios with the arguments
//! of libtest, so that cargo-nextest can schedule them, and starts each in a namespace.

use std::{
    env,
    fs::{self, File},
    io::Write as _,
    path::Path,
    process::{ExitCode, Stdio},
    sync::LazyLock,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::ValueEnum as _;
use libtest_mimic::{Arguments, Completion, Failed, Trial};

use super::scenario::{Entry, Group, Scenario, Tier};
use super::{ERROR_FILE, SCENARIO, SCRATCH, SEED, keep_unless, new_scratch, seed};
use crate::network::netns;

/// Environment variable for the tiers that run, such as `test,ci`. The scenarios of the other tiers
/// are ignored.
const TIERS: &str = "HYDRASCALE_TIERS";
/// Environment variable that runs no scenario, and prints a line for each scenario of the tiers:
/// its name, its tools and the reason why it is skipped, separated by tabs.
const DESCRIBE: &str = "HYDRASCALE_CHAOS_DESCRIBE";
/// Environment variable for the directory in which scenarios record their times and failures.
const RECORDS: &str = "HYDRASCALE_TEST_RECORDS";
/// Number of lines of an error that the summary of a test run shows.
const ERROR_LINES: usize = 6;

pub(super) fn run(groups: Vec<Group>) -> Result<ExitCode> {
    let mut arguments = Arguments::from_args();
    // Only cargo-nextest runs scenarios side by side, because it also runs some of them alone.
    arguments.test_threads = Some(1);
    let tiers = tiers(&variable(TIERS).unwrap_or_default())?;
    let entries = groups.into_iter().flat_map(|group| group.entries);
    if variable(DESCRIBE).is_some() {
        for entry in entries.filter(|entry| tiers.contains(&entry.tier)) {
            println!("{}", description(&entry));
        }
        return Ok(ExitCode::SUCCESS);
    }
    let trials = entries.map(|entry| {
        // cargo-nextest would count a test that skips itself as passed.
        let is_skipped = || arguments.list && skip_reason(&entry.scenario, is_ci()).is_some();
        let is_ignored = !tiers.contains(&entry.tier) || is_skipped();
        Trial::ignorable_test(entry.name(), move || trial(&entry)).with_ignored_flag(is_ignored)
    });
    Ok(libtest_mimic::run(&arguments, trials.collect()).exit_code())
}

fn tiers(names: &str) -> Result<Vec<Tier>> {
    let tier = |name| {
        let unknown =
            |_| anyhow!("{TIERS}: no tier {name:?}; use test, ci, release, weekly or on-request");
        Tier::from_str(name, false).map_err(unknown)
    };
    names.split_terminator(',').map(tier).collect()
}

fn description(entry: &Entry) -> String {
    let scenario = &entry.scenario;
    let needs = scenario.needs.iter().filter(|_| missing_input(scenario).is_none());
    let tools: Vec<_> = needs.filter_map(|program| program.tool()).collect();
    let skipped = skip_reason(scenario, is_ci()).unwrap_or_default();
    format!("{}\t{}\t{skipped}", entry.name(), tools.join(" "))
}

/// Returns the reason if a scenario is skipped. CI installs everything, so there only a missing
/// input from outside the repository is a reason.
fn skip_reason(scenario: &Scenario, is_ci: bool) -> Option<String> {
    if let Some(input) = missing_input(scenario) {
        return Some(format!("{input} is not set"));
    }
    obstacle(scenario).filter(|_| !is_ci)
}

fn missing_input(scenario: &Scenario) -> Option<&'static str> {
    scenario.input.filter(|name| variable(name).is_none())
}

/// Returns what this machine lacks for a scenario.
fn obstacle(scenario: &Scenario) -> Option<String> {
    static NAMESPACE: LazyLock<Result<()>> = LazyLock::new(netns::check_available);
    if scenario.needs_root && !rustix::process::geteuid().is_root() {
        return Some("it cannot run in a user namespace; run it as root".to_owned());
    }
    let missing: Vec<_> = scenario.needs.iter().filter_map(|program| program.missing()).collect();
    if !missing.is_empty() {
        return Some(format!("missing: {}", missing.join(", ")));
    }
    NAMESPACE.as_ref().err().map(|error| format!("{error:#}"))
}

fn trial(entry: &Entry) -> Result<Completion, Failed> {
    if let Some(reason) = skip_reason(&entry.scenario, is_ci()) {
        return Ok(Completion::ignored_with(format!("SKIPPED: {reason}")));
    }
    if let Some(obstacle) = obstacle(&entry.scenario) {
        return Err(format!("SKIPPED, which fails with CI=true: {obstacle}").into());
    }
    run_process(&entry.name()).map_err(|error| format!("{error:#}"))?;
    Ok(Completion::Completed)
}

/// Runs a scenario in a new namespace.
fn run_process(name: &str) -> Result<()> {
    let seed = seed()?;
    let scratch = new_scratch()?;
    let place = format!("{SEED}={seed}, logs in {}", scratch.path().display());
    // Printed first, because Ctrl-C stops this process and leaves the directory.
    println!("{place}");
    let mut command = netns::command_inside()?;
    command.env(SCENARIO, name).env(SCRATCH, scratch.path());
    command.env(SEED, seed.to_string()).stdin(Stdio::null());
    let succeeded = command.status().context("start the scenario")?.success();
    let error = fs::read_to_string(scratch.path().join(ERROR_FILE)).unwrap_or_default();
    keep_unless(succeeded, scratch);
    if !succeeded {
        record("failures.tsv", &failure(name, &place, &error))?;
    }
    ensure!(succeeded, "{place}");
    Ok(())
}

/// Returns the record of a failed scenario, with a tab before each further line. It has the start of
/// the error, because the summary is often all that remains of a run on another machine.
fn failure(name: &str, place: &str, error: &str) -> String {
    let lines = error.lines().map(str::trim).filter(|line| !line.is_empty());
    let fields = [name, place].into_iter().chain(lines.take(ERROR_LINES));
    fields.collect::<Vec<_>>().join("\t")
}

/// Appends a line to a file of this test run, if the run keeps records.
pub(super) fn record(file: &str, line: &str) -> Result<()> {
    let Some(dir) = variable(RECORDS) else {
        return Ok(());
    };
    let path = Path::new(&dir).join(file);
    let file = File::options().create(true).append(true).open(&path);
    // One write, so that the lines of parallel scenarios do not mix.
    let written = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
    written.with_context(|| format!("write {}", path.display()))
}

fn is_ci() -> bool {
    variable("CI").is_some_and(|ci| ci == "true")
}

/// Returns the value of an environment variable. An empty value counts as none.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use std::{future, time::Duration};

    use super::*;
    use crate::program::Program;

    fn scenario(needs: &'static [Program]) -> Scenario {
        Scenario::new("claim", Duration::ZERO, needs, |_| Box::pin(future::pending()))
    }

    #[test]
    fn an_unknown_tier_is_refused_with_the_known_tiers() {
        assert_eq!(tiers("ci,on-request").unwrap(), [Tier::Ci, Tier::OnRequest]);
        let error = tiers("test,nightly").unwrap_err().to_string();
        assert!(error.contains("\"nightly\"; use test, ci"), "{error}");
    }

    #[test]
    fn the_name_tells_nextest_that_a_scenario_runs_alone() {
        let group = Group::new("group").ci([scenario(&[]), scenario(&[]).alone("asserts a time")]);
        let names: Vec<_> = group.entries.iter().map(Entry::name).collect();
        assert_eq!(names, ["group::claim", "group::claim [alone]"]);
        assert!(include_str!("../../../.config/nextest.toml").contains("test(~[alone])"));
    }

    #[test]
    fn the_summary_says_why_a_scenario_failed() {
        let error = format!("no leader\n\n{}", "    at a step\n".repeat(100));
        let steps = "\tat a step".repeat(ERROR_LINES - 1);
        let expected = format!("group::claim\tlogs\tno leader{steps}");
        assert_eq!(failure("group::claim", "logs", &error), expected);
        assert_eq!(failure("group::claim", "logs", ""), "group::claim\tlogs");
    }

    #[test]
    fn a_missing_program_is_skipped_except_on_ci() {
        let scenario = scenario(&[Program::ApiClient("never-built")]);
        assert!(skip_reason(&scenario, false).is_some_and(|reason| reason.contains("never-built")));
        assert_eq!(skip_reason(&scenario, true), None);
    }

    #[test]
    fn a_scenario_without_its_input_is_skipped_on_ci_and_needs_no_tool() {
        let scenario = scenario(&[Program::Keycloak]).with_input("HYDRASCALE_NEVER_SET");
        assert!(skip_reason(&scenario, true).is_some());
        let line = description(&Group::new("group").ci([scenario]).entries[0]);
        assert_eq!(line, "group::claim\t\tHYDRASCALE_NEVER_SET is not set");
    }
}
