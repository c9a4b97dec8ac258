//! Check of unique values, for tests of this package and others.

use std::collections::BTreeSet;

use crate::State;

/// Checks that no two nodes share a value that must be unique. Uses the rows, not the indexes.
///
/// # Panics
/// Two nodes share a node key, an address or a label, or a node has no single owner.
pub fn assert_unique(state: &State) {
    let mut seen = BTreeSet::new();
    for node in state.nodes() {
        let mut texts = vec![node.node_key.to_string(), format!("name {}", node.given_name)];
        texts.extend(node.ipv4.map(|ip| ip.to_string()));
        texts.extend(node.ipv6.map(|ip| ip.to_string()));
        for text in texts {
            assert!(seen.insert(text.clone()), "duplicate value: {text}");
        }
        assert!(node.user_id.is_some() != node.is_tagged(), "one owner: {node:?}");
        assert!(!node.expired_on_request || node.expires_at.is_some());
        assert!(node.is_pending || node.owner_suspended == state.is_suspended(node.user_id));
        assert!(node.given_name.len() <= 63);
    }
}
