//! Gate on costs that do not depend on the machine: instructions, allocations, bytes, and their
//! growth with the number of nodes. Run it with `make gate`; `benches/DESIGN.md` explains it.
//!
//! The program starts itself under callgrind to run the workloads, and compares the result with a
//! file of expected figures.

#![expect(clippy::print_stdout, reason = "a program that prints figures")]

mod callgrind;
mod compare;
mod figures;
mod meter;
mod workloads;

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use hydrascale_company::Company;

use self::figures::{Figures, Metric};
use self::meter::Section;

/// Compare the costs of the server's workloads with expected figures
#[derive(Parser)]
struct Arguments {
    /// File of the expected figures
    #[arg(required_unless_present = "workloads")]
    expected: Option<PathBuf>,
    /// Replace the expected figures by the measured ones
    #[arg(long)]
    update: bool,
    /// Keep the profile of each workload in this directory, for callgrind_annotate
    #[arg(long, value_name = "DIR")]
    profiles: Option<PathBuf>,
    /// Number of nodes of the company, up to 3,000; only the default has expected figures
    #[arg(long, value_name = "NODES", default_value_t = 200)]
    company: usize,
    /// Only run the workloads, and print their sections as JSON
    #[arg(long, hide = true, conflicts_with = "expected")]
    workloads: bool,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let Some(file) = arguments.expected else {
        println!("{}", serde_json::to_string(&workloads::run(Company::new(arguments.company))?)?);
        return Ok(());
    };
    let measured = if callgrind::is_installed() {
        measure(arguments.profiles.as_deref(), arguments.company)?
    } else {
        let missing = "valgrind is missing: run `.ci/tools valgrind` to install it";
        let on_ci = env::var("CI").is_ok_and(|ci| ci == "true");
        ensure!(!on_ci && !arguments.update, missing);
        println!("instructions SKIPPED: {missing}");
        Figures::of("without valgrind".to_owned(), &run_workloads(&[], arguments.company)?)
    };
    print!("{measured}");
    if arguments.update {
        measured.write(&file)?;
    }
    check(&Figures::read(&file)?, &measured)
}

/// Runs the workloads in a child process, under the program with this command line if there is one.
fn run_workloads(wrapper: &[String], company: usize) -> Result<Vec<Section>> {
    // The server limits concurrent work by the number of processors, so the child gets one.
    let status = std::fs::read_to_string("/proc/self/status")?;
    let processor = status
        .split_once("Cpus_allowed_list:")
        .and_then(|(_, list)| list.trim().split(['-', ',', '\n']).next())
        .context("/proc/self/status lists no processor")?;
    let mut child = Command::new("taskset");
    child.args(["--cpu-list", processor]).args(wrapper);
    let sections = stdout(
        child.arg(env::current_exe()?).args(["--workloads", &format!("--company={company}")]),
    )?;
    Ok(serde_json::from_str(&sections)?)
}

/// Runs the workloads under callgrind; keeps their profiles in the given directory.
fn measure(profiles: Option<&Path>, company: usize) -> Result<Figures> {
    let dir = tempfile::tempdir()?;
    let mut sections = run_workloads(&callgrind::command_line(dir.path()), company)?;
    for (index, section) in sections.iter_mut().enumerate() {
        let profile = callgrind::profile(dir.path(), index)?;
        let instructions = callgrind::instructions(&profile)?;
        section.costs.insert(Metric::Instructions, instructions);
        if let Some(profiles) = profiles {
            std::fs::create_dir_all(profiles)?;
            let name = format!("{}.{}", section.workload, section.n);
            std::fs::write(profiles.join(name), profile)?;
        }
    }
    Ok(Figures::of(platform()?, &sections))
}

/// Describes everything apart from the sources that determines the number of instructions.
fn platform() -> Result<String> {
    let rustc = stdout(Command::new("rustc").arg("--version"))?;
    let profile = match cfg!(debug_assertions) {
        true => "dev",
        false => "release",
    };
    let processor = callgrind::processor();
    Ok(format!("{}, {profile}, {processor}", rustc.trim()))
}

/// Runs a program and returns its standard output.
fn stdout(command: &mut Command) -> Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Prints the differences from the expected figures; fails if one is a regression.
fn check(expected: &Figures, measured: &Figures) -> Result<()> {
    if expected.platform != measured.platform {
        println!(
            "instructions SKIPPED: the expected ones are for \"{}\", this is \"{}\"",
            expected.platform, measured.platform
        );
    }
    let mut verdict = compare::with_expected(expected, measured);
    let growth = compare::excessive_growth(measured, workloads::exponent_max);
    verdict.failures.extend(growth);
    for improvement in &verdict.improvements {
        println!("improved: {improvement}; record it with `make gate UPDATE=1`");
    }
    ensure!(
        verdict.failures.is_empty(),
        "costs have increased:\n  {}\nFind the cause with `make gate PROFILES=directory` and \
         callgrind_annotate. If the cost is intended, run `make gate UPDATE=1` (exponents are in \
         benches/gate/workloads.rs) and give the reason in the commit message.",
        verdict.failures.join("\n  ")
    );
    println!("cost-gate: passed");
    Ok(())
}
