//! Scenario of the recorded log about settings from the file, operators and administrators.

use hydrascale_proto::state::v1;

use crate::testing::op::{api_key, change_setting, with_key};
use crate::testing::{Tailnet, settings};

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.ok(api_key(1, None, &["all"]));
    let values = vec![v1::SettingValue { key: "taildrop.enabled".into(), value: 0 }];
    let settings = Some(v1::Settings { values, nodes_per_user_max: 5, ..settings() });
    net.ok(v1::UpdateSettings { settings });
    net.ok(change_setting("node.expiry", Some(86_400_000)));
    net.ok(change_setting("node.client_version.minimum", Some(0x0001_0050_0000)));
    for (key, value) in [
        ("node.max_per_user", Some(6)),
        ("node.max_per_user", Some(2)),
        ("node.max_per_user", None),
        ("node.expiry", Some(0)),
        ("node.expiry", Some(3_600_000)),
        ("node.expiry_warning", Some(5_400_000)),
        ("node.client_version.minimum", Some(0x0001_005a_0002)),
        ("node.prune_after", Some(1)),
        ("prefixes.allocation", Some(1)),
        ("taildrop.enabled", Some(1)),
        ("device_approval", Some(1)),
        ("member_page", Some(0)),
        ("tuning.register_cache_expiration", Some(60_000)),
    ] {
        net.apply(with_key(1, change_setting(key, value)));
    }
    net.add_node(1);
    net.ok(with_key(1, v1::OverrideSettings { reset: true, ..Default::default() }));
    net.ok(v1::OverrideSettings { node_expiry_ms: Some(7_200_000), ..Default::default() });
    net.ok(change_setting("node.expiry", None));
    net
}
