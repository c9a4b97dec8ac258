//! SSH policies: which nodes may log in to a node, and as which local users.

mod decision;
mod size;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

pub use self::decision::LoginDecision;
pub(super) use self::decision::decide;
pub(super) use self::size::{demands, policy_bytes};
use hydrascale_state::email_domain;
use hydrascale_types::UserId;
use hydrascale_types::tailcfg::{
    SshAction, SshPolicy, SshPrincipal, SshRecorderFailureAction, SshRule as WireRule,
};

use super::cost_limits::allowance::Allowance;
use super::cost_limits::share::Share;
use super::document::localpart_domain;
use super::node_table::NodeTable;
use super::plan::Plan;
use super::recorders;
use crate::node_table::policy_node::PolicyNode;
use crate::plan::term::TermNo;
use crate::selector::resolved_terms::ResolvedTerms;
use crate::sets::node_set::NodeSet;

/// URL that a client requests to decide a login that needs a check. The client takes the path from
/// this URL, fills in the variables, and sends the request in its Noise session, whatever the host
/// part is.
pub const SSH_CHECK_URL: &str = "https://unused/machine/ssh/action/$SRC_NODE_ID/to/$DST_NODE_ID\
                         ?local_user=$LOCAL_USER";
/// URL to which a client reports that it could not record a session. With another scheme the report
/// does not arrive.
const SSH_NOTIFY_URL: &str = "https://unused/machine/ssh/notify";
/// TCP port on which Tailscale's recorder listens.
pub(super) const RECORDER_PORT: u16 = 80;
/// Message for the user if a session must be recorded and cannot be.
const NOT_RECORDED: &str = "This session must be recorded, but no recorder can be reached.";

/// A rule of `ssh`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LoginRule {
    pub(super) src: Vec<TermNo>,
    pub(super) dst: Vec<TermNo>,
    pub(super) recorder: Vec<TermNo>,
    pub(super) is_self: bool,
    /// Local user by requested user.
    pub(super) users: BTreeMap<String, String>,
    /// Email domains whose users log in with the local part of their email address.
    pub(super) localpart_domains: BTreeSet<String>,
    pub(super) check_period: Option<Duration>,
    pub(super) accept_env: Vec<String>,
    pub(super) must_record: bool,
}

/// Returns the SSH policy of the node at this index.
pub(super) fn policy(
    plan: &Plan,
    terms: &ResolvedTerms,
    table: &NodeTable,
    index: usize,
    allowance: &Allowance,
) -> SshPolicy {
    let Some(node) = table.node(index) else {
        return SshPolicy::default();
    };
    // The first matching rule decides. The sources of an omitted rule must not get a later rule that
    // lacks its check or its recorders, or that accepts other variables.
    let mut omitted = NodeSet::default();
    let mut restricted = NodeSet::default();
    let mut rules = Vec::new();
    let all = plan.login_rules.iter().zip(&plan.login_origins);
    for (rule, origin) in all.filter(|(rule, _)| rule.concerns(terms, index, node)) {
        let sources = rule.sources_for(terms, table, index, allowance.share.as_ref());
        let is_restrictive = rule.check_period.is_some() || !rule.recorder.is_empty();
        let lost = match (allowance.omits(*origin), rule.accept_env.is_empty()) {
            (true, _) => sources.clone(),
            (false, true) => sources.intersection(&restricted),
            (false, false) => sources.intersection(&omitted),
        };
        omitted.add(&lost);
        if is_restrictive {
            restricted.add(&lost);
        }
        if let Some(resolved) = ResolvedRule::of(rule, &sources.without(&lost), terms, table) {
            rules.extend(resolved.rules_for(index, node));
        }
    }
    SshPolicy { rules }
}

/// Returns true if the node at this index is a destination of a rule.
pub(super) fn is_destination(
    rules: &[LoginRule],
    terms: &ResolvedTerms,
    table: &NodeTable,
    index: usize,
) -> bool {
    let owner = table.node(index).and_then(|node| node.owner);
    let owned = owner.map_or(&[][..], |owner| table.owned(owner));
    rules.iter().any(|rule| {
        terms.any_match(&rule.dst, index)
            || (rule.is_self && owned.iter().any(|own| terms.any_match(&rule.src, *own)))
    })
}

