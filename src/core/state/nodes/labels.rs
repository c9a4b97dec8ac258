//! DNS label of a node, derived from its host name or its device model.

use std::sync::Arc;

use hydrascale_proto::state::v1::Refusal;

use crate::apply::result::invalid;
use crate::apply::txn::Txn;
use crate::apply::work::ITEM_STEPS;
use crate::{Name, Node, names};

impl Txn<'_> {
    /// Returns the label for a host name and a device model, with a number if the label is reserved
    /// or another node has it. A node that already has such a label keeps it.
    pub(crate) fn free_label(&self, hostname: &str, device_model: &str, node: &Node) -> String {
        let own = Some(node.given_name.as_str());
        let is_taken = |label: &str| {
            self.work.add(ITEM_STEPS);
            let is_used = Some(label) != own && self.state.node_by_given_name(label).is_some();
            let name = Name::Host(label.to_owned());
            let is_kept = |old: &Arc<Node>| old.given_name == label && node.has_owner_of(old);
            let is_open = || self.state.is_open_to(&name, || self.state.holder_of(node));
            is_used
                || self.state.reserved_because(label).is_some()
                || !(is_open() || self.state.node(node.id).is_some_and(is_kept))
        };
        let first_free = |base: &str| {
            let free = self.state.index.label_numbers.lowest_free(base);
            let own = own.and_then(names::split_number);
            own.filter(|(own, _)| *own == base).map_or(free, |(_, number)| free.min(number))
        };
        let base = names::label_of(names::label_source(hostname, device_model));
        names::free_label(&base, first_free, is_taken)
    }

    /// Replaces the host name of a node unless the new one is empty, and the label if it was
    /// derived: a label that an administrator chose stays.
    pub(crate) fn replace_hostname(&self, node: &mut Node, hostname: String, device_model: &str) {
        let hostname = if hostname.is_empty() { node.hostname.clone() } else { hostname };
        let old = names::label_source(&node.hostname, &node.hostinfo.device_model);
        // The label of an imported node was derived from the host name.
        let is_derived = [old, node.hostname.as_str()]
            .into_iter()
            .any(|source| names::is_derived(&node.given_name, source));
        let new = names::label_source(&hostname, device_model);
        if old != new {
            if !is_derived {
                // The row of an imported or older node does not say who chose its label, and from
                // now on the label may look derived.
                node.name_is_chosen |= names::is_derived(&node.given_name, new);
            } else if !node.name_is_chosen {
                node.given_name = self.free_label(&hostname, device_model, node);
            }
        }
        node.hostname = hostname;
    }

    /// Replaces the label `localhost`, which an imported node can have.
    pub(crate) fn replace_localhost(&self, node: &mut Node) {
        if node.given_name == names::LOCALHOST {
            let device_model = &node.hostinfo.device_model;
            node.given_name = self.free_label(&node.hostname, device_model, node);
        }
    }

    /// Refuses a reserved label that an administrator chose.
    pub(crate) fn refuse_reserved(&self, label: &str) -> Result<(), Refusal> {
        match self.state.reserved_because(label) {
            Some(reserved) => Err(invalid(reserved.reason(label))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{RefusalCode, RegisterNode, ReserveNames, UpdateNode};
    use hydrascale_types::NodeId;

    use super::*;
    use crate::testing::{Key, Tailnet, done_id, op, refusal, registration};

    const PHONE: &str = r#"{"Hostname":"localhost","OS":"android","DeviceModel":"Fairphone 5"}"#;

    fn tailnet() -> (Tailnet, Key) {
        let mut net = Tailnet::new();
        let user = net.create_user("ann");
        let key = net.auth_key(user);
        (net, key)
    }

    /// Registers a device and returns its label.
    fn register(net: &mut Tailnet, key: &Key, device: u8, node_key: u8, hostinfo: &str) -> String {
        let applied = net.ok(RegisterNode {
            hostinfo_json: hostinfo.as_bytes().to_vec().into(),
            ..registration(device, node_key, key)
        });
        label(net, done_id(&applied))
    }

    fn label(net: &Tailnet, id: u64) -> String {
        net.state.node(NodeId(id)).unwrap().given_name.clone()
    }

    #[test]
    fn a_phone_named_localhost_gets_the_name_of_its_model() {
        let (mut net, key) = tailnet();
        assert_eq!(register(&mut net, &key, 1, 1, PHONE), "fairphone-5");
        assert_eq!(register(&mut net, &key, 2, 2, PHONE), "fairphone-5-1");
        let named = PHONE.replace("localhost", "Ann's phone");
        net.ok(UpdateNode {
            node_id: 1,
            hostinfo_json: named.into_bytes().into(),
            ..Default::default()
        });
        assert_eq!(label(&net, 1), "anns-phone");
    }

    #[test]
    fn a_host_name_with_a_meaning_for_resolvers_gets_a_number() {
        let (mut net, key) = tailnet();
        let names = [
            ("localhost", "localhost-1"),
            ("LOCALHOST.localdomain", "localhost-2"),
            ("wpad", "wpad-1"),
            ("123", "123-1"),
            ("0x7F", "0x7f-1"),
            ("invalid.", "invalid-1"),
        ];
        for (device, (hostname, expected)) in (1..).zip(names) {
            let hostinfo = format!(r#"{{"Hostname":"{hostname}"}}"#);
            let label = register(&mut net, &key, device, device, &hostinfo);
            assert_eq!(label, expected);
        }
    }

    #[test]
    fn a_device_cannot_take_the_name_of_a_published_record() {
        let (mut net, key) = tailnet();
        let labels = vec!["wiki".to_owned()];
        net.ok(ReserveNames { labels, ..Default::default() });
        let label = register(&mut net, &key, 1, 1, r#"{"Hostname":"wiki"}"#);
        assert_eq!(label, "wiki-1");
    }

    #[test]
    fn an_administrator_cannot_choose_a_reserved_name() {
        let mut net = Tailnet::new();
        let node_id = net.add_node(1).0;
        let rename = |name: &str| op::rename_node(node_id, name);
        let labels = vec!["wiki".to_owned()];
        net.ok(ReserveNames { labels, ..Default::default() });
        for name in ["localhost", "WPAD", "10", "wiki"] {
            let (code, message) = refusal(&net.apply(rename(name)));
            assert_eq!(code, RefusalCode::Invalid);
            assert!(message.contains("is reserved"), "{message}");
        }
    }

    #[test]
    fn a_phone_that_was_imported_as_localhost_is_renamed_by_its_first_report() {
        let (mut net, key) = tailnet();
        register(&mut net, &key, 1, 1, PHONE);
        let mut txn = Txn::outside_log(net.state.clone(), net.now);
        let node = txn.existing_node(NodeId(1)).unwrap();
        txn.put_node(Node { given_name: "localhost".to_owned(), ..node });
        net.state = txn.finish().0;
        net.ok(op::report_hostinfo(1, &PHONE.replace("android", "Android")));
        assert_eq!(label(&net, 1), "fairphone-5");
    }
}
