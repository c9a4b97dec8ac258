//! The parsed policy in force, shared by all requests.

use std::sync::Arc;

use hydrascale_state::{PolicyVersion, State};
use hydrascale_syntax::PolicyErrors;

use super::check::{Warnings, parse_failure, warnings};
use super::document::Document;
use super::permissions::Permissions;
use crate::node_table::policy_users::PolicyUsers;
use crate::recorders::recorder_tags;

/// The policy in force, parsed, with the users of a state. Parsing a long policy takes too long for
/// a request: keep the value as long as [`Self::is_of`] returns true. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct ParsedPolicy {
    policy: Option<Arc<PolicyVersion>>,
    users: PolicyUsers,
    document: Result<Arc<Document>, Arc<PolicyErrors>>,
}

impl ParsedPolicy {
    /// Parses the policy in force in a state, unless `earlier` has the same one.
    pub fn of(state: &State, earlier: Option<&Self>) -> Self {
        let policy = state.policy();
        let document =
            earlier.filter(|earlier| is_same(earlier.policy.as_ref(), policy)).map_or_else(
                || parse(policy.map(|policy| &**policy)),
                |earlier| earlier.document.clone(),
            );
        Self { policy: policy.cloned(), users: PolicyUsers::of(state), document }
    }

    /// Returns true if the state still has the same policy and users.
    pub fn is_of(&self, state: &State) -> bool {
        is_same(self.policy.as_ref(), state.policy())
            && self.users.all.is_shared_with(state.indexed_users())
    }

    /// Returns true if the policy names one of these tags as that of recorders.
    pub fn is_recorder(&self, tags: &[String]) -> bool {
        let named = self.document.as_deref().map(recorder_tags).unwrap_or_default();
        tags.iter().any(|tag| named.contains(tag))
    }

    /// Returns the tag and route permissions. Without a policy no tag is defined and no route is
    /// approved.
    ///
    /// # Errors
    /// This version cannot parse the policy, although the version that set it could.
    pub fn permissions(&self) -> Result<Permissions, Arc<PolicyErrors>> {
        let version = self.policy.as_ref().map_or(0, |policy| policy.version);
        let document = self.document.clone()?;
        Ok(Permissions::new(version, document, self.users.clone()))
    }

    /// Returns true if the policy defines `group:NAME` or `tag:NAME`, or if an identity provider has
    /// reported a member of the group.
    pub fn has_group_or_tag(&self, name: &str) -> bool {
        self.document.as_ref().is_ok_and(|document| {
            let names = &document.names;
            let has_member = |group: &str| self.users.of_group(group).next().is_some();
            names.groups.contains_key(name)
                || names.tag_owners.contains_key(name)
                || names.provider_group(name).is_some_and(has_member)
        })
    }

    /// Returns true if an SSH rule has the action `check`.
    pub fn has_ssh_checks(&self) -> bool {
        self.document.as_ref().is_ok_and(|document| {
            document.ssh.iter().flatten().any(|rule| rule.check_period.is_some())
        })
    }

    /// Returns warnings about parts that have no effect: users can be removed after a policy is
    /// set. Also about hidden characters, which an import or an older backup can bring.
    pub fn warnings(&self) -> Warnings {
        let text = self.policy.as_ref().map_or("", |policy| &policy.text);
        match &self.document {
            Ok(document) => warnings(document, &self.users).with_hidden_characters(text),
            Err(errors) => parse_failure(errors),
        }
    }
}

fn parse(policy: Option<&PolicyVersion>) -> Result<Arc<Document>, Arc<PolicyErrors>> {
    let text = policy.map_or("", |policy| policy.text.as_str());
    let document = Document::parse(text, &PolicyUsers::default());
    document.map(Arc::new).map_err(Arc::new)
}

fn is_same(one: Option<&Arc<PolicyVersion>>, other: Option<&Arc<PolicyVersion>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => Arc::ptr_eq(one, other),
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::follow::{RandomTailnet, Step};

    #[test]
    fn unchanged_parts_are_not_parsed_again() {
        let mut tailnet = RandomTailnet::new();
        tailnet.apply_step(&Step::SetPolicy(1));
        let first = ParsedPolicy::of(tailnet.state(), None);
        tailnet.apply_step(&Step::AddUser);
        assert!(!first.is_of(tailnet.state()));
        let second = ParsedPolicy::of(tailnet.state(), Some(&first));
        let documents = |one: &ParsedPolicy, other: &ParsedPolicy| {
            let [one, other] = [one, other].map(|parsed| parsed.document.clone().unwrap());
            Arc::ptr_eq(&one, &other)
        };
        assert!(documents(&first, &second));
        assert!(second.is_of(tailnet.state()));
        tailnet.apply_step(&Step::SetPolicy(2));
        let third = ParsedPolicy::of(tailnet.state(), Some(&second));
        assert!(!documents(&second, &third));
        assert_eq!(third.permissions().unwrap().version(), 2);
        assert!(third.is_of(tailnet.state()));
    }
}
