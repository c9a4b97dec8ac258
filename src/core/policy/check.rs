//! Validation of a policy before it is set, and warnings.

mod members;
mod offline;
mod run_tests;
pub(crate) mod spelling;
mod unmatched;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use hydrascale_proto::state::v1::PolicyReferences;
use hydrascale_state::{POLICY_BYTES_MAX, ROUTER_PRIORITY, State};
use hydrascale_syntax::hujson::{self, Kind};
use hydrascale_syntax::{
    PolicyError, PolicyErrors, Position, hidden_characters, without_byte_order_mark,
};
use hydrascale_types::Timestamp;

pub use self::members::Members;
pub use self::offline::{OfflineCheck, check_offline, check_offline_with};
use self::run_tests::Outcome;
pub(crate) use self::run_tests::tested;
pub use self::unmatched::{UnmatchedRule, unmatched_rules};
use super::attributes::{DISABLE_HYBRID_HANDSHAKES, disables_hybrid_handshakes, harm, risk};
use super::cost_limits::admission::admit;
use super::document::{Document, Text, tag_warning};
use super::engine::Engine;
use super::funnel::funnel_warnings;
use super::node_table::NodeTable;
use super::references::references_of;
use super::requestable::lasting_uses;
use super::selector::{LocatedSelector, Selector};
use crate::attributes::known::attribute_warning;
use crate::node_table::policy_users::PolicyUsers;

/// Number of warnings that are displayed; further ones are only counted.
const SHOWN_MAX: usize = 100;
/// Maximum number of warnings about attributes: each searches all known names for a suggestion.
const ATTRIBUTE_WARNINGS_MAX: usize = 1000;

/// Parts of a policy that have no effect at present or an unexpected one, in file order. Displayed one per line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Warnings(Vec<PolicyError>);

impl Warnings {
    /// Returns the warnings.
    pub fn iter(&self) -> impl Iterator<Item = &PolicyError> {
        self.0.iter()
    }

    /// Returns true if there are no warnings.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the warnings that are not in `earlier`.
    #[must_use]
    pub fn since(mut self, earlier: &Self) -> Self {
        let known: BTreeSet<(Position, &str)> = earlier.iter().map(key).collect();
        self.0.retain(|warning| !known.contains(&key(warning)));
        self
    }

    /// Adds the places at which the text of the policy in force can mislead its reader. They come
    /// first, so that the limit of the displayed warnings does not hide them.
    pub(super) fn with_hidden_characters(mut self, text: &str) -> Self {
        self.0.splice(..0, hidden_characters(text).iter().cloned());
        self
    }

    /// Returns the first 100 warnings, and then one with the number of the others.
    pub fn shown(&self) -> impl Iterator<Item = PolicyError> {
        let more = self.0.len().saturating_sub(SHOWN_MAX);
        let rest = (more > 0).then(|| PolicyError {
            at: Position { line: 0, column: 0 },
            message: format!("and {more} more warnings"),
        });
        self.0.iter().take(SHOWN_MAX).cloned().chain(rest)
    }

    /// Returns [`Self::shown`] as lines of text.
    pub fn lines(&self) -> Vec<String> {
        self.shown().map(|warning| warning.to_string()).collect()
    }
}

fn key(warning: &PolicyError) -> (Position, &str) {
    (warning.at, &warning.message)
}

impl fmt::Display for Warnings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join("\n"))
    }
}

/// Parses and validates a policy, and runs its tests against the users and nodes of a state.
///
/// # Errors
/// All errors of the policy. A text without content is an error as well: in the policy language it
/// allows everything, but it is more likely a mistake.
pub fn check(text: &str, state: &State) -> Result<Warnings, PolicyErrors> {
    check_with(text, state, NodeTable::for_tests).map(|(_, warnings)| warnings)
}

/// Results of the validation of a policy that can be set.
#[derive(Debug)]
pub struct CheckedPolicy {
    /// Warnings for its author.
    pub warnings: Warnings,
    /// Names and addresses to store with it.
    pub references: PolicyReferences,
    /// The decoded text.
    pub document: Arc<Document>,
}

