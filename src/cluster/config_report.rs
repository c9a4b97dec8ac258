//! Warnings and notices about the configurations of the replicas.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_config::settings_digests;
use hydrascale_proto::state::v1::{ConfigSummary, KeyDigest};
use hydrascale_state::Settings;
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

    /// Returns one line for the replicas whose files differ from `in_force` in the same keys.
    pub(super) fn not_in_force(&self, in_force: &Settings) -> Vec<String> {
        let in_force = settings_digests(in_force);
        let mut by_keys: BTreeMap<Vec<&str>, Vec<ReplicaId>> = BTreeMap::new();
        for (id, config) in &self.0 {
            let differs =
                |it: &&KeyDigest| digest_of(config, &it.key).is_some_and(|own| own != it.digest);
            let keys = in_force.iter().filter(differs).map(|it| it.key.as_str());
            by_keys.entry(keys.collect()).or_default().push(*id);
        }
        by_keys.retain(|keys, _| !keys.is_empty());
        let line = |(keys, ids): (Vec<&str>, Vec<_>)| {
            format!(
                "{}: {}: not in force, because the tailnet has another value: correct the file, or \
                 set its value on the other replicas too, and send SIGHUP",
                replicas(&ids),
                keys.join(", ")
            )
        };
        by_keys.into_iter().map(line).collect()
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
    pub(super) fn groups(&self, key: &str) -> BTreeSet<Vec<ReplicaId>> {
        let mut by_digest: BTreeMap<_, Vec<ReplicaId>> = BTreeMap::new();
        for (id, config) in &self.0 {
            let digest = digest_of(config, key);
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

/// Returns the digest of the value of `key` in a configuration.
pub(super) fn digest_of<'a>(config: &'a ConfigSummary, key: &str) -> Option<&'a str> {
    let found = config.shared_keys.iter().find(|it| it.key == key)?;
    Some(&found.digest)
}

fn replicas(ids: &[ReplicaId]) -> String {
    let noun = if ids.len() == 1 { "replica" } else { "replicas" };
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    format!("{noun} {}", ids.join(", "))
}

#[cfg(test)]
mod tests {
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
        assert_eq!(configs.notices(), ["replicas 1, 3: old key", "replica 2: typo"]);
    }
}
