//! Scenario of the recorded log of audit records, API keys of users and command line logins.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, RefusalCode};

use crate::testing::{Tailnet, op, refusal};

pub(super) fn scenario() -> Tailnet {
    let mut world = Tailnet::new();
    world.add_node(1);
    world.add_node(2);
    let user_id = world.create_user("ann").0;
    let entry = v1::AuditEntry {
        action: "apikey.create".into(),
        count: 1,
        ..Default::default()
    };
    let op = Some(Op::CreateApiKey(v1::CreateApiKey {
        prefix: "0123456789ab".into(),
        secret_hash: vec![1; 32].into(),
        expires_at_ms: Some(1),
        scopes: vec!["dns".into()],
        user_id: Some(user_id),
        ..Default::default()
    }));
    world.ok(Op::Audited(Box::new(v1::Audited {
        limit: None,
        command: Some(Box::new(v1::Command { op })),
        entry: Some(entry.clone()),
    })));
    let entries = vec![v1::AuditEntry {
        refusal: Some("forbidden".into()),
        ..entry
    }];
    world.ok(Op::RecordAudit(v1::RecordAudit { entries }));
    log_in(&mut world, "denied", None);
    log_in(&mut world, "approved", Some(user_id));
    assert_eq!(world.state.api_keys().count(), 1);
    let key_ids = vec![2, 9];
    world.ok(Op::RecordApiKeyUses(v1::RecordApiKeyUses { key_ids }));
    audited(&mut world, Op::DestroyUser(v1::DestroyUser { user_id }));
    assert_eq!(world.state.api_keys().count(), 0);
    audited(
        &mut world,
        Op::SetDeviceApproval(v1::SetDeviceApproval { required: true }),
    );
    audited(&mut world, op::delete_node(1));
    audited(
        &mut world,
        Op::DeletePreAuthKey(v1::DeletePreAuthKey { key_id: 1 }),
    );
    world.ok(Op::TrimAudit(v1::TrimAudit {
        before_ms: 0,
        bytes_max: 500,
        replica_id: 1,
    }));
    world
}

fn audited(world: &mut Tailnet, op: Op) {
    let entry = v1::AuditEntry {
        action: "object.change".into(),
        ..Default::default()
    };
    world.ok(Op::Audited(Box::new(v1::Audited {
        limit: None,
        command: Some(Box::new(v1::Command { op: Some(op) })),
        entry: Some(entry),
    })));
}

/// Runs a login, in which each step works once and only in its turn.
fn log_in(world: &mut Tailnet, id: &str, user_id: Option<u64>) {
    let refused = |world: &mut Tailnet, op: &Op| {
        assert_eq!(
            refusal(&world.apply(op.clone())).0,
            RefusalCode::LoginNotFound
        );
    };
    let decide = Op::DecideCliLogin(v1::DecideCliLogin {
        id: id.into(),
        user_id,
    });
    let redeem = Op::RedeemCliLogin(v1::RedeemCliLogin {
        id: id.into(),
        prefix: "ba9876543210".into(),
        secret_hash: vec![2; 32].into(),
        lifetime_ms: 1000,
    });
    world.ok(Op::StartCliLogin(v1::StartCliLogin {
        id: id.into(),
        user_code: id.to_uppercase(),
        ..Default::default()
    }));
    refused(world, &redeem);
    world.ok(decide.clone());
    refused(world, &decide);
    if user_id.is_some() {
        world.ok(redeem.clone());
    }
    refused(world, &redeem);
}
