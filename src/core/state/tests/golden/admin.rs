//! Scenario of the recorded log of audit records, API keys of users and command line logins.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, RefusalCode};

use crate::testing::{Tailnet, op, refusal};

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    net.add_node(1);
    net.add_node(2);
    let user_id = net.create_user("ann").0;
    let entry = v1::AuditEntry { action: "apikey.create".into(), count: 1, ..Default::default() };
    let op = Some(Op::CreateApiKey(v1::CreateApiKey {
        prefix: "0123456789ab".into(),
        secret_hash: vec![1; 32].into(),
        expires_at_ms: Some(1),
        scopes: vec!["dns".into()],
        user_id: Some(user_id),
        ..Default::default()
    }));
    net.ok(Op::Audited(Box::new(v1::Audited {
        caller: None,
        command: Some(Box::new(v1::Command { op })),
        entry: Some(entry.clone()),
        precondition: None,
    })));
    let entries = vec![v1::AuditEntry { refusal: Some("forbidden".into()), ..entry }];
    net.ok(Op::RecordAudit(v1::RecordAudit { entries }));
    log_in(&mut net, "denied", None);
    log_in(&mut net, "approved", Some(user_id));
    assert_eq!(net.state.api_keys().count(), 1);
    let key_ids = vec![2, 9];
    net.ok(Op::RecordApiKeyUses(v1::RecordApiKeyUses { key_ids }));
    audited(&mut net, Op::DestroyUser(v1::DestroyUser { user_id }));
    assert_eq!(net.state.api_keys().count(), 0);
    audited(&mut net, Op::SetDeviceApproval(v1::SetDeviceApproval { required: true }));
    audited(&mut net, op::delete_node(1));
    audited(&mut net, Op::DeletePreAuthKey(v1::DeletePreAuthKey { key_id: 1 }));
    net.ok(Op::TrimAudit(v1::TrimAudit { bytes_max: 500, replica_id: 1, ..Default::default() }));
    net
}

fn audited(net: &mut Tailnet, op: Op) {
    let entry = v1::AuditEntry { action: "object.change".into(), ..Default::default() };
    net.ok(Op::Audited(Box::new(v1::Audited {
        caller: None,
        command: Some(Box::new(v1::Command { op: Some(op) })),
        entry: Some(entry),
        precondition: None,
    })));
}

/// Runs a login, in which each step works once and only in its turn.
fn log_in(net: &mut Tailnet, id: &str, user_id: Option<u64>) {
    let refused = |net: &mut Tailnet, op: &Op| {
        assert_eq!(refusal(&net.apply(op.clone())).0, RefusalCode::LoginNotFound);
    };
    let decide = Op::DecideCliLogin(v1::DecideCliLogin { id: id.into(), user_id });
    let redeem = Op::RedeemCliLogin(v1::RedeemCliLogin {
        id: id.into(),
        prefix: "ba9876543210".into(),
        secret_hash: vec![2; 32].into(),
        lifetime_ms: 1000,
    });
    net.ok(Op::StartCliLogin(v1::StartCliLogin {
        id: id.into(),
        user_code: id.to_uppercase(),
        ..Default::default()
    }));
    refused(net, &redeem);
    net.ok(decide.clone());
    refused(net, &decide);
    if user_id.is_some() {
        net.ok(redeem.clone());
    }
    refused(net, &redeem);
}
