//! Runs all attacks with production timers, and prints their table.
//!
//! The argument is a directory for the rows. An attack that has a row there is not run again.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command")]

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use std::{env, fs};

use anyhow::Result;
use futures::FutureExt as _;
use hydrascale_chaos_tests::attack::{self, ATTACKS, TABLE_HEAD};
use hydrascale_chaos_tests::results;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, runner};
use serde_json::json;

/// Duration of each of the two runs of an attack.
const DURATION: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    let Some(dir) = env::args_os().nth(1).map(PathBuf::from) else {
        eprintln!("usage: hs-attack DIR");
        return ExitCode::FAILURE;
    };
    runner::alone("hs-attack", 0, |context| run_all(context, dir).boxed_local())
}

async fn run_all(context: Context, dir: PathBuf) -> Result<ExitCode> {
    attack::set_up_sources()?;
    fs::create_dir_all(&dir)?;
    let mut table = TABLE_HEAD.to_owned();
    let mut failures = Vec::new();
    for attack in ATTACKS {
        let name = format!("{}-{}", attack.name.replace([' ', '/'], "-"), attack.port);
        let file = dir.join(&name);
        if !file.exists() {
            runner::wait_until_alone().await?;
            let context = context.in_subdir(&name)?;
            match attack::run(&context, attack, Options::PRODUCTION, DURATION).await {
                Ok(figures) => {
                    context.step(figures.row(attack).trim_end());
                    fs::write(&file, figures.row(attack))?;
                    fs::remove_dir_all(context.scratch())?;
                }
                Err(error) => {
                    eprintln!("{name} FAILED: {error:#}");
                    failures.push(format!("{name}: {error:#}"));
                }
            }
        }
        table += &fs::read_to_string(file).unwrap_or_default();
    }
    print!("{table}");
    // The directory of the executable has the name of its build, such as `release` or `debug`.
    let server = Program::Server.path();
    let build = server.iter().nth_back(1).map(OsStr::to_string_lossy);
    results::write("attacks", &json!({"build": build, "table": table, "failures": failures}))?;
    Ok(ExitCode::from(u8::from(!failures.is_empty())))
}