impl Engine {
    /// Like [`check()`], but faster, because it reuses this engine's nodes. `own_state` is the state
    /// for which the engine is compiled; the result depends only on `text` and `state`.
    ///
    /// # Errors
    /// As [`check()`].
    pub fn check_policy(
        &self,
        own_state: &State,
        text: &str,
        state: &State,
    ) -> Result<CheckedPolicy, PolicyErrors> {
        let table = |tested: &State| self.table.reused_for_tests(own_state, tested);
        let (document, warnings) = check_with(text, state, table)?;
        Ok(CheckedPolicy {
            warnings,
            references: references_of(&document, state),
            document: Arc::new(document),
        })
    }
}

/// `table` returns the nodes for the tests, and is called only if there are any.
fn check_with(
    text: &str,
    state: &State,
    table: impl Fn(&State) -> NodeTable,
) -> Result<(Document, Warnings), PolicyErrors> {
    check_length(text)?;
    // The tests are about the file, whoever has access on request at the moment.
    let lasting = state.without_expired_access(Timestamp::from_unix_ms(i64::MAX));
    let state = lasting.as_ref().unwrap_or(state);
    let run = |document: &Document, term_entries| match document.has_tests() {
        true => run_tests::run(document, term_entries, &table(state)),
        false => Outcome::default(),
    };
    let (document, mut warnings) = validate(text, &PolicyUsers::of(state), Some(state), run)?;
    warnings.0.extend(replaced_regions(&document, state));
    warnings.0.extend(missing_services(&document, state));
    let mut errors = PolicyErrors::default();
    for group in state.requestable_groups() {
        if !document.names.groups.contains_key(&group.name) {
            let message = format!(
                "{0:?} is requestable, but the policy does not define it, so requests for it \
                 grant no access: add it to `groups`, or run `access groups delete {0}`",
                group.name
            );
            warnings.0.push(PolicyError { at: Position::default(), message });
        }
        for error in lasting_uses(&document, &group.name) {
            errors.push(error.at, error.message);
        }
    }
    errors.or((document, warnings))
}

fn check_length(text: &str) -> Result<(), PolicyErrors> {
    if has_no_content(text) {
        let message = r#"the policy is empty; to allow nothing, write {"grants": []}"#;
        return Err(general_error(message).into());
    }
    if text.len() > POLICY_BYTES_MAX {
        let message = format!("the policy is longer than {POLICY_BYTES_MAX} bytes");
        return Err(general_error(message).into());
    }
    Ok(())
}

/// Returns true if a text has only white space, comments or `null`.
fn has_no_content(text: &str) -> bool {
    let text = without_byte_order_mark(text).trim();
    // The first condition saves most policies from being parsed twice.
    !text.starts_with('{')
        && hujson::parse(text)
            .is_ok_and(|value| value.is_none_or(|value| matches!(value.kind, Kind::Null)))
}

/// Returns a warning for each region of `derpMap` that hides the relay of a replica. Both usually
/// count from 900.
fn replaced_regions(document: &Document, state: &State) -> Vec<PolicyError> {
    let map = document.derp_map.as_ref().filter(|map| !map.omit_default);
    let replaced = state.replicas().filter_map(|replica| {
        let id = map?.regions.get(&replica.region_id?)?.as_ref()?.region_id;
        let message = format!(
            "derpMap: region {id} replaces the relay of replica {}; to use both, choose another id",
            replica.id
        );
        let at = document.derp_map_at;
        Some(PolicyError { at, message })
    });
    replaced.collect()
}

/// Returns a warning for each destination that names a service which does not exist.
fn missing_services(document: &Document, state: &State) -> Vec<PolicyError> {
    let missing = selectors(document).filter_map(|LocatedSelector { at, selector, .. }| {
        let Selector::Service(name) = selector else {
            return None;
        };
        let message = format!("the service {name:?} does not exist: see `services create`");
        let is_missing = state.services().get(name).is_none();
        is_missing.then_some(PolicyError { at: *at, message })
    });
    missing.collect()
}

/// Returns the warning about a policy that this version cannot parse.
pub(super) fn parse_failure(errors: &PolicyErrors) -> Warnings {
    let message =
        format!("this version cannot parse the current policy, so all access is denied: {errors}");
    Warnings(vec![general_error(message)])
}

fn general_error(message: impl Into<String>) -> PolicyError {
    PolicyError { at: Position::default(), message: message.into() }
}

