//! Versions of the policy: a new version replaces the current one, and old versions are kept for a
//! while.

use hydrascale_proto::state::v1::{Quota, RefusalCode, SetPolicy};
pub use hydrascale_types::POLICY_BYTES_MAX;

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{PolicyVersion, names, reason};

/// Maximum length of the author's name, in bytes.
const AUTHOR_BYTES_MAX: usize = 256;
/// Maximum number of stored versions. Old versions are kept in memory, for review and rollback.
const VERSIONS_KEPT: usize = 100;
/// Maximum length of all stored versions together, in bytes; the current version is always kept.
const VERSIONS_BYTES_MAX: usize = FULL_VERSIONS_KEPT * POLICY_BYTES_MAX;
/// Number of stored versions that have the largest allowed size.
const FULL_VERSIONS_KEPT: usize = 8;

impl Txn<'_> {
    pub(crate) fn set_policy(&mut self, op: &SetPolicy) -> OpResult {
        let exact_emails = self.state.restores_exact_emails(op.restores);
        self.store_policy(op, exact_emails)
    }

    /// Stores a new version. With `exact_emails`, it matches e-mail addresses only in their exact spelling.
    pub(crate) fn store_policy(&mut self, op: &SetPolicy, exact_emails: bool) -> OpResult {
        if op.text.len() > POLICY_BYTES_MAX {
            return Err(invalid(reason::policy_too_long(op.text.len(), POLICY_BYTES_MAX)));
        }
        if op.author.len() > AUTHOR_BYTES_MAX {
            return Err(invalid(reason::policy_author_too_long()));
        }
        names::check_text(&op.comment)?;
        let current = self.state.policy().cloned();
        let version = self.state.current_policy_version();
        if op.replaces.is_some_and(|replaces| replaces != version) {
            return Err(refuse(
                RefusalCode::Precondition,
                reason::policy_version_outdated(version),
            ));
        }
        let ignores_email_case = !exact_emails;
        let is_unchanged = current.is_some_and(|policy| {
            policy.text == op.text && policy.ignores_email_case == ignores_email_case
        });
        if is_unchanged && !self.reverts_approvals(op) {
            return Ok(done(version));
        }
        self.put(PolicyVersion {
            version: version + 1,
            text: op.text.clone(),
            author: op.author.clone(),
            comment: op.comment.clone(),
            restores: op.restores,
            ignores_email_case,
            created_at: self.now(),
        });
        if let Some(references) = &op.references {
            self.put_policy_references(references);
        }
        self.delete_old_policies();
        Ok(done(version + 1))
    }

    /// Returns true for a rollback to a version after which routes were approved automatically.
    fn reverts_approvals(&self, op: &SetPolicy) -> bool {
        let Some(restored) = op.restores else { return false };
        self.state.nodes().any(|node| {
            self.work.add(1 + node.auto_approved.len());
            node.auto_approved.values().any(|version| *version > restored)
        })
    }

    /// Returns the two newest versions, then those that an undo may need, then the rest by age.
    fn policies_by_importance(&self) -> Vec<&PolicyVersion> {
        let targets = self.state.policy_undo_targets();
        let mut policies: Vec<&PolicyVersion> =
            self.state.policy_versions().rev().map(AsRef::as_ref).collect();
        if let Some(older) = policies.get_mut(2..) {
            older.sort_by_key(|policy| {
                targets.iter().position(|version| *version == policy.version).unwrap_or(usize::MAX)
            });
        }
        policies
    }

    fn delete_old_policies(&mut self) {
        let quota =
            self.state.quota(Quota::PolicyBytes).and_then(|bytes| usize::try_from(bytes).ok());
        let share = usize::try_from(self.table_share()).unwrap_or(usize::MAX);
        let bytes_max =
            quota.map_or(share, |bytes| bytes.saturating_mul(FULL_VERSIONS_KEPT).min(share));
        let mut bytes = 0_usize;
        let mut kept = 0_usize;
        let mut old = Vec::new();
        // A large version must not displace a small one that an undo needs. So the current version
        // takes at most half of the space, and a deleted one takes none.
        for policy in self.policies_by_importance() {
            let size =
                if kept == 0 { policy.text.len().min(bytes_max / 2) } else { policy.text.len() };
            let total = bytes.saturating_add(size);
            let is_kept =
                kept == 0 || (kept < VERSIONS_KEPT && total <= bytes_max.min(VERSIONS_BYTES_MAX));
            if is_kept {
                kept += 1;
                bytes = total;
            } else {
                old.push(policy.version);
            }
        }
        for version in old {
            self.delete::<PolicyVersion>(version);
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::RefusalCode;

    use super::*;
    use crate::testing::{Tailnet, done_id, refusal};

    fn policy(text: &str, replaces: Option<u64>) -> SetPolicy {
        SetPolicy {
            text: text.to_owned(),
            author: "alice".to_owned(),
            replaces,
            ..Default::default()
        }
    }

    fn versions(net: &Tailnet) -> Vec<u64> {
        let versions = net.state.policy_versions();
        versions.map(|policy| policy.version).collect()
    }

    #[test]
    fn a_policy_is_replaced_only_by_who_has_seen_it() {
        let mut net = Tailnet::new();
        assert_eq!(done_id(&net.ok(policy("{}", Some(0)))), 1);
        let late = net.apply(policy("{ }", Some(0)));
        let (code, message) = refusal(&late);
        assert_eq!(code, RefusalCode::Precondition);
        assert!(message.contains("version 1 is current"), "{message}");
        let applied = net.ok(policy("{ }", Some(1)));
        assert!(applied.change.policy);
        assert_eq!(net.state.policy().unwrap().text, "{ }");
        assert_eq!(net.state.policy_version(1).unwrap().text, "{}");
    }

    #[test]
    fn the_same_text_again_is_no_new_version() {
        let mut net = Tailnet::new();
        net.ok(policy("{}", None));
        let again = net.ok(policy("{}", None));
        assert_eq!(done_id(&again), 1);
        assert!(again.change.is_empty());
        assert_eq!(versions(&net), [1]);
    }

    #[test]
    fn old_versions_go_by_count_and_by_size() {
        let mut net = Tailnet::new();
        for number in 0..VERSIONS_KEPT + 5 {
            net.ok(policy(&format!("// {number}"), None));
        }
        let kept = versions(&net);
        assert_eq!((kept.len(), kept[0]), (VERSIONS_KEPT, 6));
        for number in 0..10 {
            let filler = "x".repeat(POLICY_BYTES_MAX - 10);
            net.ok(policy(&format!("// {number} {filler}"), None));
        }
        let sizes = Vec::from_iter(net.state.policy_versions().map(|policy| policy.text.len()));
        assert_eq!(sizes.iter().filter(|size| **size > 100).count(), 8);
        assert!(sizes.iter().sum::<usize>() <= VERSIONS_BYTES_MAX);
    }

    #[test]
    fn a_policy_that_is_too_large_is_refused() {
        let mut net = Tailnet::new();
        let applied = net.apply(policy(&"x".repeat(POLICY_BYTES_MAX + 1), None));
        assert_eq!(refusal(&applied).0, RefusalCode::Invalid);
    }
}
