//! Fault runs: `chaos run` performs a run, `chaos check` checks the history of an earlier one.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the command writes its results to standard output"
)]

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Parser, Subcommand};
use futures::FutureExt as _;
use hydrascale_chaos_tests::{
    checker::porcupine,
    history,
    nemesis::Nemesis,
    run::{self, Plan, series::Series},
    soak, steady,
    summary::{Conclusion, Summary},
    workload::Workload,
};
use hydrascale_kit::runner;

/// Run fault injection tests on a cluster of real replicas in a private network namespace. Exit
/// codes: 0 if the run is green, 1 if it is red, 2 if it is void, 3 if a checker gave up, 4 if
/// the arguments or the history are invalid, or the harness failed.
#[derive(Parser)]
#[command(name = "chaos")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a workload while faults are injected, then check its history.
    Run(RunArguments),
    /// Perform a series of runs; an interrupted series continues. Exits with 0 if all runs are
    /// green.
    Long(LongArguments),
    /// Keep a cluster under steady churn without faults, and check that its resources level off.
    Soak {
        /// Duration in seconds. Retention needs most of an hour, so a short soak is void.
        #[arg(long, default_value_t = 7200, value_parser = clap::value_parser!(u64).range(60..=604_800))]
        time: u64,
    },
    /// Write on three continents with jitter and 1 % packet loss, and check that there is no election
    /// and no failed write.
    Steady {
        /// Duration in seconds.
        #[arg(long, default_value_t = 3600, value_parser = clap::value_parser!(u64).range(10..=604_800))]
        time: u64,
    },
    /// Check an existing history without starting a cluster.
    Check {
        /// History file written by `run`.
        history: PathBuf,
    },
}

#[derive(Args)]
struct LongArguments {
    /// Directory for the state of the series and for histories of runs that are not green.
    #[arg(long)]
    dir: PathBuf,
    /// Number of runs, each of about two minutes. A void run does not count.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    runs: u64,
    /// Seed of the first run; each further run uses the next number.
    #[arg(long, default_value_t = 1000)]
    seed: u64,
    /// Number of runs at once. Each run needs about one processor.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

#[derive(Args)]
struct RunArguments {
    /// Workloads that the clients perform.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "all")]
    workload: Vec<Workload>,
    /// Kinds of faults to inject, in turn.
    #[arg(long, value_enum, value_delimiter = ',', required = true)]
    nemesis: Vec<Nemesis>,
    /// Duration of fault injection in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(5..=86_400))]
    time: u64,
    /// Seed for random decisions; the run prints it.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of voting replicas.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=5))]
    voters: u8,
    /// Factor for Raft's timers (`cluster.raft.timing_multiplier`).
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10))]
    timing_multiplier: u32,
    /// Place the replicas on three continents, with jitter and 1 % packet loss between them.
    #[arg(long)]
    sites: bool,
    /// New file for the history. Without it, the history is kept only if the run is not green.
    #[arg(long)]
    history: Option<PathBuf>,
}

fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() => {
            eprint!("{error}");
            return ExitCode::from(runner::HARNESS_FAILED);
        }
        Err(help) => help.exit(),
    };
    let done = match cli.command {
        Command::Check { history } => check_history(&history),
        Command::Run(arguments) => Ok(fault_run(&arguments)),
        Command::Soak { time } => Ok(soak(Duration::from_secs(time))),
        Command::Steady { time } => Ok(steady(Duration::from_secs(time))),
        Command::Long(arguments) => series(arguments),
    };
    done.unwrap_or_else(|error| {
        eprintln!("chaos: {error:#}");
        ExitCode::from(runner::HARNESS_FAILED)
    })
}

fn fault_run(arguments: &RunArguments) -> ExitCode {
    let plan = Plan {
        workloads: arguments.workload.clone(),
        nemeses: arguments.nemesis.clone(),
        time: Duration::from_secs(arguments.time),
        seed: arguments.seed.unwrap_or_else(|| u64::from(rand::random::<u32>())),
        voters: usize::from(arguments.voters),
        timing_multiplier: arguments.timing_multiplier,
        sites: arguments.sites,
    };
    let history = arguments.history.clone();
    runner::alone("chaos", plan.seed, move |context| {
        async move {
            let file = history.unwrap_or_else(|| context.scratch().join("history.jsonl"));
            ensure!(
                !file.exists(),
                "history file {} already exists; choose a new file",
                file.display()
            );
            porcupine::check_installed()?;
            run::run(&context, &plan, &file).await?;
            check_history(&file)
        }
        .boxed_local()
    })
}

fn series(arguments: LongArguments) -> Result<ExitCode> {
    let series = Series {
        dir: arguments.dir,
        runs: arguments.runs,
        seed: arguments.seed,
        jobs: arguments.jobs,
    };
    let all_green = series.run()?;
    Ok(if all_green { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn soak(time: Duration) -> ExitCode {
    runner::alone("soak", u64::from(rand::random::<u32>()), move |context| {
        async move { Ok(exit_code(&soak::run(&context, time).await?)) }.boxed_local()
    })
}

fn steady(time: Duration) -> ExitCode {
    runner::alone("steady", u64::from(rand::random::<u32>()), move |context| {
        async move { Ok(exit_code(&steady::run(&context, time).await?)) }.boxed_local()
    })
}

fn check_history(file: &Path) -> Result<ExitCode> {
    let read = history::read(file).with_context(|| format!("read history {}", file.display()))?;
    let summary = Summary::of(&read, porcupine::check(file)?);
    for row in summary.connections() {
        println!(
            "     {}, {:?}: longest {} ms, limit {} ms",
            row.nemesis, row.measure, row.longest_ms, row.bound_ms
        );
    }
    println!("{summary}");
    Ok(exit_code(&summary.conclusion()))
}

fn exit_code(conclusion: &Conclusion) -> ExitCode {
    ExitCode::from(match conclusion {
        Conclusion::Green => 0,
        Conclusion::Red => 1,
        Conclusion::Void(_) => 2,
        Conclusion::Unclear => 3,
    })
}
