use hydrascale_proto::state::v1::{AuditChange, AuditEntry, AuditRow};
use hydrascale_state::{AuditChain, audit_hash};

use super::*;

const CHANGE: &str = "user.create";
const LOGIN: &str = "node.login";

#[derive(Clone, Default)]
struct Log(Vec<AuditRow>);

impl Log {
    /// Returns the records 1 to 6. Those with an even ID are logins.
    fn new() -> Self {
        (1..=6).fold(Self::default(), |log, id| log.with(id, [LOGIN, CHANGE][id as usize % 2], &[]))
    }

    /// Appends a record. Each change is an object with its old and new value.
    fn with(mut self, id: u64, action: &str, changes: &[(&str, u64, u64)]) -> Self {
        let changes = changes.iter().map(|(object, before, after)| AuditChange {
            object: (*object).to_owned(),
            before: before.to_string(),
            after: after.to_string(),
            ..AuditChange::default()
        });
        let entry = Some(AuditEntry { action: action.to_owned(), ..AuditEntry::default() });
        let mut row = AuditRow { id, entry, changes: changes.collect(), ..AuditRow::default() };
        let previous = self.0.iter().rfind(|old| AuditChain::of(old) == AuditChain::of(&row));
        row.previous_hash = previous.map(|old| old.hash.clone()).unwrap_or_default();
        row.hash = audit_hash(&row);
        self.0.push(row);
        self
    }

    fn without(&self, ids: &[u64]) -> Self {
        Self(self.0.iter().filter(|row| !ids.contains(&row.id)).cloned().collect())
    }

    fn lines(&self) -> String {
        let line = |row| serde_json::to_string(&AuditRecord::new(row)).unwrap() + "\n";
        self.0.iter().map(line).collect()
    }
}

fn compare_as(origin: Origin, log: &Log, lines: &str) -> Result<Agreement, CopyError> {
    let mut copy = LogCopy::default();
    copy.add(lines.as_bytes())?;
    let mut comparison = Comparison::new(copy, origin)?;
    log.0.iter().try_for_each(|row| comparison.push(&AuditRecord::new(row)))?;
    comparison.finish()
}

fn compare(log: &Log, lines: &str) -> Result<Agreement, CopyError> {
    compare_as(Origin::Cluster, log, lines)
}

fn ids(span: Option<Span>) -> (u64, u64, u64) {
    span.map(|span| (span.records, span.first_id, span.last_id)).unwrap()
}

#[test]
fn objects_may_overlap_and_lag_behind_the_log() {
    let log = Log::new();
    let lines = log.without(&[1, 6]).lines() + "{\"notice\":\"test\"}\n";
    let result = compare(&log, &(lines + &log.without(&[4, 5, 6]).lines())).unwrap();
    assert_eq!((ids(result.identical), ids(result.not_yet_copied)), ((5, 1, 5), (1, 6, 6)));
    assert!(result.warnings().is_empty());
}

#[test]
fn tampering_is_an_error_that_names_the_record() {
    let log = Log::new();
    let copy = log.lines();
    let rewritten = log.without(&[5, 6]).with(5, "user.delete", &[]).with(6, LOGIN, &[]);
    for (log, lines, expected) in [
        (&log, copy.replacen(CHANGE, "user.delete", 1), CopyError::Edited("1".to_owned())),
        (&rewritten, copy.clone(), CopyError::Differs(5)),
        (&rewritten, copy.clone() + &rewritten.lines(), CopyError::Twice(5)),
        (&log.without(&[5, 6]), copy.clone(), CopyError::NotInLog(5)),
        (&log.without(&[1]), copy.clone(), CopyError::NotInLog(1)),
        (&log, log.without(&[3]).lines(), CopyError::NotInCopy(3)),
        (&log, copy.clone() + "{}", CopyError::Line(7)),
        (&log, "{\"notice\":\"test\"}".to_owned(), CopyError::Empty),
    ] {
        assert_eq!(compare(log, &lines).unwrap_err(), expected);
    }
}

#[test]
fn a_trim_explains_only_the_start_of_the_chains_that_it_names() {
    let copy = Log::new().lines();
    let trimmed = |start| Log::new().with(7, AUDIT_TRIM_ACTION, &[("logins", 2, start)]);
    let result = compare(&trimmed(6).without(&[2, 4]), &copy).unwrap();
    assert_eq!(ids(result.trimmed["logins"]), (2, 2, 4));
    assert!(result.describe().contains("record 7 (audit.trim)"));
    for (start, removed, id) in
        [(4, &[2, 4][..], 4), (6, &[1], 1), (99, &[6], 6), (99, &[2, 4, 6], 2)]
    {
        let error = compare(&trimmed(start).without(removed), &copy).unwrap_err();
        assert_eq!(error, CopyError::NotInLog(id));
    }
}

#[test]
fn a_copy_of_only_trimmed_records_verifies_nothing() {
    let log = Log::new().with(7, AUDIT_TRIM_ACTION, &[("changes", 1, 3)]);
    let copy = Log::default().with(1, "other.tailnet", &[]).lines();
    assert_eq!(compare(&log.without(&[1]), &copy).unwrap_err(), CopyError::Disjoint);
}

#[test]
fn records_that_a_restore_has_lost_are_a_warning_even_after_its_record_is_trimmed() {
    let restored = Log::new().without(&[5, 6]).with(90, AUDIT_SKIP_ACTION, &[("", 4, 90)]);
    let result = compare(&restored, &Log::new().lines()).unwrap();
    assert_eq!(ids(result.lost_in_restores[&90]), (2, 5, 6));
    assert!(result.warnings()[0].contains("record 90 (audit.skip)"));
    let error = compare(&restored.without(&[4]), &Log::new().lines()).unwrap_err();
    assert_eq!(error, CopyError::NotInLog(4));

    let later = restored.with(91, AUDIT_TRIM_ACTION, &[("changes", 1, 91)]);
    let lines = Log::new().lines() + &later.lines();
    let result = compare(&later.without(&[1, 3, 90]), &lines).unwrap();
    assert_eq!(ids(result.lost_in_restores[&90]), (2, 5, 6));
}

#[test]
fn a_notice_explains_only_the_records_that_it_names() {
    let log = Log::new();
    let gap = r#"{"notice":"gap","after":"2","before":"4","missing":1}"#.to_owned();
    let hash = HEXLOWER.encode(&log.0[2].hash);
    let rejected = format!(r#"{{"notice":"rejected","id":"3","hash":"{hash}"}}"#);
    for notice in [&gap, &rejected] {
        let result = compare(&log, &(log.without(&[3]).lines() + notice)).unwrap();
        assert_eq!(ids(result.not_delivered), (1, 3, 3));
        let error = compare(&log, &(log.without(&[3, 4]).lines() + notice)).unwrap_err();
        assert_eq!(error, CopyError::NotInCopy(4));
    }
    let other = log.without(&[3]).lines() + &rejected.replace(&hash, &"0".repeat(64));
    assert_eq!(compare(&log, &other).unwrap_err(), CopyError::Differs(3));
}

#[test]
fn an_older_export_and_expired_objects_are_warnings() {
    let log = Log::new();
    let result =
        compare_as(Origin::Export, &log.without(&[6]), &log.without(&[1]).lines()).unwrap();
    assert_eq!((ids(result.before_copy), ids(result.after_export)), ((1, 1, 1), (1, 6, 6)));
    assert_eq!(result.warnings().len(), 2);
}
