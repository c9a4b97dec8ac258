use std::fs;

use serde_json::json;

use super::*;

const GUIDE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/docs/reference/warnings.md");
const TABLE_HEAD: &str = "| Code | Severity | Meaning | Remedy |\n|---|---|---|---|\n";

#[test]
fn the_guide_lists_every_code() {
    let guide = fs::read_to_string(GUIDE).unwrap();
    let (introduction, _) = guide.split_once(TABLE_HEAD).unwrap();
    let mut rows = Vec::from_iter(FindingCode::ALL.iter().map(|code| {
        let severity = code.severity().name();
        format!("| `{}` | {severity} | {} | {} |\n", code.name(), code.meaning(), code.remedy())
    }));
    rows.sort();
    let expected = [introduction, TABLE_HEAD, &rows.concat()].concat();
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        return fs::write(GUIDE, expected).unwrap();
    }
    assert!(guide == expected, "run this test with UPDATE_GOLDENS=1");
}

#[test]
fn a_code_of_a_newer_version_keeps_its_severity_and_its_texts() {
    let sent = json!({
        "code": "fan_stopped",
        "severity": "error",
        "subject": "replica 1",
        "problem": "the fan has stopped",
        "remedy": "replace it",
    });
    let finding: Finding = serde_json::from_value(sent).unwrap();
    assert_eq!((finding.code, finding.severity), (FindingCode::Unclassified, Severity::Error));
    assert_eq!(finding.to_string(), "the fan has stopped; replace it");
}
