//! Update of the classes to other rules or other nodes.
//!
//! A node has *moved* if it is in other signature terms than before. Only such nodes get another class.
//! A class with the same links as before keeps its peers, apart from the moved nodes. The routers of
//! grants with `via` always count as moved: these grants link no other nodes with each other.

use std::sync::Arc;

use super::{Class, ClassInput, ClassNo, Classes, NONE, links, via_routers};
use crate::plan::term::TermNo;
use crate::sets::node_set::NodeSet;

/// Number of moved nodes that are always updated one by one.
const MOVED_MIN: usize = 32;
/// Beyond that number, it is cheaper to compute all classes if more than one node in so many has moved.
const NODES_PER_MOVED: usize = 64;
/// Number of classes that may be added, beyond twice the number of the last full computation,
/// before all are computed again to remove those without nodes.
const CLASSES_SPARE: usize = 64;

/// Difference between two inputs with equal node indexes.
struct Step<'a> {
    input: ClassInput<'a>,
    is_same_plan: bool,
    /// For each earlier term its later number, if it is a signature term in both plans.
    kept: Vec<Option<TermNo>>,
    /// Later numbers of the kept terms to which other routes lead.
    rerouted: NodeSet,
    moved: NodeSet,
}

impl<'a> Step<'a> {
    fn of(earlier: ClassInput<'_>, input: ClassInput<'a>) -> Self {
        let mut step = Self {
            input,
            is_same_plan: std::ptr::eq(earlier.plan, input.plan),
            kept: vec![None; earlier.plan.terms.len()],
            rerouted: NodeSet::default(),
            moved: earlier.table.changed_indexes(input.table),
        };
        let mut added = input.plan.signature_terms.clone();
        let numbers = earlier.plan.numbers_in(input.plan).into_iter();
        for ((term, later), kept) in numbers.enumerate().zip(&mut step.kept) {
            if !earlier.plan.signature_terms.contains(term) {
                continue;
            }
            *kept = later.filter(|later| added.contains(*later));
            let old = earlier.terms.resolved(term);
            let new = kept.and_then(|later| input.terms.resolved(later));
            if old.map(Arc::as_ptr) != new.map(Arc::as_ptr) {
                let old_nodes = earlier.terms.concerned_nodes(&[term]);
                let new_nodes = input.terms.concerned_nodes(kept.as_slice());
                step.moved.add_difference(&old_nodes, &new_nodes);
            }
            if let Some(later) = *kept {
                added.remove(later);
                step.rerouted.set(
                    later,
                    old.map(|resolved| &resolved.routes) != new.map(|resolved| &resolved.routes),
                );
            }
        }
        step.moved.add(&input.terms.concerned_nodes(&Vec::from_iter(added.iter())));
        step
    }

    /// Returns the later numbers of earlier terms; `None` unless all are kept.
    fn renumbered(&self, terms: &NodeSet) -> Option<NodeSet> {
        let later = terms.iter().map(|term| *self.kept.get(term)?);
        Some(NodeSet::of(later.collect::<Option<Vec<_>>>()?))
    }
}

/// A node that may be in other terms than before.
struct MovedNode {
    index: usize,
    signature: NodeSet,
    /// Terms whose nodes see this node because it is a router of a grant with `via`.
    via_viewers: NodeSet,
}

