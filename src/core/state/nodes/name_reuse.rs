//! The rule by which an ephemeral node, the *successor*, gets the label of the node that it has
//! replaced, the *predecessor* (`node.ephemeral.reuse_names`).

mod apply;

use std::cell::LazyCell;
use std::time::Duration;

use hydrascale_types::{NodeId, Timestamp};

use crate::{Name, Node, State, names};

/// Time within which a running client reconnects: it waits at most 45 s between two attempts.
const RECONNECT_TIME: Duration = Duration::from_secs(60);

impl State {
    /// Returns the nodes that get the label of their predecessor now, the newest first. Several of
    /// them can wait for the same label.
    pub fn due_successors(&self, now: Timestamp) -> impl Iterator<Item = NodeId> {
        let reachable_since = LazyCell::new(|| {
            let open = self.map_streams().filter(|stream| self.is_stream_open(stream));
            open.map(|stream| stream.opened_at).min()
        });
        let nodes = self.reuses_names().then(|| self.nodes().rev());
        let due = nodes
            .into_iter()
            .flatten()
            .filter(move |node| self.is_due_successor(node, || *reachable_since, now));
        due.map(|node| node.id)
    }

    /// Returns true if a new node has a number because of a node that it may replace.
    pub(crate) fn has_predecessor_of(&self, node: &Node) -> bool {
        let holder = || self.node_by_given_name(&node.wanted_label()?);
        self.reuses_names() && holder().is_some_and(|holder| node.may_replace(holder))
    }

    fn reuses_names(&self) -> bool {
        self.settings().is_some_and(|settings| settings.reuses_names)
    }

    /// `reachable_since` returns the start of the oldest map stream that is open.
    fn is_due_successor(
        &self,
        node: &Node,
        reachable_since: impl FnOnce() -> Option<Timestamp>,
        now: Timestamp,
    ) -> bool {
        let Some((label, stream)) = node.wanted_label().zip(self.map_stream(node.id)) else {
            return false;
        };
        let has_left = |holder: &Node| {
            let left = holder.last_contact();
            // The holder may be about to return if both nodes have run side by side, or if all
            // nodes have lost their connection since it left.
            let is_replaced = node.created_at.saturating_add(RECONNECT_TIME) >= left
                && reachable_since().is_some_and(|since| since <= left);
            let grace = self.settings().map_or(RECONNECT_TIME, |settings| settings.stream_grace);
            match is_replaced {
                true => now.saturating_since(left) >= grace,
                false => now.saturating_since(left.max(stream.opened_at)) >= RECONNECT_TIME,
            }
        };
        let holder = self.node_by_given_name(&label);
        let is_vacant = match holder {
            Some(current) => {
                !self.is_online(current.id) && node.may_replace(current) && has_left(current)
            }
            None => node.has_predecessor,
        };
        let name = Name::Host(label.clone());
        // An alias would reserve the label for the owner of the holder, who also owns the node.
        let is_handed_on = || holder.is_some() && self.references_to(&name).alias;
        is_vacant
            && self.is_stream_open(stream)
            && node.has_access(now)
            && !self.lock.locks_out(node)
            && self.reserved_because(&label).is_none()
            && (self.is_open_to(&name, || self.holder_of(node)) || is_handed_on())
    }
}

impl Node {
    /// Returns the label without its number, if the node is ephemeral and got a number because that
    /// label was taken.
    pub(crate) fn wanted_label(&self) -> Option<String> {
        if !self.ephemeral || self.name_is_chosen {
            return None;
        }
        let label = names::split_number(&self.given_name).map(|_| self.derived_label())?;
        (label != self.given_name && names::is_derived(&self.given_name, &label)).then_some(label)
    }

    /// Returns true if this node can get the label of `holder` once that node is offline.
    pub(crate) fn may_replace(&self, holder: &Self) -> bool {
        holder.ephemeral
            && !holder.name_is_chosen
            && (holder.user_id, &holder.tags) == (self.user_id, &self.tags)
            && holder.given_name == holder.derived_label()
    }

    fn derived_label(&self) -> String {
        let model = &self.hostinfo.device_model;
        names::label_of(names::label_source(&self.hostname, model))
    }
}
