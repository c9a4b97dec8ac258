//! The part of a policy that concerns a report on a period. Most rules of a large policy open only
//! tags that the queried destination does not have, and each would cost time at every instant.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::State;

use super::super::super::permits::Spellings;
use crate::document::localpart_domain;
use crate::engine::{Engine, InForce, in_force};
use crate::selector::{LocatedSelector, Selector};

/// Returns the policy in force, in which the rules that open only other tags are empty. They stay,
/// so that the others keep their numbers.
pub(super) fn policy_for(state: &State, tags: &BTreeSet<String>) -> InForce {
    let (mut shared, parse_errors) = in_force(state);
    let document = Arc::make_mut(&mut shared);
    let is_other =
        |dst: &LocatedSelector| matches!(&dst.selector, Selector::Tag(tag) if !tags.contains(tag));
    for acl in document.acls.iter_mut().flatten() {
        if acl.dst.iter().all(|(dst, _)| is_other(dst)) {
            (acl.src, acl.dst) = Default::default();
        }
    }
    // A capability, and a login as `localpart:`, can also apply at the sources.
    for grant in document.grants.iter_mut().flatten() {
        if grant.app.is_empty() && grant.dst.iter().all(is_other) {
            (grant.src, grant.dst) = Default::default();
        }
    }
    for rule in document.ssh.iter_mut().flatten() {
        let has_localpart = rule.users.iter().any(|user| localpart_domain(user).is_some());
        if !has_localpart && rule.dst.iter().all(is_other) {
            (rule.src, rule.dst) = Default::default();
        }
    }
    document.names.tag_owners.values_mut().for_each(Vec::clear);
    (shared, parse_errors)
}

/// Returns true if an edit of the policy has changed no row, apart from the lines of the rules.
pub(super) fn has_same_rules(old: &Engine, new: &Engine) -> bool {
    let [old_words, new_words] = [old, new].map(|engine| {
        let logins = engine.document().ssh.iter().flatten();
        (Spellings::of(engine.document()), Vec::from_iter(logins.map(|rule| &rule.users)))
    });
    Arc::ptr_eq(&old.plan, &new.plan)
        && old.terms.has_definitions_of(&new.terms)
        && old_words == new_words
}
