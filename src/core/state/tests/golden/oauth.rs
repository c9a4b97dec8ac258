//! Scenario of the recorded log of OAuth clients and revoked keys.

use hydrascale_proto::state::v1::{self, RefusalCode};

use crate::testing::oauth::{client, deletion, prefix, secret_hash, token, update};
use crate::testing::{Tailnet, refusal};

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    for op in [client(1), token(1, 1), token(1, 2), update(1)] {
        net.ok(op);
    }
    net.pass(3_600_000);
    net.ok(token(1, 3));
    assert_eq!(net.state.oauth_tokens().count(), 1);
    for op in [token(2, 4), update(2), secret_hash(1, ""), deletion(2)] {
        assert_eq!(refusal(&net.apply(op)).0, RefusalCode::NotFound);
    }
    net.ok(deletion(1));
    assert_eq!(net.state.oauth_tokens().count(), 0);
    let key = net.create_key(v1::CreatePreAuthKey {
        tags: vec!["tag:a".into()],
        description: "builds".into(),
        lifetime_ms: Some(1000),
        ..Default::default()
    });
    net.ok(v1::ExpirePreAuthKey { key_id: key.id, revoke: true });
    use_imported_client(&mut net);
    net
}

fn use_imported_client(net: &mut Tailnet) {
    let change = Some(v1::import_step::Change::OauthClient(v1::OauthClientRow {
        id: prefix(3),
        secret_hash: vec![0; 32].into(),
        imported_hash: "slow".into(),
        ..Default::default()
    }));
    let steps = vec![v1::ImportStep { change, ..Default::default() }];
    net.ok(v1::command::Op::ImportRows(v1::ImportRows { steps }));
    assert_eq!(refusal(&net.apply(secret_hash(3, "other"))).0, RefusalCode::NotFound);
    net.ok(secret_hash(3, "slow"));
}
