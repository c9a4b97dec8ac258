//! The expected texts are results of Go's `hujson.Format`.

use super::format;

const WITH_SPACES: &str = r#"// Policy
{
    "groups": {"group:ops": ["ann@",  "bob@"]},
    "hosts": {
        "db": "100.64.0.1", // primary
        "printer": "100.64.0.2",


        "a\u0062": "100.64.0.3"
    },
        /*
         * Rules.
         */
    "acls": [ {"action": "accept", "src": ["group:ops"], "dst": ["db:5432", "printer:631", "ab:22"]} ],
    "ssh": [ ]
}
"#;

const FORMATTED: &str = r#"// Policy
{
	"groups": {"group:ops": ["ann@", "bob@"]},
	"hosts": {
		"db":      "100.64.0.1", // primary
		"printer": "100.64.0.2",

		"ab": "100.64.0.3",
	},
	/*
	 * Rules.
	 */
	"acls": [{
		"action": "accept",
		"src":    ["group:ops"],
		"dst":    ["db:5432", "printer:631", "ab:22"],
	}],
	"ssh": [],
}
"#;

#[test]
fn a_policy_gets_tabs_aligned_values_and_trailing_commas() {
    assert_eq!(format(WITH_SPACES).unwrap(), FORMATTED);
    assert_eq!(format(&WITH_SPACES.replace('\n', "\r\n")).unwrap(), FORMATTED);
    assert_eq!(format(FORMATTED).unwrap(), FORMATTED);
}

#[test]
fn plain_json_stays_plain_and_a_short_line_stays_one_line() {
    assert_eq!(format("[\n 1,\n 2\n]").unwrap(), "[\n\t1,\n\t2\n]\n");
    assert_eq!(format(r#"{ "a" :[1,2,] }"#).unwrap(), "{\"a\": [1, 2]}\n");
}

#[test]
fn yaml_and_incomplete_texts_have_no_format() {
    assert_eq!(format("acls: []"), None);
    for (end, _) in WITH_SPACES.trim_end().char_indices() {
        assert_eq!(format(&WITH_SPACES[..end]), None, "{end}");
    }
}

#[test]
fn nesting_and_padding_are_bounded() {
    assert_eq!(format(&"[".repeat(100_000)), None);
    let long = "n".repeat(10_000);
    let short = String::from_iter((0..10_000).map(|number| format!("\"a{number}\": 1,")));
    assert!(format(&format!("{{{short}}}")).is_some());
    assert_eq!(format(&format!("{{\"{long}\": 1, {short}}}")), None);
}