/// Validates a policy for these users, and runs its tests with `run`.
fn validate(
    text: &str,
    users: &PolicyUsers,
    state: Option<&State>,
    run: impl FnOnce(&Document, usize) -> Outcome,
) -> Result<(Document, Warnings), PolicyErrors> {
    let mut errors = hidden_characters(text);
    let document = match Document::parse(text, users) {
        Ok(document) => document,
        Err(others) if errors.is_empty() => return Err(others),
        // The other errors may follow from these characters, and could not be understood.
        Err(_) => return Err(errors),
    };
    let usage = admit(&document, state)?;
    for Text { at, text: name } in document.node_attrs.iter().flat_map(|entry| &entry.names) {
        if let Some(reason) = harm(name) {
            errors.push(*at, format!("nodeAttrs: remove {name:?}: {reason}"));
        }
    }
    for error in document.invalid_relays.iter() {
        errors.push(error.at, error.message.clone());
    }
    let mut warnings = warnings(&document, users);
    warnings.0.extend(usage.warning(&document));
    let outcome = run(&document, usage.term_entries());
    outcome.report(&mut errors);
    warnings.0.extend(outcome.warnings);
    warnings.0.sort_by_key(|warning| warning.at);
    errors.or((document, warnings))
}

/// Validates a policy for these nodes and users, and compiles it.
#[cfg(test)]
pub(super) fn check_for(text: &str, table: NodeTable) -> Result<(Engine, Warnings), PolicyErrors> {
    let run = |document: &Document, size| run_tests::run(document, size, &table);
    let (document, warnings) = validate(text, &table.users, None, run)?;
    Ok((Engine::compile(document.into(), table), warnings))
}

/// Returns warnings about attributes that have no effect or do harm.
fn attribute_warnings(document: &Document) -> impl Iterator<Item = PolicyError> {
    let hybrid_is_off = disables_hybrid_handshakes(document);
    let warnings = document.node_attrs.iter().flat_map(move |entry| {
        entry.names.iter().filter_map(move |Text { at, text: name }| {
            let has_values = entry.app.get(name).is_some_and(|values| !values.is_empty());
            // Only a policy that was stored without this check can have a harmful attribute.
            let harmful =
                harm(name).map(|reason| format!("{name:?} is not sent to clients: {reason}"));
            let is_ignored = name == DISABLE_HYBRID_HANDSHAKES && !hybrid_is_off;
            let ignored = || format!("{name:?} has no effect unless its target is \"*\"");
            let per_node =
                || format!("{name:?} has no effect in a policy: use `nodes attributes set`");
            let message = harmful
                .or_else(|| (name == ROUTER_PRIORITY).then(per_node))
                .or_else(|| is_ignored.then(ignored))
                .or_else(|| attribute_warning(name, has_values))
                .or_else(|| Some(format!("{name:?}: {}", risk(name)?)))?;
            Some(PolicyError { at: *at, message })
        })
    });
    warnings.take(ATTRIBUTE_WARNINGS_MAX)
}

/// Returns all warnings about a valid policy, in file order.
pub(super) fn warnings(document: &Document, users: &PolicyUsers) -> Warnings {
    let mut warnings = name_warnings(document, users);
    warnings.extend(run_tests::absent_users(document, users));
    warnings.extend(effect_warnings(document));
    warnings.extend(attribute_warnings(document));
    warnings.extend(funnel_warnings(document));
    warnings.extend(document.warnings.iter().cloned());
    warnings.sort_by_key(|warning| warning.at);
    Warnings(warnings)
}