impl Classes {
    /// Returns the classes for a later input with equal node indexes; `None` if it is cheaper to
    /// compute all again.
    pub(crate) fn follow(&self, earlier: ClassInput<'_>, input: ClassInput<'_>) -> Option<Self> {
        let mut step = Step::of(earlier, input);
        let mut next = Self {
            classes: Vec::new(),
            class_of: self.class_of.clone(),
            routers: via_routers(input),
            full_count: self.full_count,
        };
        for routers in self.routers.iter().chain(&*next.routers) {
            step.moved.add(routers);
        }
        if step.moved.len() > MOVED_MIN.max(input.table.size() / NODES_PER_MOVED) {
            return None;
        }
        let moved = Vec::from_iter(step.moved.iter().map(|index| next.moved_node(index, input)));
        let classes = self.classes.iter();
        next.classes = classes.map(|class| next.updated(class.as_ref()?, &step, &moved)).collect();
        next.class_of.resize(input.table.size(), NONE);
        for MovedNode { index, signature, .. } in moved {
            let class = match input.table.node(index) {
                Some(_) => next.class_with(signature, input),
                None => NONE,
            };
            *next.class_of.get_mut(index)? = class;
        }
        (next.classes.len() <= next.full_count * 2 + CLASSES_SPARE).then_some(next)
    }

    fn moved_node(&self, index: usize, input: ClassInput<'_>) -> MovedNode {
        let signature = self.signature(index, input);
        let links = input.plan.via_links.iter().zip(&*self.routers);
        let viewers = links
            .filter(|(_, routers)| routers.contains(index))
            .flat_map(|(link, _)| [(&link.from, &link.to), (&link.to, &link.from)])
            .filter(|(own, _)| own.iter().any(|term| signature.contains(*term)))
            .flat_map(|(_, others)| others);
        let via_viewers = NodeSet::of(viewers.copied());
        MovedNode { index, signature, via_viewers }
    }

    /// Returns the signature of the node at an index.
    fn signature(&self, index: usize, input: ClassInput<'_>) -> NodeSet {
        let is_in = |term: &TermNo| {
            input.terms.resolved(*term).is_some_and(|resolved| resolved.concerns(index))
        };
        let routed = self
            .routers
            .iter()
            .zip(input.plan.terms.len()..)
            .filter_map(|(routers, number)| routers.contains(index).then_some(number));
        NodeSet::of(input.plan.signature_terms.iter().filter(is_in).chain(routed))
    }

    /// Returns an earlier class after a step; `None` if all of its nodes have moved.
    fn updated(
        &self,
        class: &Arc<Class>,
        step: &Step<'_>,
        moved: &[MovedNode],
    ) -> Option<Arc<Class>> {
        if class.is_via_router {
            return None;
        }
        let mut class = Arc::clone(class);
        if !step.is_same_plan {
            let signature = step.renumbered(&class.signature)?;
            let (links, route_terms) = links(&signature, step.input.plan);
            let has_same_links = step.renumbered(&class.links).as_ref() == Some(&links)
                && step.renumbered(&class.route_terms).as_ref() == Some(&route_terms);
            if !has_same_links {
                return Some(Arc::new(self.compute(signature, step.input)));
            }
            if (&signature, &links, &route_terms)
                != (&class.signature, &class.links, &class.route_terms)
            {
                let class = Arc::make_mut(&mut class);
                (class.signature, class.links, class.route_terms) = (signature, links, route_terms);
            }
        }
        if class.route_terms.intersects(&step.rerouted) {
            return Some(Arc::new(self.compute(class.signature.clone(), step.input)));
        }
        for MovedNode { index, signature, via_viewers } in moved {
            let sees = class.links.intersects(signature) || class.signature.intersects(via_viewers);
            if class.peers.contains(*index) != sees {
                Arc::make_mut(&mut class).peers.set(*index, sees);
            }
        }
        Some(class)
    }

    /// Returns the class with this signature; adds it if there is none.
    fn class_with(&mut self, signature: NodeSet, input: ClassInput<'_>) -> ClassNo {
        let has_it = |class: &Option<Arc<Class>>| {
            class.as_ref().is_some_and(|class| class.signature == signature)
        };
        if let Some(found) = self.classes.iter().position(has_it) {
            return ClassNo::try_from(found).unwrap_or(NONE);
        }
        let free = self.classes.iter().position(Option::is_none);
        self.put(free.unwrap_or(self.classes.len()), self.compute(signature, input))
    }
}
