use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::testing::{auth_key, op};

use crate::Invariant::{self, Revocation, SingleUse};
use crate::testing::{AUTH_ID, Monitored, PREFIX, create_api_key, reject_login, start_login};

const OTHER_PREFIX: &str = "ba9876543210";
/// Name of a pre-auth key.
const SINGLE_USE: &str = "single use";

fn suspension(by: v1::SuspendedBy, suspended: bool) -> Op {
    Op::SetUserSuspended(v1::SetUserSuspended { user_id: 1, by: by.into(), suspended })
}

fn expire_key(revoke: bool) -> Op {
    Op::ExpirePreAuthKey(v1::ExpirePreAuthKey { key_id: 1, revoke })
}

/// Returns a tailnet with credentials of all kinds.
fn tailnet() -> Monitored {
    let client = Op::CreateOauthClient(v1::CreateOauthClient {
        id: PREFIX.into(),
        secret_hash: vec![5; 32].into(),
        ..Default::default()
    });
    let single_use =
        Op::CreatePreAuthKey(v1::CreatePreAuthKey { reusable: false, ..auth_key(SINGLE_USE, 1) });
    let cli_login = Op::StartCliLogin(v1::StartCliLogin { user_id: Some(1), ..Default::default() });
    let sign_in =
        Op::StartSignIn(v1::StartSignIn { details: "details".into(), ..Default::default() });
    let ops = [create_api_key(), client, single_use, start_login(), cli_login, sign_in];
    ops.into_iter().fold(Monitored::new(), Monitored::with)
}

/// Returns commands that revoke a credential of [`tailnet`].
fn ends() -> Vec<(Op, Invariant)> {
    let expiry = v1::SetNodeExpiry { node_id: 1, expires_at_ms: Some(0), renewable: false };
    let redeem = v1::RedeemCliLogin {
        prefix: OTHER_PREFIX.into(),
        secret_hash: vec![6; 32].into(),
        ..Default::default()
    };
    vec![
        (Op::ExpireApiKey(v1::ExpireApiKey { key_id: 1 }), Revocation),
        (Op::DeleteApiKey(v1::DeleteApiKey { key_id: 1 }), Revocation),
        (expire_key(false), Revocation),
        (expire_key(true), Revocation),
        (Op::DeleteOauthClient(v1::DeleteOauthClient { id: PREFIX.into() }), Revocation),
        (Op::SetNodeExpiry(expiry), Revocation),
        (op::delete_node(1), Revocation),
        (Op::RevokeNodeApproval(v1::RevokeNodeApproval { node_id: 1 }), Revocation),
        (suspension(v1::SuspendedBy::Admin, true), Revocation),
        (op::register(2, SINGLE_USE), SingleUse),
        (reject_login(), SingleUse),
        (Op::RedeemCliLogin(redeem), SingleUse),
        (Op::FinishSignIn(v1::FinishSignIn::default()), SingleUse),
    ]
}

#[test]
fn a_credential_that_survives_its_revocation_is_reported() {
    for (end, invariant) in ends() {
        let found = tailnet().pretend(end.clone(), op::tick());
        assert!(found.contains(&invariant), "{end:?}: {found:?}");
    }
}

#[test]
fn a_credential_that_returns_later_is_reported() {
    for (end, invariant) in ends() {
        let mut ended = tailnet().with(end.clone()).with(op::tick());
        let reset = Op::ResetTime(v1::ResetTime { time_ms: 0 });
        ended.clone().apply(reset.clone());
        let found = ended.forge(reset, |after, _| *after = tailnet().state);
        assert!(found.contains(&invariant), "{end:?}: {found:?}");
    }
}

#[test]
fn a_node_that_a_revoked_credential_admits_is_reported() {
    let approval = Op::ApproveLogin(v1::ApproveLogin {
        auth_id: AUTH_ID.into(),
        user_id: 1,
        ..Default::default()
    });
    let suspend = suspension(v1::SuspendedBy::Scim, true);
    for (end, login, invariant) in [
        (expire_key(true), op::register(2, "ann"), Revocation),
        (suspend.clone(), op::register(2, "ann"), Revocation),
        (suspend, approval.clone(), Revocation),
        (reject_login(), approval, SingleUse),
        (op::register(3, SINGLE_USE), op::register(2, SINGLE_USE), SingleUse),
    ] {
        let mut ended = tailnet().with(end.clone());
        // A tailnet in which the login is accepted, with the same number of nodes as `ended`.
        let mut valid = match ended.state.node_count() {
            1 => tailnet(),
            _ => tailnet().with(op::register(3, "ann")),
        };
        let accepted = valid.apply(login.clone());
        valid.apply(end.clone());
        let found = ended.forge(login, |after, applied| {
            *applied = accepted;
            *after = valid.state;
        });
        assert!(found.contains(&invariant), "{end:?}: {found:?}");
    }
}

#[test]
fn only_the_source_of_a_suspension_lifts_it() {
    let mut net = Monitored::new().with(suspension(v1::SuspendedBy::Admin, true));
    let [by_admin, by_scim] =
        [v1::SuspendedBy::Admin, v1::SuspendedBy::Scim].map(|by| suspension(by, false));
    net.clone().apply(by_admin.clone());
    assert_eq!(net.pretend(by_scim, by_admin), [Revocation]);
}

#[test]
fn a_token_against_the_rules_of_a_federated_identity_is_reported() {
    let trust = |subject: &str| v1::Trust {
        issuer: "https://ci.example".into(),
        audience: "tailnet".into(),
        subject: subject.into(),
        claims: Vec::new(),
    };
    let exchange = |subject, valid_until_ms| {
        Op::CreateOauthToken(v1::CreateOauthToken {
            prefix: OTHER_PREFIX.into(),
            secret_hash: vec![6; 32].into(),
            client_id: PREFIX.into(),
            id_token: Some(v1::IdTokenProof { trust: Some(trust(subject)), valid_until_ms }),
            ..Default::default()
        })
    };
    let update = |subject| {
        Op::UpdateOauthClient(v1::UpdateOauthClient {
            id: PREFIX.into(),
            trust: Some(trust(subject)),
            ..Default::default()
        })
    };
    let net = Monitored::new().with(Op::CreateOauthClient(v1::CreateOauthClient {
        id: PREFIX.into(),
        secret_hash: vec![5; 32].into(),
        trust: Some(trust("job")),
        ..Default::default()
    }));
    let valid = exchange("job", i64::MAX);
    for claimed in [exchange("other", i64::MAX), exchange("job", 0)] {
        assert_eq!(net.clone().pretend(claimed, valid.clone()), [Revocation]);
    }
    let found = net.with(valid).pretend(update("other"), update("job"));
    assert_eq!(found, [Revocation]);
}
