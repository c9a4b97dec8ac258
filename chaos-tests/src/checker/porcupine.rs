//! Checks that registers are linearizable: every read, write and swap takes effect at one moment
//! between its invocation and its completion. The program in `chaos-tests/porcupine` reads the
//! history file and searches for such an order.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use hydrascale_kit::network::netns::killed_with_parent;
use hydrascale_kit::program::Program;

use super::verdict::Verdict;

/// Fails with the remedy if the program is not installed.
pub fn check_installed() -> Result<()> {
    match Program::Porcupine.missing() {
        Some(missing) => bail!("the check of a history needs {missing}"),
        None => Ok(()),
    }
}

/// Checks every register of a history file.
pub fn check(history: &Path) -> Result<Verdict> {
    check_installed()?;
    let mut porcupine = killed_with_parent(Program::Porcupine.path().join("porcupine"));
    let output = porcupine.arg(history).output().context("start Porcupine")?;
    verdict(output.status.code(), &String::from_utf8_lossy(&output.stdout))
}

fn verdict(code: Option<i32>, output: &str) -> Result<Verdict> {
    let text = output.trim().trim_start_matches("porcupine: ");
    Ok(match code {
        Some(0) => {
            let count = text.split(' ').next().and_then(|count| count.parse().ok());
            Verdict::Holds(count.with_context(|| format!("Porcupine printed no count: {text}"))?)
        }
        Some(1) => Verdict::Violated(text.to_owned()),
        Some(2) => Verdict::NothingSeen,
        Some(3) => Verdict::GaveUp(text.to_owned()),
        _ => bail!("Porcupine failed with the exit code {code:?}: {text}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_success_with_a_count_holds() {
        let green = "porcupine: 30 operations on 2 registers are linearizable\n";
        assert_eq!(verdict(Some(0), green).unwrap(), Verdict::Holds(30));
        assert_eq!(verdict(Some(1), "porcupine: k\n").unwrap(), Verdict::Violated("k".to_owned()));
        assert_eq!(verdict(Some(2), "").unwrap(), Verdict::NothingSeen);
        assert_eq!(verdict(Some(3), "late").unwrap(), Verdict::GaveUp("late".to_owned()));
        for code in [Some(0), Some(4), None] {
            assert!(verdict(code, "").is_err(), "{code:?}");
        }
    }
}
