//! Recording of the inputs that a log entry has replaced.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::{
    AccessChange, AccessChangeRow, AccessHistoryRow, AuditRow, HistoryTrack, NodeInputs,
    NodeVersion, PolicyInputs, ServiceVersion, UserVersion,
};
use hydrascale_types::NodeId;

use super::{inputs, text_delta};
use crate::apply::txn::Txn;
use crate::tables::codec::encode;
use crate::tables::difference::changed_keys;
use crate::{NodeChange, State};

impl Txn<'_> {
    /// Starts the history, unless it runs or the tailnet does not exist.
    pub(crate) fn start_access_history(&mut self) {
        if self.state.tailnet.is_some() && self.state.access_history.extent.is_none() {
            self.put(AccessHistoryRow { since_ms: self.now().unix_ms(), ..Default::default() });
        }
    }

    /// Stores the inputs of `before` that differ now, in one row for each audit record and track.
    pub(crate) fn record_access_changes(&mut self, before: &State) {
        if before.access_history.extent.is_none() {
            return;
        }
        let mut changes =
            Changes { before, after: &self.state, records: None, rows: BTreeMap::new() };
        changes.compare_rules(&self.change);
        for id in self.candidate_nodes(before) {
            changes.compare_node(id);
        }
        let rows = changes.rows;
        for ((_, track), change) in &rows {
            self.put(AccessChangeRow {
                track: (*track).into(),
                id: self.state.access_history.next_id(),
                at_ms: self.now().unix_ms(),
                change: encode(change),
            });
        }
        for track in BTreeSet::from_iter(rows.into_keys().map(|(_, track)| track)) {
            self.evict_access_changes(track);
        }
    }

    /// Returns the nodes whose inputs can differ.
    fn candidate_nodes(&self, before: &State) -> BTreeSet<NodeId> {
        let changed = self.change.nodes.iter().filter(|(_, change)| concerns_inputs(change));
        let mut ids = BTreeSet::from_iter(changed.map(|(id, _)| *id));
        if self.change.signatures {
            ids.extend(self.state.nodes.keys());
        } else if self.change.lock {
            ids.extend(changed_keys(&before.lock.nodes, &self.state.lock.nodes));
        }
        ids
    }
}

const fn concerns_inputs(change: &NodeChange) -> bool {
    change.added
        || change.removed
        || change.full
        || change.routes
        || change.hostinfo
        || change.attributes
        || change.node_key
        || change.expiry
}

/// Rows under construction.
struct Changes<'a> {
    before: &'a State,
    after: &'a State,
    /// The last new audit record about each object. Most entries change no input, and need none.
    records: Option<BTreeMap<&'a str, &'a AuditRow>>,
    /// Changes by the ID of their audit record, and by track.
    rows: BTreeMap<(u64, HistoryTrack), AccessChange>,
}

impl<'a> Changes<'a> {
    fn compare_rules(&mut self, change: &crate::Change) {
        let states @ [before, after] = [self.before, self.after];
        for id in &change.users {
            let [old, new] = states.map(|state| state.user(*id).map(|user| inputs::of_user(user)));
            if old != new {
                let row = self.row(&format!("user {id}"), HistoryTrack::Rules);
                row.users.push(UserVersion { id: id.0, inputs: old });
            }
        }
        for name in changed_keys(&before.services.rows, &after.services.rows) {
            let [old, new] = states
                .map(|state| state.services.get(&name).map(|service| inputs::of_service(service)));
            if old != new {
                let row = self.row(&name, HistoryTrack::Rules);
                row.services.push(ServiceVersion { name, inputs: old });
            }
        }
        if before.current_policy_version() != after.current_policy_version() {
            let text = text_delta::between(inputs::policy_text(after), inputs::policy_text(before));
            let row = self.row("policy", HistoryTrack::Rules);
            row.policy = Some(PolicyInputs { text, ..inputs::of_policy(before) });
            if let Some(policy) = after.policy().filter(|_| row.actor.is_empty()) {
                row.actor.clone_from(&policy.author);
            }
        }
        if change.settings || change.self_service || before.is_closed() != after.is_closed() {
            let [old, new] = states.map(inputs::of_tailnet);
            if old != new {
                self.row("", HistoryTrack::Rules).tailnet = Some(old);
            }
        }
    }

    fn compare_node(&mut self, id: NodeId) {
        let states = [self.before, self.after];
        let [old, new] =
            states.map(|state| state.node(id).map(|node| inputs::of_node(node, state)));
        if old == new {
            return;
        }
        let is_ephemeral =
            states.iter().all(|state| state.node(id).is_none_or(|node| node.ephemeral));
        let row =
            self.row(&format!("node {id}"), track_of(old.as_ref(), new.as_ref(), is_ephemeral));
        row.nodes.push(NodeVersion { id: id.0, inputs: old, is_last: new.is_none() });
    }

    /// Returns the row for the audit record that names an object; for "", the last new record.
    fn row(&mut self, object: &str, track: HistoryTrack) -> &mut AccessChange {
        let (before, after) = (self.before, self.after);
        let record = self.records.get_or_insert_with(|| new_records(before, after)).get(object);
        let record_id = record.map_or(0, |record| record.id);
        let actor = record.and_then(|record| record.entry.as_ref()).map(|entry| &entry.actor);
        self.rows.entry((record_id, track)).or_insert_with(|| AccessChange {
            record_id,
            actor: actor.cloned().unwrap_or_default(),
            ..AccessChange::default()
        })
    }
}

fn new_records<'a>(before: &State, after: &'a State) -> BTreeMap<&'a str, &'a AuditRow> {
    let mut records = BTreeMap::new();
    for record in after.audit.after(before.audit.last_id()) {
        let Some(entry) = record.entry.as_ref().filter(|entry| entry.refusal.is_none()) else {
            continue;
        };
        let target = entry.target.split([',', '(']).next().unwrap_or_default().trim_end();
        let changed = record.changes.iter().map(|change| change.object.as_str());
        for object in record.objects.iter().map(String::as_str).chain(changed).chain([target, ""]) {
            // A record also lists the owner of a node, and the members that a policy has moved.
            let is_owner = object.starts_with("user ") && entry.action.starts_with("node.");
            if !(is_owner && records.contains_key(object)) {
                records.insert(object, record);
            }
        }
    }
    records
}

fn track_of(
    old: Option<&NodeInputs>,
    new: Option<&NodeInputs>,
    is_ephemeral: bool,
) -> HistoryTrack {
    let is_server = |node: &NodeInputs| !node.tags.is_empty() || !node.routes.is_empty();
    let differs_in_posture = |(old, new): (&NodeInputs, &NodeInputs)| {
        NodeInputs { posture: new.posture.clone(), ..old.clone() } == *new
    };
    if is_ephemeral {
        HistoryTrack::Ephemeral
    } else if old.zip(new).is_some_and(differs_in_posture) {
        HistoryTrack::Posture
    } else if old.into_iter().chain(new).any(is_server) {
        HistoryTrack::Tagged
    } else {
        HistoryTrack::Personal
    }
}
