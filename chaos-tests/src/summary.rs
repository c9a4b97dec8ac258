//! Summary of a fault run. Pure: takes a history and the verdict of Porcupine, and returns one line
//! and a conclusion.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use crate::{
    checker::{
        Verdict, check_all,
        connections::{self, Longest},
        nanos, progress,
    },
    coverage::{self, Exercised},
    history::{FaultPeriod, History, Run},
    nemesis::Nemesis,
    outcome::Outcome,
    workload::Workload,
};

/// Minimum number of successful operations per second of faults. With fewer, the run is void.
const OK_PER_SECOND_MIN: u64 = 2;
/// Time after the end of a fault within which a new leader still counts as its effect: replicas are
/// only queried at intervals.
const LEADER_LATE: Duration = Duration::from_millis(1500);
/// The same for an installed snapshot: a replica that was cut off must be reached again first.
const SNAPSHOT_LATE: Duration = Duration::from_secs(10);
/// Checkers that have observations in every run.
const ALWAYS: [&str; 4] = ["backup", "one-leader", "cluster-time", "replicas-equal"];

/// Conclusion of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// Enough was observed, and no checker found a violation.
    Green,
    /// A checker found a violation.
    Red,
    /// A checker gave up without a result.
    Unclear,
    /// No violation was found, but the run did not do enough to prove anything; with the reason.
    Void(String),
}

/// Results of the checkers for a run, and counts.
#[derive(Clone, Debug)]
pub struct Summary {
    run: Run,
    outcomes: BTreeMap<Outcome, usize>,
    faults: BTreeMap<String, usize>,
    terms: BTreeSet<u64>,
    snapshots: u64,
    commands: BTreeMap<String, Exercised>,
    gap: Option<Duration>,
    connections: Vec<Longest>,
    verdicts: Vec<(&'static str, Verdict)>,
    complete: bool,
    /// Effect that a nemesis should have had and did not.
    missing_effect: Option<String>,
}

impl Summary {
    /// Runs the pure checkers on a history. `linearizable` is the verdict of Porcupine on it.
    pub fn of(history: &History, linearizable: Verdict) -> Self {
        let mut outcomes = BTreeMap::new();
        for one in &history.operations {
            *outcomes.entry(one.outcome).or_default() += 1;
        }
        let mut faults = BTreeMap::new();
        for fault in &history.faults {
            *faults.entry(fault.nemesis.clone()).or_default() += 1;
        }
        Self {
            run: history.run.clone(),
            outcomes,
            faults,
            terms: history.leaders.iter().map(|one| one.term).collect(),
            snapshots: history.snapshots.iter().map(|one| one.count).sum(),
            commands: coverage::of(history),
            gap: progress::longest_gap(history),
            connections: connections::longest(history),
            verdicts: [vec![("linearizable", linearizable)], check_all(history)].concat(),
            complete: history.ended && history.compared.is_some(),
            missing_effect: missing_effect(history),
        }
    }

    /// Returns the conclusion.
    pub fn conclusion(&self) -> Conclusion {
        let mut all = self.verdicts.iter();
        if all.any(|(_, one)| matches!(one, Verdict::Violated(_))) {
            return Conclusion::Red;
        }
        if let Some(missing) = self.missing() {
            return Conclusion::Void(missing);
        }
        let mut all = self.verdicts.iter();
        if all.any(|(_, one)| matches!(one, Verdict::GaveUp(_))) {
            return Conclusion::Unclear;
        }
        Conclusion::Green
    }

    /// Returns the reason why the run is void, if it is.
    fn missing(&self) -> Option<String> {
        if !self.complete {
            return Some("the run did not finish".to_owned());
        }
        if self.run.nemeses.is_empty() {
            return Some("the run has no nemesis".to_owned());
        }
        let idle = self.run.nemeses.iter().find(|one| !self.faults.contains_key(*one));
        if let Some(nemesis) = idle {
            return Some(format!("no fault of nemesis {nemesis} was injected"));
        }
        let ok = self.count(Outcome::Ok);
        let needed = OK_PER_SECOND_MIN * self.run.seconds;
        if u64::try_from(ok).is_ok_and(|ok| ok < needed) {
            return Some(format!(
                "too little progress: {ok} operations succeeded, at least {needed} are required"
            ));
        }
        if let Some(missing_effect) = &self.missing_effect {
            return Some(missing_effect.clone());
        }
        self.missing_observation()
    }

