//! Comparison with captures of Tailscale's service: every policy in the directory is compiled for
//! the tailnet in which it was captured, and the results are compared with the results of the
//! service.
//!
//! The directory is `HYDRASCALE_CONFORMANCE_DIR`, and its README describes the comparison. The test
//! is ignored; `make unit` runs it if that variable is set.

mod case;
mod compare;

use std::path::{Path, PathBuf};

use self::case::Case;
use self::compare::differences;

/// Kinds of cases, and the number of each that are known to pass; fewer is a regression.
const KINDS: [(&str, usize); 7] = [
    ("acl", 151),
    ("grant", 187),
    ("routes", 82),
    ("ssh", 74),
    ("nodeattrs", 39),
    ("policytest", 37),
    ("sshtest", 28),
];
/// Maximum number of differences that are displayed per kind.
const SHOWN_MAX: usize = 12;

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    files.sort();
    files
}

#[test]
#[ignore = "needs the data in HYDRASCALE_CONFORMANCE_DIR"]
fn results_match_the_captured_responses() {
    let data = std::env::var_os("HYDRASCALE_CONFORMANCE_DIR");
    let dir = PathBuf::from(data.expect("HYDRASCALE_CONFORMANCE_DIR is not set")).join("policy");
    let mut steps_back = Vec::new();
    for (kind, known) in KINDS {
        let files = files(&dir.join(kind));
        let mut passed = 0;
        let mut shown = Vec::new();
        for file in &files {
            let case = Case::read(kind, file);
            let found = differences(&case);
            if found.is_empty() {
                passed += 1;
            } else {
                shown.push(format!("{}: {}", case.id, found.join("\n  ")));
            }
        }
        println!("{kind} {passed}/{}", files.len());
        for difference in shown.iter().take(SHOWN_MAX) {
            println!("{difference}");
        }
        if passed < known {
            steps_back.push(format!("{kind}: {passed} passed, {known} expected"));
        }
    }
    assert!(steps_back.is_empty(), "fewer cases pass: {steps_back:?}");
}
