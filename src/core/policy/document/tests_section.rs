//! `tests` and `sshTests`.

use hydrascale_syntax::hujson::Value;

use super::decode::{Decoder, Fields};
use super::selectors::SelectorContext;
use super::{SshTest, Test};

/// `user` and `allow` are the names of `src` and `accept` in the oldest policies.
const TEST_FIELDS: [&str; 7] =
    ["src", "user", "srcPostureAttrs", "proto", "accept", "allow", "deny"];
const SSH_TEST_FIELDS: [&str; 6] = ["src", "srcPostureAttrs", "dst", "accept", "deny", "check"];

impl Decoder<'_> {
    pub(super) fn test(&mut self, value: &Value) -> Option<Test> {
        let fields = self.fields(value, &TEST_FIELDS);
        self.check_expectations(value, &fields, &["accept", "allow", "deny"]);
        let proto = self.string(&fields, "proto");
        Some(Test {
            at: value.at,
            attributes: self.posture_attributes(&fields),
            proto: proto.map_or_else(String::new, |proto| proto.text.to_lowercase()),
            accept: self.test_destinations(&fields, &["accept", "allow"]),
            deny: self.test_destinations(&fields, &["deny"]),
            src: self.test_source(value, &fields)?,
        })
    }

    pub(super) fn ssh_test(&mut self, value: &Value) -> Option<SshTest> {
        let fields = self.fields(value, &SSH_TEST_FIELDS);
        self.check_expectations(value, &fields, &["accept", "check", "deny"]);
        Some(SshTest {
            at: value.at,
            attributes: self.posture_attributes(&fields),
            dst: self.trimmed(&fields, "dst"),
            accept: self.strings(&fields, "accept"),
            deny: self.strings(&fields, "deny"),
            check: self.strings(&fields, "check"),
            src: self.test_source(value, &fields)?,
        })
    }

    /// Returns the source of a test, or an empty text; `None` if the test is left out.
    fn test_source(&mut self, test: &Value, fields: &Fields<'_>) -> Option<String> {
        let (src, user) = (self.string(fields, "src"), self.string(fields, "user"));
        if src.is_some() && user.is_some() {
            self.error(test.at, "a test cannot have both src and user; keep src");
        }
        let Some(src) = src.or(user) else {
            return Some(String::new());
        };
        let is_ignored = self.ignores_selector(&src, SelectorContext::Src);
        (!is_ignored).then(|| src.text.trim().to_owned())
    }

    fn test_destinations(&mut self, fields: &Fields<'_>, lists: &[&str]) -> Vec<String> {
        let lists = lists.iter().flat_map(|list| self.texts(fields, list));
        lists.map(|text| text.text).collect()
    }

    /// Warns about a test in which all of these lists are absent or empty.
    fn check_expectations(&mut self, test: &Value, fields: &Fields<'_>, lists: &[&str]) {
        let mut lists = lists.iter().filter_map(|list| fields.get(list));
        if lists.all(|list| list.is_empty()) {
            self.warn(test.at, "the test checks nothing: add \"accept\" or \"deny\"");
        }
    }
}
