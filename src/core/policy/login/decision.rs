//! Decision on a single login, by the rules that the client has, without building these.

use std::time::Duration;

use hydrascale_types::tailcfg::SshAction;

use super::{LoginRule, accepts_user};
use crate::node_table::NodeTable;
use crate::selector::resolved_terms::ResolvedTerms;

/// Message for the user if no rule allows the login.
const NOT_ALLOWED: &str = "The policy does not allow this login.";

/// Decision on an SSH login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginDecision {
    /// The login is refused, with this message for the user.
    Refused(String),
    /// A rule allows the login.
    Allowed {
        /// Action of the rule.
        action: SshAction,
        /// Validity of a check of the user; zero: one login. Absent: no check is needed.
        check_period: Option<Duration>,
    },
}

impl LoginDecision {
    /// Returns the refusal of a login that no rule matches.
    pub(crate) fn unmatched() -> Self {
        Self::Refused(NOT_ALLOWED.to_owned())
    }
}

/// Decides a login from one node at another. The client at the destination applies the same rules
/// in the same order, and sends a request for a login that needs a check. It finds its rule by the
/// requested name, but sends the name of the account, which can be missing in all rules: then the
/// strictest check of the pair applies. `root` is never accepted this way.
pub(crate) fn decide(
    rules: &[LoginRule],
    terms: &ResolvedTerms,
    table: &NodeTable,
    (src, dst): (usize, usize),
    user: &str,
) -> LoginDecision {
    let mut strictest: Option<&LoginRule> = None;
    let applies = |rule: &&LoginRule| rule.applies_to(terms, table, (src, dst));
    for rule in rules.iter().filter(applies) {
        let permits = rule.permits(table, src, user);
        if permits || (rule.must_record && rule.recorders(terms, table).is_empty()) {
            return rule.allow(terms, table);
        }
        if let Some(period) = rule.check_period
            && strictest.is_none_or(|other| Some(period) < other.check_period)
        {
            strictest = Some(rule);
        }
    }
    strictest
        .filter(|_| !user.is_empty() && user != "root")
        .map_or_else(LoginDecision::unmatched, |rule| rule.allow(terms, table))
}

impl LoginRule {
    /// Returns true if the SSH policy of the destination has a rule with this source. Same
    /// conditions as in [`super::ResolvedRule::rules_for`], for one source.
    fn applies_to(
        &self,
        terms: &ResolvedTerms,
        table: &NodeTable,
        (src, dst): (usize, usize),
    ) -> bool {
        let Some((source, node)) = table.node(src).zip(table.node(dst)) else {
            return false;
        };
        let is_unowned = source.owner.is_none() && source.tags.is_empty();
        if is_unowned || source.addresses.is_empty() || !terms.any_match(&self.src, src) {
            return false;
        }
        let has_same_owner = source.owner.is_some() && source.owner == node.owner;
        if (self.is_self && has_same_owner) || terms.any_match(&self.dst, dst) {
            return true;
        }
        let is_own_node = has_same_owner || src == dst;
        self.has_localparts() && !self.is_self && is_own_node && terms.any_match(&self.src, dst)
    }

    /// Returns true if the rule accepts this login user from the source.
    fn permits(&self, table: &NodeTable, src: usize, user: &str) -> bool {
        let owner = table.node(src).and_then(|source| source.owner);
        let own = owner.and_then(|owner| self.localpart(table, owner));
        accepts_user(&self.users, user) || (!user.is_empty() && own == Some(user))
    }

    fn allow(&self, terms: &ResolvedTerms, table: &NodeTable) -> LoginDecision {
        let action = self.session_action(&self.recorders(terms, table));
        if action.reject {
            return LoginDecision::Refused(action.message);
        }
        LoginDecision::Allowed { action, check_period: self.check_period }
    }
}
