//! Input of an explanation, and the data that its steps share.

use hydrascale_state::State;
use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::question::Question;
use super::rules::{ResolvedSshRule, Rule};
use crate::engine::Engine;
use crate::node_table::NodeTable;

/// Input for explanations.
pub struct ExplainContext<'a> {
    /// Engine, compiled for `state`.
    pub engine: &'a Engine,
    /// State, for the names of nodes.
    pub state: &'a State,
    /// Returns the subnet routes for which a node is the primary.
    pub primary: &'a dyn Fn(NodeId) -> Vec<IpNet>,
}

/// Data for the answer to one question.
pub(super) struct Explainer<'a> {
    pub(super) context: &'a ExplainContext<'a>,
    pub(super) table: &'a NodeTable,
    pub(super) rules: Vec<Rule<'a>>,
    pub(super) logins: Vec<ResolvedSshRule<'a>>,
    pub(super) question: &'a Question,
}
