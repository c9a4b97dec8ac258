//! A policy, compiled for one state of the tailnet.

mod dns_access;
mod follow;
mod potential;
mod reach;
mod services;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use hydrascale_state::State;
use hydrascale_syntax::PolicyErrors;
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{CapMap, FilterRule, SshPolicy};
use ipnet::IpNet;

pub use self::potential::{Holder, Identity, Opening, StandIn};
pub use self::reach::FailedPostures;
use super::cost_limits::allowance::Allowance;
use super::document::Document;
use super::funnel::Funnel;
use super::login::LoginDecision;
use super::node_table::NodeTable;
use super::plan::Plan;
use super::routing::ChooseRouter;
use super::services::HostedService;
use super::visibility::{Class, ClassInput, Classes};
use super::{attributes, filter, login, routing};
use crate::attributes::peers::PeerAttributes;
use crate::filter::sources::Sources;
use crate::node_table::policy_users::PolicyUsers;
use crate::selector::resolved_terms::ResolvedTerms;
use crate::sets::node_set::NodeSet;

/// Class of nodes that the engine does not know.
const UNKNOWN: u64 = u64::MAX;
/// Flag in a class number: the class has a single node, not all nodes of an owner.
const SINGLE_NODE: u64 = 1 << 31;

/// Compiled policy that answers queries about the nodes of one state. A node that was added later
/// sees no peers and no node can reach it, until the engine is updated with
/// [`Self::follow`].
#[derive(Clone)]
pub struct Engine {
    document: Arc<Document>,
    /// Errors of the policy in force, if this version cannot parse it; `document` then allows
    /// nothing.
    parse_errors: Option<Arc<PolicyErrors>>,
    pub(super) plan: Arc<Plan>,
    pub(super) table: NodeTable,
    pub(super) terms: ResolvedTerms,
    pub(super) sources: Sources,
    pub(super) classes: Classes,
    pub(super) funnel: Arc<Funnel>,
    peer_attributes: OnceLock<PeerAttributes>,
    /// False if `sources`, `classes` and `funnel` are empty.
    serves_netmaps: bool,
}

impl Engine {
    /// Compiles a document for a state.
    pub fn new(document: Arc<Document>, state: &State) -> Self {
        let table = NodeTable::of(state, &document);
        let services = HostedService::all(&document, state);
        let mut engine = Self::compile_with(document, table, services);
        engine.funnel = Arc::new(Funnel::of(state, &engine));
        engine
    }

    /// Compiles the policy in force in a state. It was checked when it was set; users and email
    /// domains that were removed since then do no harm. If this version cannot parse it all the
    /// same, the engine allows nothing and [`Self::parse_errors`] returns the errors.
    pub fn of(state: &State) -> Self {
        let (document, parse_errors) = in_force(state);
        Self { parse_errors, ..Self::new(document, state) }
    }

    /// Like [`Self::of`], but only resolves the terms, which is all that a brief access report reads.
    /// Update it with `follow_rules`.
    pub(crate) fn for_reports(state: &State, (document, parse_errors): InForce) -> Self {
        let table = NodeTable::of(state, &document);
        let services = HostedService::all(&document, state);
        Self { parse_errors, ..Self::resolve(document, table, services) }
    }

    /// Returns the nodes that run Tailscale SSH.
    pub(crate) fn ssh_servers(&self, state: &State) -> NodeSet {
        let servers = state.nodes().filter(|node| !node.hostinfo.ssh_host_keys.is_empty());
        NodeSet::of(servers.filter_map(|node| self.table.index(node.id)))
    }

