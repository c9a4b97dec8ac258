//! The policy engine: compiles a policy file into peer visibility, packet filters, routes, SSH
//! policies and node attributes.
//!
//! Pure code. Netmaps query [`Engine`]; without a policy every node may reach every other node. The
//! stages of compilation: `hydrascale_syntax` parses the text, [`Document`] is the decoded file, `planner`
//! converts it to a `plan` of rules over terms, `resolved_terms` and `visibility` resolve these for
//! the nodes of a `node_table`, and `filter`, `routing`, `login`, `attributes` and `run_tests`
//! answer queries. Invariants and decisions: `DESIGN.md`.

mod applications;
mod attributes;
mod check;
mod cost_limits;
mod difference;
mod document;
mod engine;
pub mod explain;
mod filter;
mod funnel;
pub mod inbound;
mod locked_out;
mod login;
mod node_table;
mod parsed_policy;
mod permissions;
mod plan;
mod posture;
mod recorders;
mod references;
mod requestable;
mod routing;
mod selector;
mod services;
mod sets;
mod translate;
mod visibility;
mod widening;

#[cfg(test)]
mod tests;

pub use hydrascale_syntax::{
    PolicyError, PolicyErrors, Position, hidden_characters, is_yaml, to_json, with_tests,
};

pub use self::applications::{APP_CONNECTORS, Application};
pub use self::attributes::known::{NEXTDNS, attribute_warning, is_nextdns_profile};
pub use self::attributes::update::{InvalidAttribute, attribute_updates};
pub use self::attributes::{ATTRIBUTES_OF_ALL, SUGGEST_EXIT_NODE, risk as attribute_risk};
pub use self::check::spelling::closest;
pub use self::check::{
    CheckedPolicy, Members, OfflineCheck, UnmatchedRule, Warnings, check, check_offline,
    check_offline_with, unmatched_rules,
};
pub use self::difference::{Difference, PeerChange};
pub use self::document::{
    Acl, AutoApprovers, DerpRegions, Document, Grant, IpEntry, Names, NodeAttr, SshRule, SshTest,
    Test, Text, check_level, parse_derp_source,
};
pub use self::engine::{Engine, FailedPostures, Holder, Identity, Opening, StandIn};
pub use self::filter::source_sets::includes_sources;
pub use self::funnel::{FUNNEL, FUNNEL_INGRESS, FunnelPorts};
pub use self::locked_out::LockedOut;
pub use self::login::{LoginDecision, SSH_CHECK_URL};
pub use self::node_table::policy_users::PolicyUsers;
pub use self::parsed_policy::ParsedPolicy;
pub use self::permissions::Permissions;
pub use self::posture::{
    Comparison, Condition, Literal, Posture, PostureAlert, built_in_attributes,
};
pub use self::references::{pending_email_matches, references};
pub use self::requestable::{InvalidParty, user_of_party};
pub use self::routing::ChooseRouter;
pub use self::selector::owner::Owner;
pub use self::selector::{Autogroup, LocatedSelector, Role, Selector};
pub use self::services::{HostApproval, HostedService};
pub use self::translate::Translation;
pub use self::widening::Widening;
