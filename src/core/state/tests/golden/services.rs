//! Scenario of the recorded log of services.

use hydrascale_proto::state::v1;

use crate::testing::{Tailnet, op};

/// Creates a service with an approved host, and deletes the host and the service.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    let node_id = net.add_node(1).0;
    let name = || "svc:web".to_owned();
    let ports = || vec!["tcp:80".to_owned()];
    let tags = vec!["tag:web".to_owned()];
    net.ok(v1::SetNodeTags { node_id, tags, keep: None });
    net.ok(v1::PutService {
        definition: Some(v1::ServiceDefinition {
            name: name(),
            ports: ports(),
            ..Default::default()
        }),
        ..Default::default()
    });
    let advertised = v1::AdvertisedService { name: name(), ports: ports(), active: true };
    net.ok(v1::ReportServices { node_id, hash: "a".to_owned(), services: vec![advertised] });
    net.ok(v1::DecideServiceHost { name: name(), node_id, approved: Some(true) });
    net.add_node(2);
    net.ok(op::delete_node(node_id));
    net.ok(v1::DeleteService { name: name() });
    net
}
