//! Scenario of the recorded log of labels, DNS records from a file, alarms and moved nodes.

use hydrascale_proto::state::v1;

use crate::testing::{Tailnet, op, registration};

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    let record = |value: &str| v1::ExtraRecord {
        name: "wiki.tn.example.org".into(),
        kind: "A".into(),
        value: value.into(),
    };
    for (value, replaces) in [("100.64.0.9", 0), ("100.64.0.10", 0), ("100.64.0.10", 1)] {
        net.apply(v1::SetExtraRecords { records: vec![record(value)], replaces });
    }
    labels(&mut net);
    net.ok(v1::MoveNode { node_id: 2, user_id: 1 });
    for text in ["no answer", ""] {
        net.ok(v1::SetAlarm {
            subject: "DNS provider".into(),
            text: text.into(),
            ..Default::default()
        });
    }
    net
}

/// Registers devices whose host names give no label, and renames one.
fn labels(net: &mut Tailnet) {
    let labels = vec!["wiki".into()];
    net.ok(v1::ReserveNames { labels, ..Default::default() });
    let user = net.create_user("ann");
    let key = net.auth_key(user);
    for (device, hostinfo) in [
        (2, r#"{"Hostname":"localhost","DeviceModel":"Fairphone 5"}"#),
        (3, r#"{"Hostname":"localhost","DeviceModel":"Fairphone 5"}"#),
        (4, r#"{"Hostname":"wpad"}"#),
        (5, r#"{"Hostname":"wiki"}"#),
    ] {
        net.ok(v1::RegisterNode {
            hostinfo_json: hostinfo.into(),
            ..registration(device, device, &key)
        });
    }
    for name in ["localhost", "phone"] {
        net.apply(op::rename_node(2, name));
    }
}
