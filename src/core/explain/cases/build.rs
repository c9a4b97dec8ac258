//! The state of a case, and the answer to its question.

use hydrascale_netmap::testing::Netmaps;
use hydrascale_policy::attribute_updates;
use hydrascale_policy::explain::{ExplainErrorReason, Question};
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::AttributeKind;
use hydrascale_state::lock::testing::{direct, genesis};
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::{Case, Device, NODES, SERVICE, USERS};
use crate::connection::{Answer, explain};

impl Case {
    /// Creates the tailnet.
    pub fn build(&self) -> Netmaps {
        let mut net = Netmaps::new();
        net.start_replica(1);
        for (number, name) in (1..).zip(NODES) {
            let id = net.join(number, number, USERS[usize::from(number > 1)]);
            net.rename(id.unwrap(), name);
        }
        net.set_policy(&self.policy().to_string());
        net.put_service(&[]);
        let devices = || (1..).map(NodeId).zip(&self.devices);
        devices().for_each(|(id, device)| device.set_up(&mut net, id));
        if self.locked {
            let signed = devices().filter(|(_, device)| !device.unsigned);
            lock(&mut net, signed.map(|(id, _)| id));
        }
        for (id, device) in devices() {
            if device.expired {
                net.expire(id, Some(0));
            }
            if device.waits {
                net.ok(pb::RevokeNodeApproval { node_id: id.0 });
            }
        }
        for (user, suspended) in (1..).zip(self.suspended) {
            net.suspend(user, suspended);
        }
        net.take_delta();
        net
    }

    /// Returns the answer to the question in a tailnet; `None` if no packet leaves the source.
    pub fn answer(&self, net: &Netmaps) -> Option<Answer> {
        let question = Question::parse(self.src.name(), &self.target(), Some(self.protocol));
        match explain(&net.netmap_input(), &net.config, &question.unwrap(), net.now) {
            Ok(mut explanation) => {
                assert_eq!(explanation.fault, None, "{}", self.policy());
                explanation.answers.pop()
            }
            Err(error) => {
                assert_eq!(error.reason, ExplainErrorReason::Same);
                None
            }
        }
    }
}

impl Device {
    fn set_up(&self, net: &mut Netmaps, id: NodeId) {
        if !self.tags.is_empty() {
            net.tag(id, &Vec::from_iter(self.tags.iter().map(String::as_str)));
        }
        let exit_node = self.exit_node.map(|index| (index + 1).to_string());
        let hostinfo = json!({
            "OS": if self.is_phone { "iOS" } else { "linux" },
            "ShieldsUp": self.shields_up,
            "RoutableIPs": self.advertised,
            "ExitNodeID": exit_node.unwrap_or_default(),
        });
        net.report(id, &hostinfo.to_string());
        if !self.offline {
            net.connect(id, 1);
        }
        net.ok(pb::SetApprovedRoutes {
            node_id: id.0,
            routes: self.approved.iter().map(ToString::to_string).collect(),
            keep: None,
        });
        if self.managed {
            set(net, id, AttributeKind::Assigned, &json!({"custom:managed": true}));
        }
        if self.no_ipv4 {
            set(net, id, AttributeKind::Capability, &json!({"disable-ipv4": []}));
        }
        if !self.served.is_empty() {
            let service = pb::AdvertisedService {
                name: SERVICE.to_owned(),
                ports: self.served.iter().cloned().collect(),
                active: !self.drained,
            };
            net.ok(pb::ReportServices {
                node_id: id.0,
                hash: "hash".to_owned(),
                services: vec![service],
            });
        }
        net.decide_host(id, self.may_host.then_some(true));
    }
}

fn set(net: &mut Netmaps, id: NodeId, kind: AttributeKind, values: &Value) {
    net.ok(pb::SetNodeAttributes {
        node_id: id.0,
        updates: attribute_updates(kind, values.as_object().unwrap()).unwrap(),
    });
}

/// Adds a node that enables Tailnet Lock, and signs these nodes.
fn lock(net: &mut Netmaps, signed: impl Iterator<Item = NodeId>) {
    let signer = net.join(99, 99, USERS[0]).unwrap();
    let first = genesis(&[1], [7; 32]);
    net.ok(pb::BeginLock { node_id: signer.0, genesis: first.bytes().clone() });
    let keys = signed.chain([signer]).map(|id| net.state.node(id).unwrap().node_key);
    let signatures = keys.map(|key| direct(1, key, 9).bytes().clone()).collect();
    net.ok(pb::SignNodes { signatures });
    net.ok(pb::EnableLock { genesis_hash: first.hash().0.to_vec().into() });
}
