//! Limits on the work that a small SCIM request causes in an additional tailnet.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{Refusal, RefusalCode, ScimLoginRow, ScimProvider};
use hydrascale_types::Meter;

use crate::apply::result::refuse;
use crate::apply::txn::Txn;
use crate::apply::work::{BYTES_PER_STEP, ITEM_STEPS};
use crate::reason;
use crate::users::scim::ScimKey;

/// Cost of the group names that one change rewrites. 10,000 users with a dozen names each fit.
const GROUP_STEPS_MAX: u64 = 2_000_000;
/// Logins with the same subject. Each gets all groups of their SCIM user. A person has several only
/// after the provider has changed its issuer or its pairwise subjects.
const LOGINS_PER_SUBJECT_MAX: usize = 8;

impl Txn<'_> {
    /// Refuses to give a group, or its new name, to SCIM users whose rows are too large in total.
    pub(super) fn check_group_change(
        &self,
        provider: &ScimProvider,
        members: &BTreeSet<u64>,
    ) -> Result<(), Refusal> {
        if !self.has_scim_limits() {
            return Ok(());
        }
        let meter = Meter::new("scim_group_steps", GROUP_STEPS_MAX);
        let directory = self.state.scim.of(&provider.name);
        for id in members.iter().flat_map(|member| directory.logins_by_user.get(*member)) {
            let claimed = directory.login(id).map_or(0, |login| steps(&login.claimed_groups));
            let stored =
                self.state.user_by_provider_id(id).map_or(0, |user| steps(user.groups.iter()));
            self.work.add(ITEM_STEPS + (claimed + stored) / ITEM_STEPS);
            meter.charge(claimed.max(stored), "PutScimGroup").map_err(|over| {
                let reason = reason::operation_too_large(
                    over.responsible,
                    over.name,
                    over.usage,
                    over.limit,
                );
                refuse(RefusalCode::Invalid, reason)
            })?;
        }
        Ok(())
    }

    /// Refuses a login with a new subject that too many others have.
    pub(super) fn check_shared_subjects(&self, login: &ScimLoginRow) -> Result<(), Refusal> {
        let index = &self.state.scim.of(&login.provider).logins_by_key;
        let is_full = |key: ScimKey| {
            !index.contains(key.clone(), login.provider_id.clone())
                && index.get(key).nth(LOGINS_PER_SUBJECT_MAX - 1).is_some()
        };
        let subjects = login.identity.iter().flat_map(|identity| &identity.subjects);
        if self.has_scim_limits() && subjects.cloned().map(ScimKey::Subject).any(is_full) {
            let reason = reason::too_many_scim_logins(LOGINS_PER_SUBJECT_MAX);
            return Err(refuse(RefusalCode::Precondition, reason));
        }
        Ok(())
    }

    fn has_scim_limits(&self) -> bool {
        self.work.is_limited() && !self.state.is_first()
    }
}

fn steps<'a>(groups: impl IntoIterator<Item = &'a String>) -> usize {
    groups.into_iter().map(|name| ITEM_STEPS + name.len() / BYTES_PER_STEP).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hydrascale_proto::state::v1::SyncUser;

    use super::*;
    use crate::ApplyContext;
    use crate::testing::scim::{Status, group, login, new_group, user};
    use crate::testing::{START, Tailnet};

    const CONTEXT: ApplyContext =
        ApplyContext { index: 100, now: START, level: hydrascale_machine::FEATURE_LEVELS.max };

    fn additional_tailnet() -> Txn<'static> {
        let first = Tailnet::new().state;
        let mut txn = Txn::new(first.clone(), &CONTEXT);
        txn.state.point_to(&first, &Arc::default());
        txn
    }

    #[test]
    fn renaming_a_group_cannot_rewrite_many_large_users() {
        let mut txn = additional_tailnet();
        let claims = Vec::from_iter((0..500).map(|number| format!("{number:0200}@idp")));
        let members = Vec::from_iter(1..=120);
        for &id in &members {
            let name = format!("user{id}");
            txn.put_scim_user(&user(id, 0, &name, &name, Status::Active)).unwrap();
            txn.sync_user(&SyncUser { groups: claims.clone(), ..login(&name, &name, &[]) })
                .unwrap();
        }
        txn.put_scim_group(&new_group(1, "old", &members[..60])).unwrap();
        txn.put_scim_group(&group(1, "old", &members)).unwrap();

        let refusal = txn.put_scim_group(&group(1, "new", &members)).unwrap_err();
        assert_eq!(refusal.reason, "operation_too_large");
        txn.put_scim_group(&group(1, "old", &[])).unwrap();
    }

    #[test]
    fn many_accounts_cannot_multiply_the_groups_of_one_scim_user() {
        let mut txn = additional_tailnet();
        let account = |number: u32| SyncUser {
            provider_id: format!("https://idp/{number}"),
            ..login("shared", "ann", &[])
        };
        for number in 0..8 {
            txn.sync_user(&account(number)).unwrap();
        }
        txn.sync_user(&account(0)).unwrap();
        assert_eq!(txn.sync_user(&account(8)).unwrap_err().reason, "too_many_scim_logins");
    }
}
