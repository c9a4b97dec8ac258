//! Results of one commit: a file with one JSON object per sample and line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::program::cache_dir;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::bench::{Sample, Side};

/// Default directory, below the cache directory.
const DIR: &str = "bench";
/// Suffix of the commit if the work tree differs from it.
const DIRTY: &str = "-dirty";

/// Line of the file: a [`Sample`] and its circumstances.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) workload: String,
    pub(crate) n: usize,
    pub(crate) side: Side,
    pub(crate) pair: usize,
    pub(crate) metric: String,
    pub(crate) value: f64,
    pub(crate) unit: String,
    pub(crate) commit: String,
    /// End of the pair in RFC 3339; equal for all its samples.
    pub(crate) date: String,
    /// Load average of the last minute at that time. It includes the benchmark itself.
    pub(crate) load_average: f64,
    /// True if the work tree was dirty or options shortened the run. Such a pair is measured again.
    pub(crate) trial: bool,
}

/// Results of the commit that is checked out.
pub(crate) struct Results {
    dir: PathBuf,
    commit: String,
    /// Content of the file when it was opened.
    records: Vec<Record>,
}

impl Results {
    /// Reads the existing results in `dir`, or else in the default directory.
    pub(crate) fn open(dir: Option<&Path>) -> Result<Self> {
        let dir = dir.map_or_else(|| cache_dir().join(DIR), Path::to_owned);
        fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        let mut commit = git(&["rev-parse", "--short=7", "HEAD"])?;
        if !git(&["status", "--porcelain"])?.is_empty() {
            commit += DIRTY;
        }
        let mut results = Self { dir, commit, records: Vec::new() };
        results.records = read(&results.file())?;
        Ok(results)
    }

    /// Returns the directory of the file.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the path of the file, which may not exist.
    pub(crate) fn file(&self) -> PathBuf {
        self.dir.join(format!("{}.jsonl", self.commit))
    }

    /// Returns true if the work tree differs from the commit.
    pub(crate) fn is_dirty(&self) -> bool {
        self.commit.ends_with(DIRTY)
    }

    /// Returns true if an earlier run measured this pair, other than as a trial.
    pub(crate) fn has_pair(&self, workload: &str, n: usize, pair: usize) -> bool {
        let mut regular = self.records.iter().filter(|record| !record.trial);
        regular.any(|record| record.workload == workload && (record.n, record.pair) == (n, pair))
    }

    /// Appends the samples of one pair with one write.
    pub(crate) fn append(&self, pair: usize, samples: &[Sample], trial: bool) -> Result<()> {
        let date = OffsetDateTime::now_utc().format(&Rfc3339)?;
        let load_average = load_average()?;
        let mut lines = String::new();
        for sample in samples {
            ensure!(sample.value.is_finite(), "invalid value in {sample:?}");
            lines += &serde_json::to_string(&Record {
                workload: sample.workload.to_owned(),
                n: sample.n,
                side: sample.side,
                pair,
                metric: sample.metric.to_owned(),
                value: sample.value,
                unit: sample.unit.to_owned(),
                commit: self.commit.clone(),
                date: date.clone(),
                load_average,
                trial,
            })?;
            lines.push('\n');
        }
        let path = self.file();
        let file = File::options().create(true).append(true).open(&path);
        file.and_then(|mut file| file.write_all(lines.as_bytes()))
            .with_context(|| format!("write {}", path.display()))
    }
}

/// Returns the valid records of a file; none if it does not exist.
pub(crate) fn read(file: &Path) -> Result<Vec<Record>> {
    let text = match fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.with_context(|| format!("read {}", file.display()))?,
    };
    let records = serde_json::Deserializer::from_str(&text)
        .into_iter()
        .collect::<Result<Vec<Record>, _>>()
        .with_context(|| format!("parse {}", file.display()))?;
    Ok(without_repeated(&records))
}

/// Keeps one run of each pair, so that a ratio never mixes two runs: the last regular one, or, in
/// a workload without regular runs, the last trial.
fn without_repeated(records: &[Record]) -> Vec<Record> {
    let key =
        |record: &Record| (record.workload.clone(), record.n, record.metric.clone(), record.pair);
    let (trials, regular): (Vec<&Record>, Vec<&Record>) =
        records.iter().partition(|record| record.trial);
    let mut dates = BTreeMap::new();
    let measured: BTreeSet<&String> = regular.iter().map(|record| &record.workload).collect();
    let trials = trials.into_iter().filter(|record| !measured.contains(&record.workload));
    for record in trials.chain(regular) {
        dates.insert(key(record), &record.date);
    }
    let is_kept = |record: &&Record| dates.get(&key(record)) == Some(&&record.date);
    records.iter().filter(is_kept).cloned().collect()
}

fn load_average() -> Result<f64> {
    let text = fs::read_to_string("/proc/loadavg")?;
    let first = text.split_whitespace().next().unwrap_or_default();
    first.parse().context("parse /proc/loadavg")
}

fn git(words: &[&str]) -> Result<String> {
    let done = Command::new("git").args(words).output().context("run git")?;
    ensure!(
        done.status.success(),
        "cannot find the commit: {}; run hs-bench inside a checkout",
        String::from_utf8_lossy(&done.stderr).trim()
    );
    Ok(String::from_utf8(done.stdout)?.trim().to_owned())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    #[test]
    fn a_repeated_pair_replaces_all_sides_of_a_trial() {
        let old = [Side::Current, Side::Baseline].map(|side| run("monday", true, side));
        let new = run("tuesday", true, Side::Current);
        let all = [old.as_slice(), std::slice::from_ref(&new)].concat();
        assert_eq!(without_repeated(&all), [new]);
    }

    #[test]
    fn a_trial_does_not_replace_a_regular_pair() {
        let regular = run("monday", false, Side::Current);
        let trial = run("tuesday", true, Side::Current);
        let other_size = Record { n: 20, ..trial.clone() };
        assert_eq!(without_repeated(&[regular.clone(), trial, other_size]), [regular]);
    }

    fn run(date: &str, trial: bool, side: Side) -> Record {
        Record { date: date.to_owned(), trial, ..record(10, side, 0, 1.0) }
    }

    /// Returns a record of the metric `cpu` of the workload `reconnect`.
    pub(crate) fn record(n: usize, side: Side, pair: usize, value: f64) -> Record {
        Record {
            workload: "reconnect".to_owned(),
            n,
            side,
            pair,
            metric: "cpu".to_owned(),
            value,
            unit: "s".to_owned(),
            commit: "1234567".to_owned(),
            date: String::new(),
            load_average: 0.0,
            trial: false,
        }
    }
}
