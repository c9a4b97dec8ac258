//! Attributes of single nodes, and the key that signs identity tokens.

use hydrascale_proto::state::v1::{InitTokenKey, RetireTokenKey, SetNodeAttributes};
use hydrascale_types::NodeId;

use crate::Approval;
use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;

impl Txn<'_> {
    pub(crate) fn set_node_attributes(&mut self, op: &SetNodeAttributes) -> OpResult {
        let mut node = self.existing_node(NodeId(op.node_id))?;
        let updated =
            node.attributes.updated(&op.updates).map_err(|error| invalid(error.reason()))?;
        let id = node.id;
        let is_changed = updated != node.attributes;
        node.attributes = updated;
        self.put_node(node);
        if is_changed {
            self.record_grant(id, Approval::Attributes);
        }
        Ok(done(op.node_id))
    }

    /// Keeps the first key if several replicas create one at the same time.
    pub(crate) fn init_token_key(&mut self, op: &InitTokenKey) -> OpResult {
        let mut keys = self.state.token_keys().cloned().unwrap_or_default();
        if keys.current.is_none() {
            keys.current.clone_from(&op.key);
            self.put(keys);
        }
        Ok(done(0))
    }

    pub(crate) fn retire_token_key(&mut self, op: &RetireTokenKey) -> OpResult {
        let mut keys = self.state.token_keys().cloned().unwrap_or_default();
        if let Some(current) = keys.current.take() {
            keys.retired_jwk = Some(current.public_jwk);
            keys.retired_at_ms = self.now().unix_ms();
        }
        if op.revoke {
            keys.retired_jwk = None;
        }
        self.put(keys);
        Ok(done(0))
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{Attribute, TokenKey};

    use super::*;
    use crate::AttributeKind::{self, Assigned, Capability, Reported};
    use crate::testing::{Tailnet, refusal};

    #[test]
    fn a_node_cannot_change_or_delete_a_value_of_an_administrator() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        assert!(net.ok(set(Reported, "a", "1")).change.nodes[&id].attributes);
        assert!(net.ok(set(Reported, "a", "1")).writes.is_empty());
        net.ok(set(Assigned, "a", "2"));
        net.ok(set(Capability, "a", "[]"));
        for json in ["3", ""] {
            assert_eq!(
                refusal(&net.apply(set(Reported, "a", json))).1,
                "attribute \"a\" was set by an administrator: ask an administrator to change it"
            );
        }
        let value = |net: &Tailnet| net.state.node(id).unwrap().attributes.posture("a");
        assert_eq!(value(&net), Some(2.into()));
        net.ok(set(Assigned, "a", ""));
        assert_eq!(value(&net), None);
        net.ok(set(Reported, "a", "3"));
    }

    #[test]
    fn a_node_at_its_limit_leaves_room_for_administrators() {
        let mut net = Tailnet::new();
        net.add_node(1);
        for number in 0..64 {
            net.ok(set(Reported, &number.to_string(), "1"));
        }
        for (name, json) in [("a", "1"), ("0", &"1".repeat(8192))] {
            assert_eq!(
                refusal(&net.apply(set(Reported, name, json))).1,
                "a node can have at most 64 such attributes of 8192 bytes in total: delete some"
            );
        }
        net.ok(set(Assigned, "a", "1"));
    }

    #[test]
    fn the_first_token_key_stays_until_it_is_retired() {
        let mut net = Tailnet::new();
        let init = |jwk: &str| InitTokenKey {
            key: Some(TokenKey { public_jwk: jwk.into(), ..TokenKey::default() }),
        };
        net.ok(init("first"));
        assert!(net.ok(init("late")).writes.is_empty());
        net.ok(RetireTokenKey { revoke: false });
        net.ok(RetireTokenKey { revoke: false });
        net.ok(init("second"));
        let keys = net.state.token_keys().unwrap();
        assert_eq!(keys.current, init("second").key);
        assert_eq!(keys.retired_jwk(), "first");
    }

    fn set(kind: AttributeKind, name: &str, json: &str) -> SetNodeAttributes {
        let kind = kind.into();
        let name = name.into();
        let json = json.into();
        SetNodeAttributes {
            node_id: 1,
            updates: vec![Attribute { kind, name, json, expires_at_ms: None }],
        }
    }
}
