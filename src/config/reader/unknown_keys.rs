//! Keys and environment variables that no section has read.

use std::collections::BTreeSet;

use super::{Reader, Setting, VARIABLE_PREFIXES, variable_name};
use crate::error::{ConfigError, Notice, Origin};
use crate::tree::{Tree, Value};

/// Prefix of keys for which an unknown key is an error: only this program defines them, so an
/// unknown one is a typing error and not a key of another program or version.
const STRICT_PREFIX: &str = "cluster.";

impl Reader<'_> {
    /// Reports the keys that were not read, and the groups that are not mappings. Returns an
    /// error for each key that is only a notice, for callers that cannot tolerate it.
    pub(crate) fn report_unknown_keys(&mut self) -> Vec<ConfigError> {
        let mut tolerated = Vec::new();
        let mut unknown = Vec::new();
        let mut not_mappings = Vec::new();
        self.find_unknown(&self.source.tree, "", &mut unknown, &mut not_mappings);
        for setting in not_mappings {
            self.reject_kind(&setting, "must be a mapping of keys");
        }
        for (key, line) in unknown {
            let similar = self.similar_key(&key);
            let error = self.unknown_key_error(&key, line, similar.as_deref());
            if key.starts_with(STRICT_PREFIX) {
                self.errors.push(error);
            } else {
                let question = similar
                    .map_or_else(String::new, |similar| format!("; did you mean {similar}?"));
                self.notice(format!("line {line}: unknown key {key} has no effect{question}"));
                tolerated.push(error);
            }
        }
        self.report_unknown_variables();
        tolerated
    }

    fn unknown_key_error(&self, key: &str, line: usize, similar: Option<&str>) -> ConfigError {
        let path = self.source.path.clone().unwrap_or_default();
        let problem = match similar {
            Some(similar) => format!("is not a known key; did you mean {similar}?"),
            None => "is not a known key; remove it".to_owned(),
        };
        let origin = Origin::File { path, line };
        ConfigError { origin, key: key.to_owned(), value: None, problem }
    }

    /// Collects the keys below `path` that are not known, and the known ones whose value should be
    /// a mapping but is not, with their lines.
    fn find_unknown(
        &self,
        tree: &Tree,
        path: &str,
        unknown: &mut Vec<(String, usize)>,
        not_mappings: &mut Vec<Setting>,
    ) {
        let Value::Map(entries) = &tree.value else {
            if path.is_empty() || tree.value != Value::Null {
                not_mappings.push(self.setting_in_file(path, tree));
            }
            return;
        };
        for entry in entries {
            let key =
                if path.is_empty() { entry.key.clone() } else { format!("{path}.{}", entry.key) };
            if self.known.contains(&key) {
                continue;
            }
            if self.is_group(&key) {
                self.find_unknown(&entry.tree, &key, unknown, not_mappings);
            } else {
                unknown.push((key, entry.line));
            }
        }
    }

    /// Returns a known key that is similar to an unknown one.
    fn similar_key(&self, key: &str) -> Option<String> {
        let (dir, name) = key.rsplit_once('.').unwrap_or(("", key));
        let close = |candidate: &&String| {
            let (other_dir, other) = candidate.rsplit_once('.').unwrap_or(("", candidate.as_str()));
            dir == other_dir && edit_distance(name, other) <= 2
        };
        self.known.iter().find(close).cloned()
    }

    /// Adds a notice for every environment variable that has the name of a key below `cluster`, but
    /// of no known one. Other names may belong to other programs.
    fn report_unknown_variables(&mut self) {
        let known: BTreeSet<String> = self.known.iter().map(|key| variable_name(key)).collect();
        let strict = variable_name(STRICT_PREFIX);
        let is_unknown = |name: &&str| {
            VARIABLE_PREFIXES
                .iter()
                .filter_map(|prefix| name.strip_prefix(prefix))
                .any(|key| key.starts_with(&strict) && !known.contains(key))
        };
        let names = self.environment.names().filter(is_unknown);
        let notices = names
            .map(|name| Notice(format!("${name} does not match a known key and has no effect")));
        self.notices.extend(notices);
    }
}

/// Returns the Levenshtein distance of two keys.
pub(crate) fn edit_distance(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.chars().enumerate() {
        let mut previous = i;
        let mut last = i + 1;
        for (b, cell) in right.iter().zip(row.iter_mut().skip(1)) {
            let replaced = previous + usize::from(a != *b);
            previous = *cell;
            last = replaced.min(previous + 1).min(last + 1);
            *cell = last;
        }
    }
    row.last().copied().filter(|_| !left.is_empty()).unwrap_or(right.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_distance_counts_insertions_deletions_and_replacements() {
        assert_eq!(edit_distance("data_dir", "datadir"), 1);
        assert_eq!(edit_distance("zone", "zone"), 0);
        assert_eq!(edit_distance("abc", "xyz"), 3);
        assert_eq!(edit_distance("", "ab"), 2);
    }
}
