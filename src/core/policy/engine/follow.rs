//! Update of an engine to a later state; unchanged parts are shared.

use std::sync::{Arc, OnceLock};

use hydrascale_state::{Change, State};

use super::{Engine, InForce, in_force};
use crate::document::Document;
use crate::funnel::{Funnel, IngressTags};
use crate::node_table::NodeTable;
use crate::node_table::policy_node::ChangedNode;
use crate::plan::Plan;
use crate::recorders::recorder_tags;
use crate::selector::resolved_terms::ResolvedTerms;
use crate::services::HostedService;
use crate::sets::node_set::NodeSet;
use crate::visibility::{ClassInput, Classes};

/// Number of changed nodes up to which each is tested against all terms; above it, it is cheaper to
/// resolve all terms again.
const INCREMENTAL_MAX: usize = 32;

impl Engine {
    /// Returns the engine for a later state; the same `Arc` if the change does not affect its
    /// results.
    pub fn follow(self: &Arc<Self>, state: &State, change: &Change) -> Arc<Self> {
        let next = self.follow_rules(state, change, &|| in_force(state));
        if Arc::ptr_eq(self, &next) && !self.funnel.is_concerned(state, change, self) {
            return next;
        }
        let mut next = Arc::unwrap_or_clone(next);
        next.funnel = Arc::new(match self.table.ingress_tags == next.table.ingress_tags {
            true => self.funnel.follow(state, change, &next),
            false => Funnel::of(state, &next),
        });
        Arc::new(next)
    }

    /// Updates everything except Funnel: first the nodes and users, then the rules of `policy`.
    pub(crate) fn follow_rules(
        self: &Arc<Self>,
        state: &State,
        change: &Change,
        policy: &dyn Fn() -> InForce,
    ) -> Arc<Self> {
        let Some((table, changed_nodes)) = self.table.follow(state, change) else {
            return Arc::new(if self.serves_netmaps {
                Self::of(state)
            } else {
                Self::for_reports(state, policy())
            });
        };
        let (document, parse_errors) = match change.policy {
            true => policy(),
            false => (Arc::clone(&self.document), self.parse_errors.clone()),
        };
        let has_same_matching = self.table.users.exact_emails != state.ignores_email_case();
        if change.policy && !(has_same_matching && self.has_table_for(&document)) {
            let table = table.for_document(state, &document);
            let services = HostedService::all(&document, state);
            let compile = if self.serves_netmaps { Self::compile_with } else { Self::resolve };
            return Arc::new(Self { parse_errors, ..compile(document, table, services) });
        }
        let next = match changed_nodes.is_empty() && change.users.is_empty() {
            true => Arc::clone(self),
            false => Arc::new(self.with_table(table, changed_nodes)),
        };
        let services = match change.policy {
            true => Some(HostedService::all(&document, state)),
            false => self.changed_services(state, change),
        };
        let Some(services) = services else {
            return next;
        };
        Arc::new(Self { parse_errors, ..next.with_rules(document, services) })
    }

    /// Returns true if another document needs the same data of the same nodes.
    fn has_table_for(&self, document: &Document) -> bool {
        document.needs_hostinfo() == self.document.needs_hostinfo()
            && recorder_tags(document) == *self.table.recorder_tags
            && IngressTags::of(document) == self.table.ingress_tags
    }

    /// Returns the services of a later state if they or their hosts differ.
    fn changed_services(&self, state: &State, change: &Change) -> Option<Vec<HostedService>> {
        let advertises = |id| state.services().report(id).is_some();
        let may_differ = change.services || change.nodes.keys().copied().any(advertises);
        let services = may_differ.then(|| HostedService::all(&self.document, state));
        services.filter(|services| !self.services().eq(services))
    }

    /// Applies the same rules to a later node table.
    fn with_table(&self, table: NodeTable, mut changed_nodes: Vec<ChangedNode>) -> Self {
        let renamed = table.users.all.renamed_since(&self.table.users.all);
        changed_nodes.extend(table.unchanged_nodes(&renamed));
        let terms = self.plan.terms.as_slice();
        let names = &self.document.names;
        let has_other_routes = !Arc::ptr_eq(&self.table.approved_routes, &table.approved_routes);
        // Each range has a gap for each address of a guest.
        let updated = (changed_nodes.len() <= INCREMENTAL_MAX
            && table.has_guests_of(&self.table, &changed_nodes))
        .then(|| self.terms.after(&changed_nodes, terms, names, &table, has_other_routes));
        let terms = updated.flatten().unwrap_or_else(|| {
            let readdressed = changed_nodes.iter().filter(|node| node.is_readdressed());
            let readdressed = NodeSet::of(readdressed.map(|node| node.index));
            let mut terms = ResolvedTerms::of(terms, names, &table);
            terms.share(|number| {
                let earlier = self.terms.resolved(number)?;
                let mut matched = earlier.matched_nodes();
                (!matched.any(|nodes| nodes.intersects(&readdressed))).then_some(earlier)
            });
            terms
        });
        self.successor(Arc::clone(&self.plan), table, terms)
    }

    /// Applies another document, or other services, to the same node table.
    fn with_rules(&self, document: Arc<Document>, services: Vec<HostedService>) -> Self {
        let plan = Plan::of(&document, services);
        let same = (plan == *self.plan).then(|| Arc::clone(&self.plan));
        let plan = same.unwrap_or_else(|| Arc::new(plan));
        let earlier = plan.numbers_in(&self.plan);
        let mut terms = self.terms.for_plan(&plan.terms, &document.names, &self.table, &earlier);
        terms.share(|number| self.terms.resolved((*earlier.get(number)?)?));
        Self { document, ..self.successor(plan, self.table.clone(), terms) }
    }

    /// Returns the engine with these parts. The others are shared with this engine where they are
    /// equal, so that a pointer comparison finds them equal.
    fn successor(&self, plan: Arc<Plan>, table: NodeTable, terms: ResolvedTerms) -> Self {
        let input = ClassInput { plan: &plan, terms: &terms, table: &table };
        let derived = self.serves_netmaps.then(|| {
            let classes = self.classes.follow(self.class_input(), input);
            (
                classes.unwrap_or_else(|| Classes::of(input)),
                self.sources.follow(self.class_input(), input),
            )
        });
        let (classes, sources) = derived.unwrap_or_default();
        Self {
            classes,
            sources,
            serves_netmaps: self.serves_netmaps,
            document: Arc::clone(&self.document),
            parse_errors: self.parse_errors.clone(),
            plan,
            table,
            terms,
            funnel: Arc::default(),
            peer_attributes: OnceLock::new(),
        }
    }
}