    /// Returns what the checkers should have seen in the workloads of the run, and did not.
    fn missing_observation(&self) -> Option<String> {
        let asked: Vec<Workload> =
            self.run.workload.split('+').filter_map(Workload::named).collect();
        if asked.contains(&Workload::UsersStale) {
            return Some("no stale read was found, which users-stale must cause".to_owned());
        }
        let unseen = self.verdicts.iter().filter(|(_, verdict)| *verdict == Verdict::NothingSeen);
        let mut checkers = Workload::checkers(&asked);
        checkers.extend(ALWAYS);
        let blind = unseen.map(|(name, _)| *name).find(|name| checkers.contains(name));
        blind.map(|name| format!("checker {name} had nothing to check"))
    }

    /// Returns true if the run has reached its end.
    pub const fn is_complete(&self) -> bool {
        self.complete
    }

    /// Returns the results of all checkers.
    pub fn verdicts(&self) -> &[(&'static str, Verdict)] {
        &self.verdicts
    }

    /// Returns the longest times for which connections of official clients behaved wrongly.
    pub fn connections(&self) -> &[Longest] {
        &self.connections
    }

    /// Returns the number of injected faults by nemesis.
    pub const fn faults(&self) -> &BTreeMap<String, usize> {
        &self.faults
    }

    /// Returns the counts of the commands of the state machine.
    pub const fn commands(&self) -> &BTreeMap<String, Exercised> {
        &self.commands
    }

    /// Returns the number of snapshots that replicas installed.
    pub const fn snapshots(&self) -> u64 {
        self.snapshots
    }

    /// Returns the number of operations with this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.outcomes.get(&outcome).copied().unwrap_or_default()
    }

