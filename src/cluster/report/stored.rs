//! Warnings about tailnets that store too much.

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_proto::state::v1::Quota;
use hydrascale_state::{KEY_SCOPES_MAX, State};

/// Returns a warning if an additional tailnet is near or above its quota `stored_bytes`.
pub fn storage_warning(state: &State) -> Option<Finding> {
    let quota = state.quota(Quota::StoredBytes)?;
    let usage = state.usage(Quota::StoredBytes).filter(|usage| *usage > quota / 10 * 9)?;
    let subject = format!("tailnet {}", state.entry()?.name);
    let (table, bytes) = state.largest_table();
    let problem = format!(
        "{subject} stores {usage} bytes, {bytes} of them in {table}, and its stored_bytes quota \
         is {quota}"
    );
    Some(Finding::new(FindingCode::StoredBytesHigh, subject, problem))
}

/// Returns a warning about the first API key that has more scopes than a new key can have.
pub fn key_scopes_warning(state: &State) -> Option<Finding> {
    let key = state.api_keys().find(|key| key.scopes.len() > KEY_SCOPES_MAX)?;
    let subject = format!("API key {}", key.prefix);
    let problem =
        format!("{subject} has {} scopes, but the limit is {KEY_SCOPES_MAX}", key.scopes.len());
    Some(Finding::new(FindingCode::KeyScopesExceeded, subject, problem))
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{QuotaValue, UpdateTailnet};

    use super::*;
    use crate::Limit;
    use crate::testing::{Start as _, Tailnet, op};
    use hydrascale_proto::state::v1::ApiKeyRow;

    #[tokio::test]
    async fn a_full_tailnet_has_a_warning_and_its_refusals_are_counted() {
        let (first, _control) = Tailnet::builder().start().await;
        let acme = first.create_tailnet("acme").await;
        acme.ok(op::create_user("ann")).await;
        assert_eq!(storage_warning(&acme.state()), None);

        let quotas = vec![QuotaValue { quota: Quota::StoredBytes.into(), max: 100 }];
        first.ok(UpdateTailnet { id: acme.state().id().0, quotas, ..Default::default() }).await;
        let problem = storage_warning(&acme.state()).unwrap().problem;
        assert!(problem.ends_with("in users, and its stored_bytes quota is 100"), "{problem}");
        assert!(acme.propose(op::create_user("bob")).await.is_err());
        assert_eq!(first.metrics().limit_hits(Limit::StoredBytes), 1);
    }

    #[test]
    fn a_key_with_many_scopes_from_an_earlier_level_is_named() {
        let mut net = Tailnet::new();
        net.ok(op::api_key(1, None, &["tag:a"]));
        net.edit_rows("api_keys", |row: &mut ApiKeyRow| row.scopes = vec!["tag:a".to_owned(); 300]);
        let problem = key_scopes_warning(&net.state).unwrap().problem;
        assert_eq!(problem, "API key 000000000001 has 300 scopes, but the limit is 256");
    }
}
