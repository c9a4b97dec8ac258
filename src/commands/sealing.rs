//! Check that a replica can read the secrets that a new cluster starts with.

use anyhow::bail;
use hydrascale_raft::{KeyId, SealingKeys};

/// Returns an error if `key`, which seals the data, is not among `configured`: no replica would start
/// with that data. `verb` names the command to repeat once the key is available.
pub(super) fn check_sealing_key(
    key: Option<KeyId>,
    configured: &SealingKeys,
    verb: &str,
) -> anyhow::Result<()> {
    let Some(key) = key.filter(|key| !configured.ids().any(|id| id == *key)) else {
        return Ok(());
    };
    let configured: Vec<String> = configured.ids().map(|id| id.to_string()).collect();
    let configured = match configured.is_empty() {
        true => "but no key is configured".to_owned(),
        false => format!("but the configured keys are {}", configured.join(", ")),
    };
    bail!(
        "its secrets are sealed under key {key}, {configured}: add that key to the file in \
         cluster.sealing_key_file, then {verb} again; if the key is lost, see --generate-new-keys"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_sealed_under_a_key_that_is_not_configured_is_refused_by_name() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("sealing.key");
        let old = SealingKeys::add_to_file(&path).unwrap();
        let configured = SealingKeys::read(&path).unwrap();
        check_sealing_key(Some(old), &configured, "restore").unwrap();
        check_sealing_key(None, &SealingKeys::default(), "restore").unwrap();
        let refusal = |configured: &SealingKeys| {
            let refused = check_sealing_key(Some(old), configured, "restore");
            refused.unwrap_err().to_string()
        };
        let none = refusal(&SealingKeys::default());
        assert!(none.contains(&format!("under key {old}, but no key is configured")), "{none}");
        assert!(none.contains("file, then restore again"), "{none}");
        let other = temp.path().join("other.key");
        let id = SealingKeys::add_to_file(&other).unwrap();
        let another = refusal(&SealingKeys::read(&other).unwrap());
        assert!(
            another.contains(&format!("the configured keys are {id}: add that key")),
            "{another}"
        );
    }
}