/// Returns warnings about names in rules: users, then tags without owners, then email domains.
fn name_warnings(document: &Document, users: &PolicyUsers) -> Vec<PolicyError> {
    let mut warnings = Vec::new();
    let mut unowned = Vec::new();
    let mut unknown_domains = Vec::new();
    for user in document.names.groups.values().flatten() {
        warnings.extend(name_warning(users, user.at, &user.text));
    }
    for LocatedSelector { at, selector, .. } in selectors(document) {
        match selector {
            Selector::User(token) => warnings.extend(name_warning(users, *at, token)),
            Selector::Group(name) => {
                let group = document.names.provider_group(name).filter(|_| users.is_known());
                if group.is_some_and(|group| users.of_group(group).next().is_none()) {
                    let message = format!("{name:?} has no members yet: see `users list`");
                    warnings.push(PolicyError { at: *at, message });
                }
            }
            Selector::Tag(tag) if !document.names.tag_owners.contains_key(tag) => {
                let message = tag_warning(tag).unwrap_or_else(|| {
                    format!("{tag:?} has no owners: only an administrator can set it")
                });
                unowned.push(PolicyError { at: *at, message });
            }
            Selector::Domain(domain) if !users.has_domain(domain) => {
                let message = format!("no user has an email address at {domain:?}");
                unknown_domains.push(PolicyError { at: *at, message });
            }
            Selector::Any
            | Selector::Domain(_)
            | Selector::Tag(_)
            | Selector::Auto(_)
            | Selector::Service(_)
            | Selector::IpSet(_)
            | Selector::Host(_)
            | Selector::Prefix(_) => {}
        }
    }
    warnings.append(&mut unowned);
    warnings.append(&mut unknown_domains);
    warnings
}

/// Returns a warning if a name matches no user or several users.
fn name_warning(users: &PolicyUsers, at: Position, token: &str) -> Option<PolicyError> {
    if users.only_named(token).is_some() {
        return None;
    }
    if let Some(user) = users.pending_match(token) {
        let message = format!(
            "{token:?} does not match {:?} yet, because the case differs; to give that user its \
             access, set the policy again",
            user.email
        );
        return Some(PolicyError { at, message });
    }
    let message = match users.named(token).len() {
        0 if token.starts_with("group:") => format!(
            "{token:?} is ignored: `groups` can neither define nor contain a provider's group"
        ),
        0 if !users.is_known() => return None,
        0 => format!(
            "user {token:?} does not exist; unless the name is reserved, any user who later takes \
             it will get its access"
        ),
        several => format!("user {token:?} matches {several} users and is ignored"),
    };
    Some(PolicyError { at, message })
}

/// Returns warnings about settings that are accepted, but have no effect or do harm.
fn effect_warnings(document: &Document) -> Vec<PolicyError> {
    let mut warnings = Vec::new();
    let mut warn = |at: Position, message: &str| {
        let message = message.to_owned();
        warnings.push(PolicyError { at, message });
    };
    for attr in &document.node_attrs {
        for located in attr.target.iter().filter(|_| !attr.ip_pool.is_empty()) {
            if let Selector::Host(_) | Selector::Prefix(_) | Selector::IpSet(_) = located.selector {
                let message = "ipPool has no effect for this target: a new node has no address \
                               yet; name users, groups or tags";
                warn(located.at, message);
            }
        }
    }
    let conditions = document.names.postures.values();
    for condition in conditions.flat_map(|posture| &posture.conditions) {
        if let Some(message) = condition.warning() {
            warn(condition.at, &message);
        }
    }
    for PolicyError { at, message } in document.invalid_relays.iter() {
        warn(*at, &format!("{message}; the invalid part is ignored"));
    }
    let relays = document.derp_map.as_ref();
    if relays.is_some_and(|map| map.omit_default && map.regions.values().all(Option::is_none)) {
        let message = "derpMap leaves no relay: nodes without a direct path cannot connect";
        warn(document.derp_map_at, message);
    }
    warnings
}

/// Returns all selectors outside groups and tests.
fn selectors(document: &Document) -> impl Iterator<Item = &LocatedSelector> {
    let owners = document.names.tag_owners.values().flatten();
    let acls = document
        .acls
        .iter()
        .flatten()
        .flat_map(|acl| acl.src.iter().chain(acl.dst.iter().map(|(located, _)| located)));
    let grants =
        document.grants.iter().flatten().flat_map(|grant| grant.src.iter().chain(&grant.dst));
    let ssh = document.ssh.iter().flatten().flat_map(|rule| rule.src.iter().chain(&rule.dst));
    let auto = &document.auto_approvers;
    let approvers = auto.routes.iter().flat_map(|(_, selectors)| selectors).chain(&auto.exit_node);
    let attrs = document.node_attrs.iter().flat_map(|attr| &attr.target);
    owners.chain(acls).chain(grants).chain(ssh).chain(approvers).chain(attrs)
}
