//! Scenario of the recorded log about users of providers, suspension and device approval.

use hydrascale_proto::state::v1;
use hydrascale_types::UserId;

use crate::testing::Tailnet;

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    for (subject, name) in [(1, "alice"), (2, "Alice"), (2, "bob"), (1, "bob@a.org")] {
        net.ok(v1::SyncUser {
            provider_id: format!("https://idp/{subject}"),
            name: name.into(),
            email: format!("{name}@a.org"),
            groups: vec![format!("{name}@idp"), "all@idp".into()],
            role: Some(subject),
            ..Default::default()
        });
    }
    net.ok(v1::SetDeviceApproval { required: true });
    for (device, preapproved) in [(1, false), (2, true)] {
        let key = net.create_key(v1::CreatePreAuthKey {
            user_id: Some(1),
            expires_at_ms: Some(i64::MAX),
            preapproved,
            ..Default::default()
        });
        net.register(device, &key);
    }
    net.ok(v1::ApproveNode { node_id: 1 });
    let login = net.start_login(3, 3);
    for (by, suspended) in [(3, true), (1, true), (3, false), (1, false)] {
        net.ok(v1::SetUserSuspended { user_id: 1, by, suspended });
        net.apply(net.approve(&login, UserId(1)));
    }
    net.ok(v1::CreateUser {
        provider: "oidc".into(),
        provider_id: "https://idp/a/b".into(),
        ..Default::default()
    });
    net.ok(v1::SyncUser { provider_id: "https://idp/a%2Fb".into(), ..Default::default() });
    net
}
