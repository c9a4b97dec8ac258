//! Scenario of the recorded log about users of providers, suspension and device approval.

use hydrascale_proto::state::v1;
use hydrascale_types::UserId;

use crate::testing::Tailnet;

pub(super) fn scenario() -> Tailnet {
    let mut world = Tailnet::new();
    for (subject, name) in [(1, "alice"), (2, "Alice"), (2, "bob"), (1, "bob@a.org")] {
        world.ok(v1::SyncUser {
            provider_id: format!("https://idp/{subject}"),
            name: name.into(),
            email: format!("{name}@a.org"),
            groups: vec![format!("{name}@idp"), "all@idp".into()],
            role: Some(subject),
            ..Default::default()
        });
    }
    world.ok(v1::SetDeviceApproval { required: true });
    for (device, preapproved) in [(1, false), (2, true)] {
        let key = world.create_key(v1::CreatePreAuthKey {
            user_id: Some(1),
            expires_at_ms: Some(i64::MAX),
            preapproved,
            ..Default::default()
        });
        world.register(device, &key);
    }
    world.ok(v1::ApproveNode { node_id: 1 });
    let login = world.start_login(3, 3);
    for (by, suspended) in [(3, true), (1, true), (3, false), (1, false)] {
        world.ok(v1::SetUserSuspended {
            user_id: 1,
            by,
            suspended,
        });
        world.apply(world.approve(&login, UserId(1)));
    }
    world.ok(v1::CreateUser {
        provider: "oidc".into(),
        provider_id: "https://idp/a/b".into(),
        ..Default::default()
    });
    world.ok(v1::SyncUser {
        provider_id: "https://idp/a%2Fb".into(),
        ..Default::default()
    });
    world
}