/// Returns a key that determines the SSH policy of a node: nodes with equal keys have equal
/// policies. `None` if the policy depends on more than the rules for the node and its owner.
pub(super) fn policy_key(
    rules: &[LoginRule],
    terms: &ResolvedTerms,
    table: &NodeTable,
    index: usize,
) -> Option<(NodeSet, Option<UserId>)> {
    let owner = table.node(index)?.owner;
    let mut depends_on_owner = rules.iter().any(|rule| rule.is_self);
    let mut roles = Vec::new();
    for (number, rule) in rules.iter().enumerate() {
        if terms.any_match(&rule.dst, index) {
            roles.push(2 * number);
        } else if rule.has_localparts() && terms.any_match(&rule.src, index) {
            // Such a source gets a rule for the nodes of its owner, or else for itself.
            owner?;
            depends_on_owner = true;
            roles.push(2 * number + 1);
        }
    }
    Some((NodeSet::of(roles), owner.filter(|_| depends_on_owner)))
}

/// Returns true if a rule accepts this login user; an empty name is never accepted.
pub(super) fn permits(rule: &WireRule, user: &str) -> bool {
    let is_refusal = rule.action.as_ref().is_some_and(|action| action.reject);
    !is_refusal && accepts_user(&rule.ssh_users, user)
}

impl LoginRule {
    /// Returns true if users can log in with the local part of their email address.
    pub(super) fn has_localparts(&self) -> bool {
        !self.localpart_domains.is_empty()
    }

    /// Returns true if the rule can add rules to the SSH policy of the node.
    fn concerns(&self, terms: &ResolvedTerms, index: usize, node: &PolicyNode) -> bool {
        terms.any_match(&self.dst, index)
            || (self.is_self && node.owner.is_some())
            || (self.has_localparts() && terms.any_match(&self.src, index))
    }

    /// Returns the sources that the SSH policy of the node at this index lists.
    pub(super) fn sources_for(
        &self,
        terms: &ResolvedTerms,
        table: &NodeTable,
        index: usize,
        share: Option<&Share>,
    ) -> NodeSet {
        let mut sources = terms.matched_nodes(&self.src);
        if !terms.any_match(&self.dst, index) {
            let owner = table.node(index).and_then(|node| node.owner);
            let owned = owner.map_or(&[][..], |owner| table.owned(owner));
            sources = sources.intersection(&NodeSet::of(owned.iter().copied().chain([index])));
        }
        match share {
            Some(share) => sources.intersection(&share.nodes),
            None => sources,
        }
    }

    /// Returns the login user that a user gets from their email address.
    pub(super) fn localpart<'a>(&self, table: &'a NodeTable, user: UserId) -> Option<&'a str> {
        let email = &table.users.user(user)?.email;
        let is_ours =
            email_domain(email).is_some_and(|domain| self.localpart_domains.contains(&domain));
        let (local, _) = email.rsplit_once('@').filter(|_| is_ours)?;
        Some(local)
    }

    /// Returns the addresses of the recorders, in the order in which clients try them.
    fn recorders(&self, terms: &ResolvedTerms, table: &NodeTable) -> Vec<String> {
        recorders::addresses(table, &terms.matched_nodes(&self.recorder))
    }

    /// Returns the action for a login that needs no check, or has passed it.
    fn session_action(&self, recorders: &[String]) -> SshAction {
        // An empty list of recorders means to clients that recording is not wanted, so they would
        // accept the session without it.
        let must_record = self.must_record;
        if must_record && recorders.is_empty() {
            return SshAction {
                message: NOT_RECORDED.to_owned(),
                reject: true,
                ..SshAction::default()
            };
        }
        // Without a message, the client continues a session that it cannot record.
        let message = if must_record { NOT_RECORDED } else { "" };
        SshAction {
            accept: true,
            allow_agent_forwarding: true,
            allow_local_port_forwarding: true,
            allow_remote_port_forwarding: true,
            recorders: recorders.to_vec(),
            on_recording_failure: (!recorders.is_empty()).then(|| SshRecorderFailureAction {
                reject_session_with_message: message.to_owned(),
                terminate_session_with_message: message.to_owned(),
                notify_url: SSH_NOTIFY_URL.to_owned(),
            }),
            ..SshAction::default()
        }
    }
}

/// A rule with its resolved selectors.
struct ResolvedRule<'a> {
    rule: &'a LoginRule,
    terms: &'a ResolvedTerms,
    /// Nodes by owner.
    by_user: BTreeMap<UserId, Vec<SshPrincipal>>,
    tagged: Vec<SshPrincipal>,
    /// Login users from email addresses, by user; absent if the rule does not accept them.
    localparts: Option<BTreeMap<UserId, String>>,
    recorders: Vec<String>,
}

