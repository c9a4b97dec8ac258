//! The inputs at a past time, found by taking back the later changes.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::{
    AccessChange, NodeInputs, PolicyInputs, ServiceDefinition, TailnetInputs, TextPiece, UserInputs,
};
use hydrascale_types::{LimitExceeded, Meter, NodeId, Timestamp, UserId};
use prost::Message;

use super::super::{inputs, retention, text_delta};
use crate::State;

/// Maximum size of all versions of the policy within one period.
const POLICY_BYTES_MAX: u64 = 256 << 20;

/// All inputs at one time.
pub(super) struct Inputs {
    pub(super) users: BTreeMap<UserId, UserInputs>,
    pub(super) nodes: BTreeMap<NodeId, NodeInputs>,
    pub(super) services: BTreeMap<String, ServiceDefinition>,
    /// Its text is one literal.
    pub(super) policy: PolicyInputs,
    pub(super) tailnet: TailnetInputs,
}

impl Inputs {
    fn of(state: &State) -> Self {
        let services = state.services.iter();
        Self {
            users: state.users().map(|user| (user.id, inputs::of_user(user))).collect(),
            nodes: state.nodes().map(|node| (node.id, inputs::of_node(node, state))).collect(),
            services: services.map(|row| (row.name.clone(), inputs::of_service(row))).collect(),
            policy: PolicyInputs {
                text: literal(inputs::policy_text(state).to_vec()),
                ..inputs::of_policy(state)
            },
            tailnet: inputs::of_tailnet(state),
        }
    }

    pub(super) fn policy_text(&self) -> &[u8] {
        self.policy.text.first().map_or(&[], |piece| &piece.literal)
    }

    /// Exchanges the values in a change with the present ones. A second call takes that back.
    pub(super) fn swap(&mut self, change: &mut AccessChange) {
        for user in &mut change.users {
            swap_entry(&mut self.users, UserId(user.id), &mut user.inputs);
        }
        for node in &mut change.nodes {
            swap_entry(&mut self.nodes, NodeId(node.id), &mut node.inputs);
        }
        for service in &mut change.services {
            swap_entry(&mut self.services, service.name.clone(), &mut service.inputs);
        }
        if let Some(policy) = &mut change.policy {
            std::mem::swap(&mut self.policy, policy);
        }
        if let Some(tailnet) = &mut change.tailnet {
            std::mem::swap(&mut self.tailnet, tailnet);
        }
    }
}

fn swap_entry<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: &mut Option<V>) {
    *value = match value.take() {
        Some(new) => map.insert(key, new),
        None => map.remove(&key),
    };
}

fn literal(text: Vec<u8>) -> Vec<TextPiece> {
    vec![TextPiece { literal: text.into(), ..TextPiece::default() }]
}

/// Returns the inputs at `since`, and the changes up to `until` with the values after each, the
/// newest first.
pub(super) fn rewind(
    state: &State,
    since: Timestamp,
    until: Timestamp,
) -> Result<(Inputs, Vec<(Timestamp, AccessChange)>), LimitExceeded> {
    let history = &state.access_history;
    let mut inputs = Inputs::of(state);
    let mut changes = Vec::new();
    let policy_bytes = Meter::new("history_policy_bytes", POLICY_BYTES_MAX);
    for row in history.newest_first().take_while(|row| row.at_ms > since.unix_ms()) {
        let at = Timestamp::from_unix_ms(row.at_ms);
        let mut change = AccessChange::decode(row.change.clone()).unwrap_or_default();
        if let Some(policy) = &mut change.policy {
            policy.text = literal(text_delta::apply(inputs.policy_text(), &policy.text));
            let bytes = if at <= until { inputs.policy_text().len() } else { 0 };
            policy_bytes.charge(bytes, "the period")?;
        }
        inputs.swap(&mut change);
        if at <= until {
            changes.push((at, change));
        }
    }
    for stand_in in history.extent.iter().flat_map(|extent| &extent.stand_ins) {
        let node =
            stand_in.inputs.clone().filter(|_| retention::last_ms(stand_in) > since.unix_ms());
        inputs.nodes.extend(node.map(|node| (NodeId(stand_in.id), node)));
    }
    Ok((inputs, changes))
}