    /// Returns an engine whose rules also apply to the nodes of its state that are not authorized.
    /// It serves explanations, and must not compute netmaps.
    pub fn with_unauthorized(&self, state: &State) -> Cow<'_, Self> {
        if state.nodes().all(|node| node.is_authorized()) {
            return Cow::Borrowed(self);
        }
        let table = NodeTable::selecting(state, &self.document, |_| true);
        let document = Arc::clone(&self.document);
        let services = self.services().cloned();
        Cow::Owned(Self::compile_with(document, table, services.collect()))
    }

    /// Compiles a document for these nodes and users.
    #[cfg(test)]
    pub(super) fn compile(document: Arc<Document>, table: NodeTable) -> Self {
        Self::compile_with(document, table, Vec::new())
    }

    fn compile_with(
        document: Arc<Document>,
        table: NodeTable,
        services: Vec<HostedService>,
    ) -> Self {
        let engine = Self::resolve(document, table, services);
        Self {
            classes: Classes::of(engine.class_input()),
            sources: Sources::of(&engine.plan, &engine.terms, &engine.table),
            serves_netmaps: true,
            ..engine
        }
    }

    fn resolve(document: Arc<Document>, table: NodeTable, services: Vec<HostedService>) -> Self {
        let plan = Arc::new(Plan::of(&document, services));
        let terms = ResolvedTerms::of(&plan.terms, &document.names, &table);
        Self {
            classes: Classes::default(),
            sources: Sources::default(),
            serves_netmaps: false,
            document,
            parse_errors: None,
            plan,
            table,
            terms,
            funnel: Arc::default(),
            peer_attributes: OnceLock::new(),
        }
    }

    /// Returns the errors of the policy in force if this version cannot parse it.
    pub fn parse_errors(&self) -> Option<&PolicyErrors> {
        self.parse_errors.as_deref()
    }

    pub(super) const fn table(&self) -> &NodeTable {
        &self.table
    }

    /// Returns the document that the engine was compiled from.
    pub const fn document(&self) -> &Arc<Document> {
        &self.document
    }

    /// Returns the number of visibility classes that contain nodes.
    pub fn class_count(&self) -> usize {
        self.classes.count()
    }

    /// Returns the number of rules and services that a query about one node may have to test.
    pub fn rule_count(&self) -> usize {
        let plan = &self.plan;
        plan.rules.len()
            + plan.login_rules.len()
            + plan.attribute_grants.len()
            + plan.services.len()
    }

    fn class_input(&self) -> ClassInput<'_> {
        ClassInput { plan: &self.plan, terms: &self.terms, table: &self.table }
    }

    /// Returns the class of a node. Nodes of one class see the same peers, apart from themselves,
    /// with the same data, so that a response encoded for one of them serves all. Classes of
    /// different engines cannot be compared.
    pub fn class(&self, viewer: NodeId) -> u64 {
        let class = self.route_class(viewer);
        // Routers and unknown nodes have a class of their own already.
        let index = self.table.index(viewer).filter(|_| class & u64::from(u32::MAX) == 0);
        let owner = index
            .and_then(|index| self.table.node(index)?.owner)
            .filter(|_| !self.plan.self_sources.is_empty());
        let first = owner.and_then(|owner| self.table.owned(owner).first());
        let class = first.map_or(class, |first| class | (*first as u64 + 1));
        self.funnel.class(viewer, class)
    }

    /// Returns the class of a node without regard to its owner. Nodes of one such class may use the
    /// same routes of any peer, but can see different peers if rules have `autogroup:self`.
    pub fn route_class(&self, viewer: NodeId) -> u64 {
        let index = self.table.index(viewer);
        let class = index.and_then(|index| Some((index, self.classes.number(index)?)));
        let Some((index, class)) = class else {
            return UNKNOWN;
        };
        // A router also sees the routes that it shares with other routers.
        let node = self.table.node(index);
        let is_router = node.is_some_and(|node| !node.subnets.is_empty());
        let single = if is_router { index as u64 | SINGLE_NODE } else { 0 };
        u64::from(class) << 32 | single
    }

    /// Returns the peers that `viewer` may see, in id order and without itself.
    pub fn peers(&self, viewer: NodeId) -> impl Iterator<Item = NodeId> {
        self.class_peers(viewer).filter(move |id| *id != viewer)
    }

    /// Returns the nodes that the class of `viewer` may see, in id order. Every node of the class
    /// sees all of them except itself.
    pub fn class_peers(&self, viewer: NodeId) -> impl Iterator<Item = NodeId> {
        let index = self.table.index(viewer);
        let peers = index.map(|index| self.peers_at(index)).unwrap_or_default();
        let ids = self.table.ids();
        let mut peers: Vec<NodeId> = peers
            .iter()
            .filter_map(|index| ids.get(index).copied())
            .chain(self.funnel.peers(viewer))
            .collect();
        peers.sort();
        peers.into_iter()
    }

    /// Returns an upper bound of the number of [`Self::class_peers`], at less cost.
    pub fn class_peers_max(&self, viewer: NodeId) -> usize {
        let by_rules = self.table.index(viewer).map_or(0, |index| {
            let class = self.classes.class(index);
            class.map_or(0, |class| class.peers.len()) + self.owned_with(index).len()
        });
        by_rules + self.funnel.peers(viewer).count()
    }

    /// Returns the peers of the node at this index, and the node itself if others of its class see
    /// it.
    pub(super) fn peers_at(&self, index: usize) -> NodeSet {
        let class = self.classes.class(index);
        let mut peers = class.map(|class| class.peers.clone()).unwrap_or_default();
        for peer in self.owned_with(index) {
            if self.is_self_peer(index, *peer) {
                peers.insert(*peer);
            }
        }
        peers
    }

    /// Returns the nodes that see one of these nodes, and perhaps further nodes of their owners.
    pub fn viewers(&self, nodes: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let indexes = NodeSet::of(nodes.iter().filter_map(|id| self.table.index(*id)));
        let viewers = self.viewers_at(&indexes);
        let ids = self.table.ids();
        let by_rules = viewers.iter().filter_map(|index| ids.get(index).copied());
        let by_funnel = nodes.iter().flat_map(|id| self.funnel.peers(*id));
        by_rules.chain(by_funnel).collect()
    }

    /// The same by indexes. Two nodes see each other or not at all, so these are their peers.
    pub(super) fn viewers_at(&self, nodes: &NodeSet) -> NodeSet {
        let mut viewers = NodeSet::default();
        let mut classes = BTreeSet::new();
        let mut owners = BTreeSet::new();
        for index in nodes.iter() {
            let class = self.classes.class(index);
            if let Some(class) = class.filter(|_| classes.insert(self.classes.number(index))) {
                viewers.add(&class.peers);
            }
            let owned = self.owned_with(index);
            if owners.insert(owned.first()) {
                owned.iter().for_each(|index| viewers.insert(*index));
            }
        }
        viewers
    }

    /// Returns the nodes of the same owner; none if no rule has `autogroup:self`.
    fn owned_with(&self, index: usize) -> &[usize] {
        let node = self.table.node(index).filter(|_| !self.plan.self_sources.is_empty());
        let owner = node.and_then(|node| node.owner);
        owner.map_or(&[], |owner| self.table.owned(owner))
    }

    /// Returns true if `autogroup:self` links two nodes of one owner.
    fn is_self_peer(&self, viewer: usize, peer: usize) -> bool {
        let mut sources = self.plan.self_sources.iter();
        sources.any(|source| {
            let source = self.plan.sources.get(*source);
            source.is_some_and(|source| {
                self.terms.any_match(&source.terms, viewer)
                    || self.terms.any_match(&source.terms, peer)
            })
        })
    }

    /// Returns true if the IPv4 address of a node is sent to no node (`disable-ipv4`).
    pub fn hides_ipv4(&self, node: NodeId) -> bool {
        let index = self.table.index(node);
        index.is_some_and(|index| self.for_peers().hides_ipv4(&self.table, index))
    }

    fn for_peers(&self) -> &PeerAttributes {
        self.peer_attributes.get_or_init(|| PeerAttributes::of(self))
    }

    /// Returns the subnet routers and exit nodes, in id order.
    pub fn nodes_with_routes(&self) -> impl Iterator<Item = NodeId> {
        let indexes = &self.table.approved_routes.nodes_with_routes;
        self.table.nodes_at(indexes).map(|node| node.id)
    }

    /// Returns true if `viewer` may see `peer`.
    pub fn sees(&self, viewer: NodeId, peer: NodeId) -> bool {
        let indexes = self.table.index(viewer).zip(self.table.index(peer));
        indexes.is_some_and(|(viewer, peer)| self.sees_at(viewer, peer))
            || self.funnel.links(viewer, peer)
    }

    /// Returns the nodes that have an exit node as a peer. A rule for a part of the internet gives
    /// its sources none.
    pub(crate) fn exit_node_peers(&self) -> NodeSet {
        let mut all = NodeSet::default();
        for exit_node in self.table.approved_routes.exit_nodes.iter() {
            let mut peers = self.peers_at(exit_node);
            peers.remove(exit_node);
            all.add(&peers);
        }
        all
    }

    pub(super) fn sees_at(&self, viewer: usize, peer: usize) -> bool {
        let class = self.classes.class(viewer);
        let is_owned = || self.owned_with(viewer).binary_search(&peer).is_ok();
        class.is_some_and(|class| class.peers.contains(peer))
            || (is_owned() && self.is_self_peer(viewer, peer))
    }

    /// Returns the routes of a peer that a viewer gets beside the peer's addresses
    /// (`tailcfg.Node.AllowedIPs`), sorted; `primary` are those for which the peer is the primary.
    pub fn routes(&self, viewer: NodeId, peer: NodeId, primary: &[IpNet]) -> BTreeSet<IpNet> {
        self.routes_choosing(viewer, peer, primary, None)
    }

    /// Like [`Self::routes`], with a function that chooses among the routers of a grant with `via`.
    pub fn routes_choosing(
        &self,
        viewer: NodeId,
        peer: NodeId,
        primary: &[IpNet],
        choose: Option<ChooseRouter<'_>>,
    ) -> BTreeSet<IpNet> {
        let Some((viewer, peer)) = self.table.index(viewer).zip(self.table.index(peer)) else {
            return BTreeSet::new();
        };
        let nothing = Class::default();
        let class = self.classes.class(viewer).map_or(&nothing, |class| class);
        routing::routes_of(self.class_input(), viewer, peer, primary, class, choose)
    }

    /// Decides an SSH login from one node at another as this local user.
    pub fn decide_login(&self, src: NodeId, dst: NodeId, user: &str) -> LoginDecision {
        let indexes = self.table.index(src).zip(self.table.index(dst));
        indexes.map_or_else(LoginDecision::unmatched, |indexes| {
            login::decide(&self.plan.login_rules, &self.terms, &self.table, indexes, user)
        })
    }

    pub(super) fn filter_input(&self) -> filter::FilterInput<'_> {
        filter::FilterInput {
            plan: &self.plan,
            terms: &self.terms,
            sources: &self.sources,
            table: &self.table,
        }
    }

    /// Returns the packet filter of a node, as far as it fits the cost limit.
    pub fn filter(&self, node: NodeId) -> Vec<FilterRule> {
        self.write_filter(node, false)
    }

    /// Like [`Self::filter`], but lists of sources can be references that only
    /// [`crate::inbound::InboundReader`] resolves. Writing the lists is most of the work of a filter.
    pub fn abridged_filter(&self, node: NodeId) -> Vec<FilterRule> {
        // The ingresses are removed from the written lists of a Funnel node.
        self.write_filter(node, self.funnel_ports(node).is_none())
    }

    fn write_filter(&self, node: NodeId, abridges: bool) -> Vec<FilterRule> {
        let Some(index) = self.table.index(node) else {
            return Vec::new();
        };
        let demands = filter::demands(self, index);
        let mut allowance = Allowance::of(self, index, &demands);
        allowance.abridges = abridges;
        let mut filter = filter::reduce(self.filter_input(), index, &allowance);
        filter.extend(self.service_filter(node, &allowance));
        self.add_recorder_addresses(&mut filter);
        let unrecorded = allowance.unrecorded_sources(self, &demands);
        if !unrecorded.is_empty() {
            filter.extend(self.recording_requirement(index, unrecorded));
        }
        filter
    }

    /// Returns the SSH policy of a node, as far as it fits the cost limit.
    pub fn ssh_policy(&self, node: NodeId) -> SshPolicy {
        let index = self.table.index(node);
        index.map_or_else(SshPolicy::default, |index| {
            let allowance = Allowance::of(self, index, &login::demands(self, index));
            login::policy(&self.plan, &self.terms, &self.table, index, &allowance)
        })
    }

    /// Returns true if the node is a destination of an SSH rule.
    pub fn is_ssh_destination(&self, node: NodeId) -> bool {
        self.table.index(node).is_some_and(|index| {
            login::is_destination(&self.plan.login_rules, &self.terms, &self.table, index)
        })
    }

    /// Returns the attributes of a node that are sent to its peers.
    pub fn peer_attributes(&self, node: NodeId) -> CapMap {
        let index = self.table.index(node);
        let mut sent =
            index.map_or_else(CapMap::new, |index| self.for_peers().of_node(&self.table, index));
        sent.extend(self.funnel.peer_attribute(node).map(|name| (name, Vec::new())));
        let is_known = index.is_some() || self.is_ingress(node);
        if is_known && self.for_peers().disables_hybrid_handshakes {
            sent.insert(attributes::DISABLE_HYBRID_HANDSHAKES.to_owned(), Vec::new());
        }
        sent
    }

    /// Returns the attributes of a node.
    pub fn attributes(&self, node: NodeId) -> CapMap {
        let index = self.table.index(node);
        let mut attributes = index.map_or_else(CapMap::new, |index| {
            attributes::of_node(
                &self.plan.attribute_grants,
                &self.terms,
                &self.table,
                index,
                |_| true,
            )
        });
        self.add_service_attributes(node, &mut attributes);
        self.with_funnel_attributes(node, attributes)
    }
}

/// Returns the policy in force; if this version cannot parse it, a document that allows nothing,
/// and the errors.
pub(super) fn in_force(state: &State) -> InForce {
    let text = state.policy().map_or("", |policy| policy.text.as_str());
    match Document::parse(text, &PolicyUsers::default()) {
        Ok(document) => (Arc::new(document), None),
        Err(errors) => (Arc::new(Document::closed()), Some(Arc::new(errors))),
    }
}

/// Document that applies, and the errors of the text if that is not its document.
pub(super) type InForce = (Arc<Document>, Option<Arc<PolicyErrors>>);