    /// Returns the number of leader changes, counted as observed terms.
    pub fn leader_changes(&self) -> usize {
        self.terms.len().saturating_sub(1)
    }
}

/// Returns an effect that a nemesis of the run should have had through at least one of its faults,
/// and did not.
fn missing_effect(history: &History) -> Option<String> {
    let Run { nemeses, voters, .. } = &history.run;
    for nemesis in nemeses.iter().filter_map(|name| Nemesis::named(name)) {
        let name = nemesis.name();
        let mut faults = history.faults.iter().filter(|one| one.nemesis == name);
        if nemesis.changes_leader(*voters)
            && !faults.clone().any(|one| changed_leader(history, one))
        {
            return Some(format!("the leader never changed during {name}"));
        }
        if nemesis.installs_snapshots() && !faults.any(|one| installed(history, one)) {
            return Some(format!("no replica installed a snapshot after {name}"));
        }
    }
    None
}

/// Returns true if another replica became leader in a newer term during or soon after the fault.
fn changed_leader(history: &History, fault: &FaultPeriod) -> bool {
    let before = history.leaders.iter().filter(|one| one.at < fault.from);
    let Some(known) = before.max_by_key(|one| one.term) else {
        return false;
    };
    let mut after = history.leaders.iter().filter(|one| is_during(fault, one.at, LEADER_LATE));
    after.any(|one| one.term > known.term && one.replica != known.replica)
}

fn installed(history: &History, fault: &FaultPeriod) -> bool {
    let mut all = history.snapshots.iter();
    all.any(|one| is_during(fault, one.at, SNAPSHOT_LATE))
}

/// Returns true if a time is within a fault, or within `late` after its end.
fn is_during(fault: &FaultPeriod, at: u64, late: Duration) -> bool {
    let until = fault.until.unwrap_or(u64::MAX).saturating_add(nanos(late));
    (fault.from..=until).contains(&at)
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Run { seed, workload, voters, seconds, .. } = &self.run;
        write!(f, "workload={workload} voters={voters} seconds={seconds} seed={seed}")?;
        let [ok, failed, unknown] =
            [Outcome::Ok, Outcome::Failed, Outcome::Unknown].map(|one| self.count(one));
        write!(f, " | ok={ok} failed={failed} unknown={unknown} | faults:")?;
        for (nemesis, count) in &self.faults {
            write!(f, " {nemesis}={count}")?;
        }
        write!(f, " | leader changes={}", self.leader_changes())?;
        write!(f, ", snapshots installed={}", self.snapshots)?;
        if let Some(gap) = self.gap {
            write!(f, ", longest time without a change={gap:.1?}")?;
        }
        write!(f, " |")?;
        let seen = self.verdicts.iter().filter(|(_, one)| *one != Verdict::NothingSeen);
        for (index, (checker, verdict)) in seen.enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma} {checker} {verdict}")?;
        }
        match self.conclusion() {
            Conclusion::Green => write!(f, " | GREEN"),
            Conclusion::Red => write!(f, " | RED"),
            Conclusion::Unclear => write!(f, " | UNCLEAR"),
            Conclusion::Void(why) => write!(f, " | VOID: {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{
        Answer, Fact, Leadership, Op, Operation, SnapshotInstallation, TimeReading,
    };

    const SECOND: u64 = 1_000_000_000;

    /// Returns a fault that lasts from and to these seconds.
    fn fault(nemesis: &str, (from, to): (u64, u64)) -> FaultPeriod {
        FaultPeriod {
            nemesis: nemesis.to_owned(),
            what: "kill [0]".to_owned(),
            from: from * SECOND,
            until: Some(to * SECOND),
            ..FaultPeriod::default()
        }
    }

    /// Returns a leader observed at this second.
    fn led(second: u64, term: u64, replica: usize) -> Leadership {
        Leadership { at: second * SECOND, term, replica }
    }

    /// Returns the history of a green run of ten seconds with one nemesis.
    fn good() -> History {
        let read = |id: u64| Operation {
            id,
            process: 1,
            op: Op::Read { key: "k".to_owned() },
            call: id * 10,
            end: Some(id * 10 + 5),
            outcome: Outcome::Ok,
            answer: Answer::Value { value: 0 },
        };
        History {
            run: Run {
                seed: 7,
                workload: "users".to_owned(),
                nemeses: ["kill-leader".to_owned()].into(),
                voters: 3,
                seconds: 10,
            },
            operations: (0..30).map(read).collect(),
            faults: vec![fault("kill-leader", (2, 6))],
            leaders: vec![led(0, 1, 0), led(4, 2, 1)],
            times: vec![TimeReading { at: 0, replica: 0, ahead_ms: 0 }],
            facts: vec![Fact::Backup { problem: None }],
            compared: Some(None),
            ended: true,
            ..History::default()
        }
    }

    fn summary_of(history: &History) -> Summary {
        Summary::of(history, Verdict::Holds(history.operations.len()))
    }

    fn void(history: &History) -> String {
        match summary_of(history).conclusion() {
            Conclusion::Void(why) => why,
            Conclusion::Green | Conclusion::Red | Conclusion::Unclear => {
                panic!("{}", summary_of(history))
            }
        }
    }

    #[test]
    fn a_good_run_is_green_and_says_what_it_saw() {
        let summary = summary_of(&good());
        assert_eq!(summary.conclusion(), Conclusion::Green);
        assert_eq!(
            summary.to_string(),
            "workload=users voters=3 seconds=10 seed=7 | ok=30 failed=0 unknown=0 | faults: \
             kill-leader=1 | leader changes=1, snapshots installed=0 | \
             linearizable holds (30), backup holds (1), one-leader holds (2), \
             cluster-time holds (1), replicas-equal holds (3) | GREEN"
        );
    }

    #[test]
    fn a_run_in_which_too_little_happened_is_void() {
        let faultless = History { faults: Vec::new(), ..good() };
        assert!(void(&faultless).contains("no fault of nemesis"));
        let idle = History { operations: good().operations[..10].to_vec(), ..good() };
        assert!(void(&idle).contains("too little progress"));
        let calm = History { leaders: vec![led(0, 1, 0)], ..good() };
        assert!(void(&calm).contains("leader never changed"));
        let mut without_snapshots = good();
        without_snapshots.run.nemeses = ["snapshot".to_owned()].into();
        without_snapshots.faults = vec![fault("snapshot", (2, 6))];
        assert!(void(&without_snapshots).contains("no replica installed"));
        let interrupted = History { ended: false, ..good() };
        assert!(void(&interrupted).contains("did not finish"));
        let alone = History { compared: None, ..good() };
        assert!(void(&alone).contains("did not finish"));
        let blind = History {
            leaders: Vec::new(),
            run: Run { nemeses: ["kill".to_owned()].into(), ..good().run },
            faults: vec![fault("kill", (2, 6))],
            ..good()
        };
        assert!(void(&blind).contains("one-leader"));
        let mut elsewhere = good();
        elsewhere.run.workload = "users+nodes".to_owned();
        assert!(void(&elsewhere).contains("had nothing to check"));
    }

    #[test]
    fn a_run_without_times_backups_or_nemeses_is_void() {
        let without = |remove: fn(&mut History)| {
            let mut history = good();
            remove(&mut history);
            void(&history)
        };
        assert!(without(|summary| summary.times.clear()).contains("cluster-time"));
        assert!(without(|summary| summary.facts.clear()).contains("backup"));
        assert!(without(|summary| summary.run.nemeses.clear()).contains("no nemesis"));
    }

    #[test]
    fn a_run_is_not_green_without_a_verdict_on_its_registers() {
        let conclusion = |verdict| Summary::of(&good(), verdict).conclusion();
        assert_eq!(conclusion(Verdict::GaveUp("late".to_owned())), Conclusion::Unclear);
        assert!(matches!(conclusion(Verdict::NothingSeen), Conclusion::Void(_)));
    }

    #[test]
    fn a_negative_control_that_is_not_red_is_void() {
        let mut history = good();
        history.run.workload = "users-stale".to_owned();
        assert!(void(&history).contains("no stale read"));
    }

    #[test]
    fn what_one_nemesis_brings_about_is_no_effect_of_another() {
        let mut two = good();
        two.run.nemeses.insert("transfer".to_owned());
        two.faults.push(fault("transfer", (8, 9)));
        assert!(void(&two).contains("never changed during transfer"));
        // One effective fault of a nemesis is enough.
        two.faults.push(fault("transfer", (12, 15)));
        two.leaders.push(led(16, 3, 0));
        assert_eq!(summary_of(&two).conclusion(), Conclusion::Green);
        two.run.nemeses.insert("snapshot".to_owned());
        two.faults.push(fault("snapshot", (17, 20)));
        let mut before = two.clone();
        before.snapshots = vec![SnapshotInstallation { at: 5 * SECOND, count: 1 }];
        assert!(void(&before).contains("after snapshot"));
        two.snapshots = vec![SnapshotInstallation { at: 22 * SECOND, count: 1 }];
        assert_eq!(summary_of(&two).conclusion(), Conclusion::Green);
    }

    #[test]
    fn every_checker_that_a_workload_needs_exists() {
        let summary = summary_of(&History::default());
        let known: BTreeSet<&str> = summary.verdicts().iter().map(|(name, _)| *name).collect();
        let mut needed = Workload::checkers(&[Workload::All, Workload::Acme]);
        needed.extend(ALWAYS);
        needed.retain(|name| !known.contains(name));
        assert!(needed.is_empty(), "{needed:?}");
    }

    #[test]
    fn what_must_never_be_is_red_even_when_too_little_happened() {
        let faultless = History { faults: Vec::new(), ..good() };
        let stale = Verdict::Violated("k is not linearizable".to_owned());
        assert_eq!(Summary::of(&faultless, stale).conclusion(), Conclusion::Red);
        let apart = History { compared: Some(Some("a and b differ".to_owned())), ..good() };
        assert_eq!(summary_of(&apart).conclusion(), Conclusion::Red);
    }
}
