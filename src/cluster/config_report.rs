//! Warnings and notices about the configurations of the replicas.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::ConfigSummary;
use hydrascale_types::ReplicaId;

/// Configurations of the members that have announced one.
pub(super) struct Configs<'a>(pub(super) BTreeMap<ReplicaId, &'a ConfigSummary>);

impl Configs<'_> {
    /// Returns the differences between the replicas, and the warnings of each.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.differences();
        warnings.extend(self.lines(|config| &config.warnings));
        warnings
    }

    pub(super) fn notices(&self) -> Vec<String> {
        self.lines(|config| &config.notices)
    }

    /// Returns one line for all keys that divide the replicas into the same groups.
    fn differences(&self) -> Vec<String> {
        let all = self.0.values().flat_map(|config| &config.shared_keys);
        let keys: BTreeSet<&str> = all.map(|it| it.key.as_str()).collect();
        let mut by_groups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for key in keys {
            by_groups.entry(self.groups(key)).or_default().push(key);
        }
        by_groups.retain(|groups, _| groups.len() > 1);
        let line = |(groups, keys): (BTreeSet<Vec<ReplicaId>>, Vec<&str>)| {
            let groups: Vec<String> = groups.iter().map(|ids| replicas(ids)).collect();
            format!(
                "{}: different on {}: set the same value on all replicas, and send them SIGHUP",
                keys.join(", "),
                groups.join(" and "),
            )
        };
        by_groups.into_iter().map(line).collect()
    }

    /// Returns the groups of replicas with the same value of a key.
    fn groups(&self, key: &str) -> BTreeSet<Vec<ReplicaId>> {
        let mut by_digest: BTreeMap<_, Vec<ReplicaId>> = BTreeMap::new();
        for (id, config) in &self.0 {
            let found = config.shared_keys.iter().find(|it| it.key == key);
            let digest = found.map(|it| &it.digest);
            by_digest.entry(digest).or_default().push(*id);
        }
        by_digest.into_values().collect()
    }

    /// Returns each text once, after the replicas that have it.
    fn lines(&self, texts: fn(&ConfigSummary) -> &Vec<String>) -> Vec<String> {
        let mut by_text: BTreeMap<&str, Vec<ReplicaId>> = BTreeMap::new();
        for (id, config) in &self.0 {
            for text in texts(config) {
                by_text.entry(text).or_default().push(*id);
            }
        }
        let line = |(text, ids): (&str, Vec<_>)| format!("{}: {text}", replicas(&ids));
        by_text.into_iter().map(line).collect()
    }
}

fn replicas(ids: &[ReplicaId]) -> String {
    let noun = if ids.len() == 1 {
        "replica"
    } else {
        "replicas"
    };
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    format!("{noun} {}", ids.join(", "))
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::KeyDigest;

    use super::*;

    fn summary(keys: &[(&str, &str)], notice: &str) -> ConfigSummary {
        let digest = |(key, digest): &(&str, &str)| KeyDigest {
            key: (*key).to_owned(),
            digest: (*digest).to_owned(),
        };
        ConfigSummary {
            shared_keys: keys.iter().map(digest).collect(),
            notices: vec![notice.to_owned()],
            warnings: Vec::new(),
        }
    }

    #[test]
    fn differing_keys_are_named_with_their_replicas_and_equal_notices_once() {
        let usual = summary(&[("a", "1"), ("b", "1")], "old key");
        let other = summary(&[("a", "1"), ("b", "2"), ("c", "1")], "typo");
        let ids = [1, 2, 3].map(ReplicaId).into_iter();
        let configs = Configs(ids.zip([&usual, &other, &usual]).collect());
        let [warning] = &configs.warnings()[..] else {
            panic!("{:?}", configs.warnings());
        };
        let expected = "b, c: different on replicas 1, 3 and replica 2:";
        assert!(warning.starts_with(expected), "{warning}");
        assert_eq!(
            configs.notices(),
            ["replicas 1, 3: old key", "replica 2: typo"]
        );
    }
}
