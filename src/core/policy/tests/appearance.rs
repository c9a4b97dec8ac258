//! Policies that look different from what they mean.

use hydrascale_state::State;
use hydrascale_state::testing::{Tailnet, op};

use crate::{Document, ParsedPolicy, PolicyUsers, check};

const HIDDEN_RULES: &str = "{// none\r\"grants\": []\n}";

fn refusal(text: &str) -> String {
    let checked = check(text, &State::default());
    checked.err().map(|error| error.to_string()).unwrap_or_default()
}

fn assert_refused(text: &str, place: &str, c: char) {
    let refusal = refusal(text);
    let code = format!("U+{:04X}", u32::from(c));
    let is_named = refusal.starts_with(place) && refusal.contains(&code);
    assert!(is_named, "{text:?}: {refusal}");
}

#[test]
fn a_character_that_hides_or_reorders_text_is_refused_in_any_comment() {
    let characters = "\r\0\u{8}\u{b}\u{c}\u{1b}\u{7f}\u{85}\u{9b}\u{2028}\u{2029}\u{202a}\u{202e}\
                      \u{2066}\u{2069}\u{feff}\u{3164}\u{115f}\u{2062}\u{2800}\u{fff9}\u{e0001}";
    for c in characters.chars() {
        for text in ["{}\n// é@x", "{}\n/* é@x */", "acls: []\n#  é@x"] {
            assert_refused(&text.replace('@', &c.to_string()), "line 2, column 5: ", c);
        }
    }
    assert_refused(HIDDEN_RULES, "line 1, column 9: ", '\r');
    assert_refused("{}\r\r\n", "line 1, column 3: ", '\r');
    assert_refused("{} // a\u{200b}b", "line 1, column 8: ", '\u{200b}');
}

#[test]
fn an_invisible_character_cannot_change_the_syntax() {
    let open_comment = "{/* é *\u{200d}/ \"grants\": [] /* */}";
    assert_refused(open_comment, "line 1, column 8: ", '\u{200d}');
    let anchor = "acls: &é\u{200d} []\n";
    assert_refused(anchor, "line 1, column 9: ", '\u{200d}');
    assert_refused("{\u{a0}}", "line 1, column 2: ", '\u{a0}');
    assert_refused("acls: []\nssh:\u{a0}#: []", "line 2, column 1: ", '\u{a0}');
}

#[test]
fn a_name_with_an_invisible_character_is_refused_also_as_an_escape() {
    let characters = "\u{2060}\u{200b}\u{200c}\u{200d}\u{200f}\u{ad}\u{34f}\u{fe0f}\u{e0100}\
                      \u{e0041}\u{3164}\u{a0}\u{2009}\u{3000}\u{202e}\u{feff}\u{7f}";
    for c in characters.chars() {
        let mut units = [0; 2];
        let units = c.encode_utf16(&mut units).iter();
        let escape = units.map(|unit| format!("\\u{unit:04x}"));
        let json = "{\"groups\":\n{\"group:é@\": []}}";
        let member = "{\"groups\":\n{\"group:a\": [\"ada@\"]}}";
        let yaml = "groups:\n  \"group:é@\": []";
        for (text, written) in [
            (json, c.to_string()),
            (json, escape.collect::<Vec<_>>().concat()),
            (member, c.to_string()),
            (yaml, c.to_string()),
            (yaml, format!("\\U{:08x}", u32::from(c))),
        ] {
            assert_refused(&text.replace('@', &written), "line 2, column ", c);
        }
    }
}

#[test]
fn two_names_that_look_the_same_are_refused() {
    for (one, other, c) in [
        ("é", "e\u{301}", 'e'),
        ("دار", "دا\u{200c}ر", '\u{200c}'),
        ("葛\u{e0100}", "葛", '\u{e0100}'),
    ] {
        let text = format!("{{\"groups\": {{\"group:{one}\": [],\n\"group:{other}\": []}}}}");
        assert_refused(&text, "line 2, column 1: ", c);
    }
}

#[test]
fn windows_line_ends_and_text_in_any_language_are_valid() {
    let names = [
        "برنامه\u{200c}نویسان",
        "ශ්\u{200d}රී",
        "क्\u{200d}ष",
        "ᠮᠣᠩ\u{180b}",
        "👩🏽\u{200d}💻❤\u{fe0f}\u{200d}🔥",
        "Zoë Müller",
    ];
    let prose = [
        "שָׁלוֹם C++\u{200e}!\u{200f}",
        "ภาษา\u{200b}ไทย",
        "accès\u{a0}: oui\u{202f}! 全角\u{3000}",
        "1\u{fe0f}\u{20e3} 🏴\u{e0067}\u{e0062}\u{e007f}",
    ];
    for text in names.iter().chain(&prose) {
        let app = format!(r#"{{"example.com/cap/a": [{{"motd": "{text}\n"}}]}}"#);
        let grant = format!(r#"{{"src": ["*"], "dst": ["*"], "app": {app}}}"#);
        let json = format!("\u{feff}//\t{text}\r\n{{/*{text}*/\"grants\": [{grant}]}}\r\n");
        assert_eq!(refusal(&json), "");
        assert_eq!(refusal(&format!("# {text}\r\nacls: [] # {text}\r\n")), "");
    }
    for name in names {
        let text = format!(r#"{{"groups": {{"group:{name}": []}}}}"#);
        assert_eq!(refusal(&text), "");
    }
}

#[test]
fn the_policy_in_force_keeps_its_meaning_and_gets_a_warning() {
    let document = Document::parse(HIDDEN_RULES, &PolicyUsers::default());
    assert!(document.unwrap().allows_all());
    let mut net = Tailnet::new();
    net.ok(op::set_policy(HIDDEN_RULES));
    let parsed = ParsedPolicy::of(&net.state, None);
    assert!(parsed.permissions().is_ok());
    let warnings = parsed.warnings().to_string();
    assert!(warnings.contains("allows everything"), "{warnings}");
    assert!(warnings.contains("column 9: the carriage"), "{warnings}");
}
