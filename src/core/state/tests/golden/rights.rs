//! Callers, creators and reservations.

use hydrascale_proto::state::v1::{self, UserRole};

use crate::testing::{Tailnet, auth_key, oauth, op, refusal};

/// Creates a chain of credentials, and revokes it in both ways.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::builder().user("ann").user("bob").nodes(1).build();
    let references = Some(v1::PolicyReferences {
        users: op::owned(&["ann"]),
        prefixes: op::owned(&["100.64.0.2/32"]),
        ..Default::default()
    });
    net.ok(op::set_policy("{}"));
    net.ok(v1::SetPolicyReferences { policy_version: 1, references });
    net.ok(op::set_role(1, UserRole::Admin));
    net.ok(op::api_key(1, Some(1), &[]));
    net.ok(op::with_key(
        1,
        v1::CreateApiKey {
            is_link: true,
            expires_at_ms: Some(net.now.unix_ms() + 1000),
            ..op::api_key(2, Some(1), &[])
        },
    ));
    let session = op::api_key(3, None, &[]);
    net.ok(op::with_key(
        2,
        v1::RedeemSignInLink {
            prefix: session.prefix,
            secret_hash: session.secret_hash,
            lifetime_ms: 1000,
            description: "console".into(),
        },
    ));
    refusal(&net.apply(op::with_key(3, auth_key("forever", 2))));
    net.ok(op::with_key(1, auth_key("forever", 2)));
    net.ok(op::register(2, "forever"));
    net.ok(op::with_key(1, oauth::client(1)));
    net.ok(op::with_key(
        1,
        v1::RotateClientSecret { id: oauth::prefix(1), secret_hash: vec![9; 32].into() },
    ));
    net.ok(v1::RecordJoinToken { id: "a".into(), lifetime_ms: 1000 });
    net.ok(v1::RevokeStolen { credential: "api-key:2".into(), with_nodes: true });
    net.ok(v1::OffboardUser {
        user_id: 1,
        end: op::owned(&["all"]),
        hand_over: op::owned(&["client"]),
        successor_id: Some(2),
    });
    net.ok(v1::ConfirmSecret { credential: format!("client:{}", oauth::prefix(1)) });
    net.ok(v1::DestroyUser { user_id: 1 });
    net.ok(v1::ReleaseName { name: "user:ann".into() });
    net
}
