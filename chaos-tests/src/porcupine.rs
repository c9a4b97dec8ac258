//! Second opinion on linearizability: the Go program in `porcupine/` reads the history file itself.

use std::{env, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::program::Program;
use serde::Deserialize;

use crate::{checker::Verdict, history, summary::Summary};

/// Name of this checker in summaries.
pub(crate) const NAME: &str = "porcupine";

/// One line of the program's output.
#[derive(Deserialize)]
struct Register {
    register: String,
    operations: usize,
    result: Found,
}

/// `porcupine.CheckResult`.
#[derive(Deserialize)]
enum Found {
    Ok,
    Illegal,
    Unknown,
}

/// Checks a history file with all checkers and with Porcupine. If Porcupine finds a violation, its
/// picture is written beside the file.
pub fn summarize(file: &Path) -> Result<Summary> {
    let history =
        history::read(file).with_context(|| format!("read history {}", file.display()))?;
    let summary = Summary::of(&history);
    if let Some(missing) = Program::Porcupine.missing() {
        ensure!(env::var_os("CI").is_none(), "missing: {missing}");
        println!("SKIPPED the check with Porcupine; missing: {missing}");
        return Ok(summary);
    }
    let picture = file.with_extension("html");
    let mut command = Command::new(Program::Porcupine.path());
    let done = command.arg(file).arg(&picture).output();
    let done = done.context("start Porcupine")?;
    let errors = String::from_utf8_lossy(&done.stderr);
    ensure!(
        done.status.success(),
        "Porcupine: {}: {errors}",
        done.status
    );
    Ok(summary.with_porcupine(verdict(&done.stdout, &picture)?))
}

fn verdict(output: &[u8], picture: &Path) -> Result<Verdict> {
    let registers = serde_json::Deserializer::from_slice(output).into_iter();
    let registers: Result<Vec<Register>, _> = registers.collect();
    let registers = registers.context("parse the output of Porcupine")?;
    let verdicts = registers.iter().map(|one| match one.result {
        Found::Ok => Verdict::Holds(one.operations),
        Found::Illegal => Verdict::Violated(format!(
            "register {} is not linearizable; see {}",
            one.register,
            picture.display()
        )),
        Found::Unknown => Verdict::GaveUp(format!("register {}: time limit", one.register)),
    });
    Ok(Verdict::of_all(verdicts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_register_decides() {
        let of = |results: &[&str]| {
            let line = |it| format!(r#"{{"register":"k","operations":2,"result":"{it}"}}"#);
            let lines: Vec<String> = results.iter().map(line).collect();
            verdict(lines.join("\n").as_bytes(), Path::new("h.html")).map(|it| it.to_string())
        };
        assert_eq!(of(&["Ok", "Ok"]).unwrap(), "holds (4)");
        assert!(of(&["Ok", "Unknown"]).unwrap().starts_with("GAVE UP"));
        assert!(of(&["Unknown", "Illegal"]).unwrap().ends_with("h.html"));
        assert!(of(&["Other"]).is_err());
    }
}
