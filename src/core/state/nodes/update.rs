//! Data that a client reports about itself in map requests. Equal values are skipped: no row is
//! written, and no client gets a delta.

use std::sync::Arc;

use hydrascale_proto::state::v1::{Refusal, RefusalCode, UpdateNode};
use hydrascale_types::{DiscoKey, NodeId, RegionId, ReplicaId};

use super::hostinfo;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::tables::convert::endpoints_from_proto;
use crate::{Node, names, reason};

impl Txn<'_> {
    pub(crate) fn update_node(&mut self, op: &UpdateNode) -> OpResult {
        let mut node = self.existing_node(NodeId(op.node_id))?;
        let replica = ReplicaId(op.replica_id);
        if self.newer_stream_elsewhere(node.id, replica, op.known_stream).is_some() {
            return Err(refuse(RefusalCode::Precondition, reason::report_outdated(node.id)));
        }
        self.read_report(&mut node, op)?;
        if let Some(is_off) = op.ip_forwarding_off {
            self.set_ip_forwarding_off(node.id, is_off);
        }
        self.replace_localhost(&mut node);
        let id = node.id;
        let old = self.state.node(node.id).cloned();
        self.put_node(node);
        self.audit_node(id, old.as_deref(), "", op.replica_id)?;
        Ok(done(op.node_id))
    }

    /// Copies the fields that a report sets to its node. Its paths have no version, so they do not
    /// replace paths that have one.
    fn read_report(&self, node: &mut Node, op: &UpdateNode) -> Result<(), Refusal> {
        let sets_paths = !node.paths_version.is_set();
        if sets_paths && !op.disco_key.is_empty() {
            let key = DiscoKey::from_slice(&op.disco_key)
                .ok_or_else(|| invalid(reason::disco_key_invalid()))?;
            node.disco_key = Some(key).filter(|key| !key.is_zero());
        }
        if sets_paths && let Some(endpoints) = &op.endpoints {
            node.endpoints = endpoints_from_proto(endpoints)?;
        }
        if !op.hostinfo_json.is_empty() {
            self.replace_hostinfo(node, &op.hostinfo_json)?;
        }
        // No delta can take a home region away, so zero keeps it, as in the Hostinfo.
        if sets_paths && let Some(home) = op.home_derp.filter(|home| *home != 0) {
            let home =
                u16::try_from(home).map_err(|_| invalid(reason::home_derp_too_large(home)))?;
            node.home_derp = Some(RegionId(home));
        }
        if let Some(capver) = op.capver {
            node.capver =
                u16::try_from(capver).map_err(|_| invalid(reason::capver_too_large(capver)))?;
        }
        Ok(())
    }

    /// Replaces a node's Hostinfo and the values derived from it: host name, DNS label (unless an
    /// administrator chose one) and home region (unless the paths have a version).
    pub(crate) fn replace_hostinfo(&self, node: &mut Node, json: &[u8]) -> Result<(), Refusal> {
        let parsed = hostinfo::parse_replacement(json, node)?;
        if parsed.json == node.hostinfo_json {
            return Ok(());
        }
        let hostname = names::stored_hostname(&parsed.decoded.hostname);
        self.replace_hostname(node, hostname, &parsed.decoded.device_model);
        if !node.paths_version.is_set() {
            let home = parsed.decoded.net_info.as_ref().and_then(|net_info| net_info.home_derp());
            node.home_derp = home.or(node.home_derp);
        }
        node.hostinfo_json = parsed.json;
        node.hostinfo = Arc::new(parsed.decoded.into());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::Endpoints;

    use super::*;
    use crate::testing::{Tailnet, op, refusal};
    use crate::{Applied, MapStreamNo, NodeChange};

    fn update(net: &mut Tailnet, id: NodeId, change: UpdateNode) -> Applied {
        net.apply(UpdateNode { node_id: id.0, ..change })
    }

    fn hostinfo(json: &str) -> UpdateNode {
        UpdateNode { hostinfo_json: json.as_bytes().to_vec().into(), ..Default::default() }
    }

    fn endpoints(address: &str) -> UpdateNode {
        let endpoints = Endpoints { addresses: vec![address.into()], types: vec![2] };
        UpdateNode { endpoints: Some(endpoints), ..Default::default() }
    }

    fn flags(set: fn(&mut NodeChange)) -> NodeChange {
        let mut change = NodeChange::default();
        set(&mut change);
        change
    }

    fn check_flags(net: &mut Tailnet, id: NodeId, command: UpdateNode, expected: NodeChange) {
        let applied = update(net, id, command.clone());
        let change = applied.change.nodes.get(&id);
        assert_eq!(change, Some(&expected), "{command:?}");
        let again = update(net, id, command);
        assert!(again.writes.is_empty() && again.change.is_empty());
    }

    #[test]
    fn each_part_sets_its_flag_and_an_equal_value_is_skipped() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        let mut check = |command, set| check_flags(&mut net, id, command, flags(set));
        let disco_key = UpdateNode { disco_key: vec![5; 32].into(), ..Default::default() };
        check(disco_key, |change| change.disco_key = true);
        check(endpoints("192.0.2.1:41641"), |change| {
            change.endpoints = true;
        });
        let home_derp = UpdateNode { home_derp: Some(900), ..Default::default() };
        check(home_derp, |change| change.home_derp = true);
        let capver = UpdateNode { capver: Some(131), ..Default::default() };
        check(capver, |change| change.capver = true);
    }

    #[test]
    fn each_part_of_hostinfo_sets_its_flag_and_an_equal_value_is_skipped() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        let mut check = |json, set| check_flags(&mut net, id, hostinfo(json), flags(set));
        check(r#"{"Hostname":"host1"}"#, |change| change.hostinfo = true);
        let json = r#"{"Hostname":"host1","RoutableIPs":["10.0.0.0/8"]}"#;
        check(json, |change| {
            (change.hostinfo, change.routes) = (true, true);
        });
        let json = r#"{"Hostname":"new","RoutableIPs":["10.0.0.0/8"]}"#;
        check(json, |change| {
            (change.hostinfo, change.full) = (true, true);
        });
        let json = r#"{"Hostname":"new","RoutableIPs":["10.0.0.0/8"],
            "NetInfo":{"PreferredDERP":901}}"#;
        check(json, |change| {
            (change.details, change.home_derp) = (true, true);
        });
        let json = r#"{"Hostname":"new","RoutableIPs":["10.0.0.0/8"],
            "NetInfo":{"PreferredDERP":901,"DERPLatency":{"901-v4":0.5}}}"#;
        check(json, |change| change.details = true);
    }

    #[test]
    fn a_report_that_waited_at_one_replica_does_not_undo_what_the_node_said_at_another() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        net.replica_up(2, 1);
        let id = net.add_node(1);
        let at = |address, replica_id, known: MapStreamNo| UpdateNode {
            replica_id,
            known_stream: Some(known.into()),
            ..endpoints(address)
        };
        let first = net.open(id, 1, 1);
        let moved = net.open(id, 2, 1);
        update(&mut net, id, at("192.0.2.2:2", 2, first));
        let late = update(&mut net, id, at("192.0.2.1:1", 1, first));
        assert_eq!(refusal(&late).0, RefusalCode::Precondition);
        net.close(id, moved);
        let later = update(&mut net, id, at("192.0.2.1:1", 1, first));
        assert_eq!(refusal(&later).0, RefusalCode::Precondition);
        let kept = net.state.node(id).unwrap().endpoints[0].addr;
        assert_eq!(kept.to_string(), "192.0.2.2:2");
        let back = update(&mut net, id, at("192.0.2.3:3", 1, moved));
        assert!(back.change.nodes[&id].endpoints);
    }

    #[test]
    fn a_client_cannot_take_another_nodes_label() {
        let mut net = Tailnet::new();
        let (one, two) = (net.add_node(1), net.add_node(2));
        update(&mut net, two, hostinfo(r#"{"Hostname":"host1"}"#));
        assert_eq!(net.state.node_by_given_name("host1").unwrap().id, one);
        assert_eq!(net.state.node(two).unwrap().given_name, "host1-1");
        update(&mut net, two, hostinfo(r#"{"Hostname":"HOST1.local"}"#));
        assert_eq!(net.state.node(two).unwrap().given_name, "host1-1");
        update(&mut net, two, hostinfo(r#"{"Hostname":"host2"}"#));
        assert_eq!(net.state.node(two).unwrap().given_name, "host2");
    }

    #[test]
    fn a_label_that_an_administrator_chose_stays() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        net.ok(op::rename_node(id.0, "mine"));
        let applied = update(&mut net, id, hostinfo(r#"{"Hostname":"other"}"#));
        assert!(!applied.change.nodes[&id].full);
        assert_eq!(net.state.node(id).unwrap().given_name, "mine");
    }

    #[test]
    fn an_empty_host_name_keeps_the_old_one() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        update(&mut net, id, hostinfo(r#"{"OS":"linux"}"#));
        assert_eq!(net.state.node(id).unwrap().hostname, "host1");
    }

    #[test]
    fn malformed_reports_are_refused_and_named() {
        let mut net = Tailnet::new();
        let id = net.add_node(1);
        let cases = [
            (UpdateNode { disco_key: vec![1; 5].into(), ..Default::default() }, "disco key"),
            (endpoints("192.0.2.1"), "192.0.2.1"),
            (hostinfo("[1]"), "Hostinfo"),
            (UpdateNode { home_derp: Some(70_000), ..Default::default() }, "home_derp 70000"),
            (UpdateNode { capver: Some(70_000), ..Default::default() }, "capver 70000"),
        ];
        for (command, text) in cases {
            let (code, message) = refusal(&update(&mut net, id, command));
            assert_eq!(code, RefusalCode::Invalid);
            assert!(message.contains(text), "{message}");
        }
        let gone = update(&mut net, NodeId(9), UpdateNode::default());
        assert_eq!(refusal(&gone).0, RefusalCode::NotFound);
    }
}
