use proptest::prelude::*;

use super::*;

fn user(id: u64, name: &str, email: &str) -> Arc<User> {
    Arc::new(User {
        id: UserId(id),
        name: name.to_owned(),
        email: email.to_owned(),
        ..User::default()
    })
}

#[test]
fn a_changed_user_renames_those_who_shared_or_share_a_name() {
    let rows =
        [user(1, "ann", ""), user(2, "ann", ""), user(3, "bob@x.test", ""), user(4, "eve", "")];
    let before = Users::from_iter(rows);
    let mut after = before.clone();
    after.set(UserId(2), Some(user(2, "bob", "bob@x.test")));
    assert_eq!(after.renamed_since(&before), [1, 2, 3].map(UserId).into());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    /// A change that is missed here would be missed by the policy engine.
    #[test]
    fn changes_among_many_users_are_all_found_and_indexed(
        edits in prop::collection::vec((0..1200_u64, prop::option::of(0..3_u8)), 0..40)
    ) {
        let before = Users::from_iter((0..1000).map(|id| user(id, "0", "")));
        let mut after = before.clone();
        for (id, name) in edits {
            after.set(UserId(id), name.map(|name| user(id, &name.to_string(), "")));
        }
        let changed = (0..1200).map(UserId).filter(|id| before.get(*id) != after.get(*id));
        prop_assert!(after.changed_since(&before).eq(changed));
        prop_assert!(after == after.rows.values().cloned().collect());
    }
}
