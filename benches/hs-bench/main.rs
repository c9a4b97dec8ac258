//! Benchmarks for `benches/README.md`: the server beside an earlier version and its peers.
//! Each row has its own module; `benches/DESIGN.md` explains the figures.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the program writes its measurements to standard output"
)]

mod arguments;
mod bench;
mod budget;
mod burst;
mod calls;
mod ci_node;
mod etcd;
mod failover;
mod headscale;
mod prober;
mod profile;
mod reconnect;
mod regions;
mod registrations;
mod relay;
mod report;
mod results;
mod revoker;
mod rows;
mod scale;
mod small;
mod tailnets;

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser as _;
use futures::FutureExt as _;
use hydrascale_kit::load::raise_open_files_limit;
use hydrascale_kit::network::netns;
use hydrascale_kit::{Context, runner};

use self::arguments::{Arguments, Command};
use self::bench::Bench;

/// The server's allocator. The system's takes a seventh of the CPU time of a fleet that reconnects.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    run(Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("hs-bench: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(arguments: Arguments) -> Result<ExitCode> {
    if let Some(command) = &arguments.command {
        match command {
            Command::Report { file } => report::run(arguments.results.as_deref(), file.as_deref())?,
            Command::Part => scale::serve_part()?,
        }
        return Ok(ExitCode::SUCCESS);
    }
    arguments.check()?;
    Ok(runner::alone("hs-bench", rand::random(), |context| {
        measure(context, arguments).boxed_local()
    }))
}

/// Runs the selected rows. A row that fails does not stop the others.
async fn measure(context: Context, arguments: Arguments) -> Result<ExitCode> {
    raise_open_files_limit()?;
    netns::skip_time_wait()?;
    let selected = arguments.selected();
    let part = arguments.part;
    let bench = Bench::new(context, arguments)?;
    if let Some(measure) = part {
        return regions::serve_part(&bench, measure).await.map(|()| ExitCode::SUCCESS);
    }
    let mut failed = Vec::new();
    for row in selected {
        let name = row.name;
        println!("---- {name}");
        if let Err(error) = (row.run)(&bench).await {
            println!("FAIL {name}: {error:#}");
            bench.keep_dir();
            failed.push(name);
        }
    }
    if !failed.is_empty() {
        bail!("failed rows: {}", failed.join(", "));
    }
    Ok(ExitCode::SUCCESS)
}