impl<'a> ResolvedRule<'a> {
    /// Resolves a rule; `None` if no node is among the sources.
    fn of(
        rule: &'a LoginRule,
        src: &NodeSet,
        terms: &'a ResolvedTerms,
        table: &NodeTable,
    ) -> Option<Self> {
        if src.is_empty() {
            return None;
        }
        let mut by_user: BTreeMap<UserId, Vec<SshPrincipal>> = BTreeMap::new();
        let mut tagged = Vec::new();
        for node in table.nodes_at(src) {
            if let Some(owner) = node.owner {
                by_user.entry(owner).or_default().extend(principals(node));
            }
            for _ in &node.tags {
                tagged.extend(principals(node));
            }
        }
        let localparts = localparts(rule, table, by_user.keys());
        Some(Self {
            rule,
            terms,
            by_user,
            tagged,
            localparts,
            recorders: rule.recorders(terms, table),
        })
    }

    /// Returns the rules of the SSH policy of this node.
    fn rules_for(&self, index: usize, node: &PolicyNode) -> Vec<WireRule> {
        let mut rules = Vec::new();
        let is_self = self.rule.is_self;
        let own = node.owner.and_then(|owner| self.by_user.get_key_value(&owner));
        if let Some((owner, principals)) = own.filter(|_| is_self) {
            self.add_user(*owner, principals, &mut rules);
        }
        if self.terms.any_match(&self.rule.dst, index) {
            self.add_all(&mut rules);
        } else if self.localparts.is_some()
            && self.terms.any_match(&self.rule.src, index)
            && !is_self
        {
            match own {
                Some((owner, principals)) => self.add_user(*owner, principals, &mut rules),
                None => rules.push(self.rule(&principals(node), self.rule.users.clone())),
            }
        }
        rules
    }

    /// Adds the rules for all sources.
    fn add_all(&self, rules: &mut Vec<WireRule>) {
        if self.localparts.is_none() {
            let of_users = self.by_user.values().flatten();
            let all: Vec<_> = of_users.chain(&self.tagged).cloned().collect();
            rules.push(self.rule(&all, self.rule.users.clone()));
            return;
        }
        for (user, principals) in &self.by_user {
            self.add_user(*user, principals, rules);
        }
        if !self.tagged.is_empty() {
            rules.push(self.rule(&self.tagged, self.rule.users.clone()));
        }
    }

    /// Adds the common rule, and one for the login user from the user's email address.
    fn add_user(&self, user: UserId, principals: &[SshPrincipal], rules: &mut Vec<WireRule>) {
        rules.push(self.rule(principals, self.rule.users.clone()));
        let localparts = self.localparts.as_ref();
        if let Some(local) = localparts.and_then(|all| all.get(&user)) {
            let users = BTreeMap::from([(local.clone(), local.clone())]);
            rules.push(self.rule(principals, users));
        }
    }

    fn rule(&self, principals: &[SshPrincipal], ssh_users: BTreeMap<String, String>) -> WireRule {
        WireRule {
            principals: principals.to_vec(),
            ssh_users,
            action: Some(self.action()),
            accept_env: self.rule.accept_env.clone(),
            ..WireRule::default()
        }
    }

    /// Returns the action for clients: if a check is needed, the client must request
    /// [`SSH_CHECK_URL`].
    fn action(&self) -> SshAction {
        let allowed = self.rule.session_action(&self.recorders);
        if allowed.reject || self.rule.check_period.is_none() {
            return allowed;
        }
        SshAction {
            hold_and_delegate: SSH_CHECK_URL.to_owned(),
            recorders: allowed.recorders,
            on_recording_failure: allowed.on_recording_failure,
            ..SshAction::default()
        }
    }
}

fn principals(node: &PolicyNode) -> Vec<SshPrincipal> {
    let principal =
        |address: &IpAddr| SshPrincipal { node_ip: address.to_string(), ..SshPrincipal::default() };
    node.addresses.iter().map(principal).collect()
}

/// Returns local users by requested user. `root` is always in the map, with an empty value if it is
/// not allowed.
pub(super) fn login_users(users: &[String]) -> BTreeMap<String, String> {
    let mut map = BTreeMap::from([("root".to_owned(), String::new())]);
    for user in users {
        if user == "autogroup:nonroot" {
            map.insert("*".to_owned(), "=".to_owned());
        } else if localpart_domain(user).is_none() {
            map.insert(user.clone(), user.clone());
        }
    }
    map
}

/// Returns the login users that `localpart:*@domain` gives to users of the domain.
fn localparts<'a>(
    rule: &LoginRule,
    table: &NodeTable,
    users: impl Iterator<Item = &'a UserId>,
) -> Option<BTreeMap<UserId, String>> {
    if !rule.has_localparts() {
        return None;
    }
    let named = users.filter_map(|id| Some((*id, rule.localpart(table, *id)?.to_owned())));
    Some(named.collect())
}

fn accepts_user(users: &BTreeMap<String, String>, user: &str) -> bool {
    if user.is_empty() {
        return false;
    }
    match users.get(user) {
        Some(local) => !local.is_empty(),
        None => user != "root" && users.contains_key("*"),
    }
}
