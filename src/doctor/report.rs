//! Findings of the checks, and their output.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use clap::ValueEnum;
use hydrascale_findings::FindingCode;
pub(crate) use hydrascale_findings::Severity;
use serde::Serialize;

/// Maximum length of a text in characters. It may quote the answer of another server.
const TEXT_CHARS_MAX: usize = 2000;

/// Subject of a finding, in the order of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Check {
    Configuration,
    Files,
    Ports,
    Cluster,
    Policy,
    Names,
    ServerUrl,
    Certificates,
    #[serde(rename = "port-80")]
    #[value(name = "port-80")]
    Port80,
    Balancer,
    Relays,
    Stun,
    Clock,
    Disk,
    Backups,
    IdentityProvider,
}

impl Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |possible| possible.get_name()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) check: Check,
    /// Code and subject are set for the findings that replicas report too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<FindingCode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
    pub(crate) severity: Severity,
    pub(crate) problem: String,
    /// `None` for a line of `configtest` or `policy check`, which contains its remedy.
    pub(crate) remedy: Option<String>,
    /// Check on this host that looks for the same problem.
    #[serde(skip)]
    repeats: Option<Check>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    pub(crate) findings: Vec<Finding>,
    /// Checks that ran completely; set by [`Self::finish`].
    pub(crate) checked: Vec<Check>,
    /// Reasons why checks could not run, or only in part.
    pub(crate) not_checked: BTreeMap<Check, String>,
}

impl Report {
    pub(crate) fn error(&mut self, check: Check, problem: impl Display, remedy: impl Display) {
        self.add(check, Severity::Error, &problem, Some(&remedy));
    }

    pub(crate) fn warn(&mut self, check: Check, problem: impl Display, remedy: impl Display) {
        self.add(check, Severity::Warning, &problem, Some(&remedy));
    }

    /// Adds a line of another command, which contains its remedy.
    pub(crate) fn quote(&mut self, check: Check, severity: Severity, line: impl Display) {
        self.add(check, severity, &line, None);
    }

    /// Adds a finding of a replica or of its probes. `repeats` is a check that may replace it.
    pub(crate) fn include(
        &mut self,
        check: Check,
        finding: &hydrascale_findings::Finding,
        repeats: Option<Check>,
    ) {
        self.push(Finding {
            check,
            code: Some(finding.code),
            subject: Some(one_line(&finding.subject)),
            severity: finding.severity,
            problem: one_line(&finding.problem),
            remedy: (!finding.remedy.is_empty()).then(|| one_line(&finding.remedy)),
            repeats,
        });
    }

    fn add(
        &mut self,
        check: Check,
        severity: Severity,
        problem: &dyn Display,
        remedy: Option<&dyn Display>,
    ) {
        self.push(Finding {
            check,
            code: None,
            subject: None,
            severity,
            problem: one_line(problem),
            remedy: remedy.map(one_line),
            repeats: None,
        });
    }

    fn push(&mut self, finding: Finding) {
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    /// Records why checks did not run. The first reason of a check is kept.
    pub(crate) fn skip(&mut self, checks: &[Check], reason: impl Display) {
        for check in checks {
            let entry = self.not_checked.entry(*check);
            entry.or_insert_with(|| one_line(&reason));
        }
    }

    pub(crate) fn merge(&mut self, other: Self) {
        other.findings.into_iter().for_each(|finding| self.push(finding));
        for (check, reason) in other.not_checked {
            self.skip(&[check], reason);
        }
    }

    /// Sorts the findings, and removes those of the `ignored` checks and those warnings of the
    /// cluster that repeat a finding on this host.
    pub(crate) fn finish(&mut self, ignored: &[Check]) {
        // A file that was fixed but not reloaded passes the check, while the replica has the problem.
        let is_file_valid = self.findings.iter().all(|found| found.check != Check::Configuration);
        let replaces = |check| match check == Check::Configuration {
            true => !is_file_valid,
            false => !self.not_checked.contains_key(&check),
        };
        let findings = &mut self.findings;
        findings.retain(|found| !found.repeats.is_some_and(replaces));
        findings.retain(|finding| !ignored.contains(&finding.check));
        self.findings.sort_by_key(|finding| finding.check);
        self.skip(ignored, "--skip");
        let all = Check::value_variants().iter().copied();
        self.checked = all.filter(|check| !self.not_checked.contains_key(check)).collect();
    }

    /// Returns the numbers of the findings; `None` if there are none.
    pub(crate) fn found(&self) -> Option<Found> {
        let errors =
            self.findings.iter().filter(|finding| finding.severity == Severity::Error).count();
        let warnings = self.findings.len() - errors;
        (!self.findings.is_empty()).then_some(Found { errors, warnings })
    }
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.severity.label(), self.check, self.problem)?;
        match &self.remedy {
            Some(remedy) => write!(f, "\n  Remedy: {remedy}"),
            None => Ok(()),
        }
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in &self.findings {
            writeln!(f, "{finding}\n")?;
        }
        let mut by_reason: BTreeMap<&str, Vec<Check>> = BTreeMap::new();
        for (check, reason) in &self.not_checked {
            by_reason.entry(reason).or_default().push(*check);
        }
        if !self.checked.is_empty() {
            writeln!(f, "Checked: {}", list(&self.checked))?;
        }
        for (reason, checks) in by_reason {
            writeln!(f, "Not checked: {} ({reason})", list(&checks))?;
        }
        match self.found() {
            Some(found) => write!(f, "{found}"),
            None => f.write_str("No problems found"),
        }
    }
}

/// Result of a run with findings, which are already printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Found {} and {}", count(self.errors, "error"), count(self.warnings, "warning"))]
pub struct Found {
    errors: usize,
    warnings: usize,
}

impl Found {
    /// Returns 1 if there are errors, and 2 if there are only warnings.
    pub const fn exit_code(self) -> u8 {
        if self.errors > 0 { 1 } else { 2 }
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns the items, separated by commas.
pub(crate) fn list(items: &[impl Display]) -> String {
    let texts: Vec<String> = items.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

/// Removes control characters, with which another server could write to the operator's terminal.
fn one_line(text: &dyn Display) -> String {
    let text = text.to_string().replace(char::is_control, " ");
    text.chars().take(TEXT_CHARS_MAX).collect()
}
