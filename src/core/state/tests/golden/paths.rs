//! Scenario of the recorded log about the order of path reports.

use hydrascale_proto::state::v1;

use crate::testing::Tailnet;

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.replica_up(1, 1);
    let id = net.add_node(1);
    let opened = net.open(id, 1, 1).index;
    for (replica_id, index, counter) in [(1, 1, 5), (1, 1, 4), (2, 1, 6), (2, opened, 1_u8)] {
        let addresses = vec![format!("192.0.2.{counter}:41641")];
        let report = v1::PathReport {
            node_id: id.0,
            node_key: net.state.node(id).unwrap().node_key.as_bytes().to_vec().into(),
            replica_id,
            incarnation: 1,
            version: Some(v1::PathsVersion { index, counter: counter.into() }),
            endpoints: Some(v1::Endpoints { addresses, types: vec![2] }),
            home_derp: counter.into(),
            disco_key: vec![counter; 32].into(),
        };
        net.ok(v1::StorePaths { reports: vec![v1::PathReport::default(), report] });
    }
    let hostinfo_json = r#"{"NetInfo":{"PreferredDERP":900}}"#.into();
    net.ok(v1::UpdateNode { node_id: id.0, hostinfo_json, ..Default::default() });
    net
}
