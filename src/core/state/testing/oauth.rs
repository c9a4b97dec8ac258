//! Operations on numbered OAuth clients and tokens.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;

pub(crate) fn prefix(number: usize) -> String {
    format!("{number:012x}")
}

pub(crate) fn client(number: usize) -> Op {
    Op::CreateOauthClient(v1::CreateOauthClient {
        id: prefix(number),
        secret_hash: vec![1; 32].into(),
        scopes: vec!["all".into()],
        ..Default::default()
    })
}

pub(crate) fn update(client: usize) -> Op {
    Op::UpdateOauthClient(v1::UpdateOauthClient {
        id: prefix(client),
        scopes: vec!["auth_keys".into()],
        tags: vec!["tag:b".into(), "tag:a".into()],
        description: "builds".into(),
        trust: None,
    })
}

pub(crate) fn deletion(client: usize) -> Op {
    Op::DeleteOauthClient(v1::DeleteOauthClient { id: prefix(client) })
}

pub(crate) fn token(client: usize, number: usize) -> Op {
    Op::CreateOauthToken(v1::CreateOauthToken {
        tailnet_id: 0,
        prefix: prefix(number),
        secret_hash: vec![2; 32].into(),
        client_id: prefix(client),
        scopes: vec!["dns".into()],
        tags: vec!["tag:a".into()],
        id_token: None,
        precondition: None,
    })
}

pub(crate) fn trust(subject: &str) -> v1::Trust {
    v1::Trust {
        issuer: "https://ci.example".into(),
        audience: "tailnet".into(),
        subject: subject.into(),
        claims: vec![v1::ClaimRule { name: "ref".into(), pattern: "refs/heads/*".into() }],
    }
}

pub(crate) fn identity(number: usize, trust: v1::Trust) -> Op {
    Op::CreateOauthClient(v1::CreateOauthClient {
        id: prefix(number),
        secret_hash: vec![1; 32].into(),
        trust: Some(trust),
        ..Default::default()
    })
}

pub(crate) fn identity_update(client: usize, subject: &str) -> Op {
    Op::UpdateOauthClient(v1::UpdateOauthClient {
        id: prefix(client),
        trust: Some(trust(subject)),
        ..Default::default()
    })
}

pub(crate) fn exchange(client: usize, number: usize, subject: &str, until_ms: i64) -> Op {
    Op::CreateOauthToken(v1::CreateOauthToken {
        prefix: prefix(number),
        secret_hash: vec![2; 32].into(),
        client_id: prefix(client),
        id_token: Some(v1::IdTokenProof { trust: Some(trust(subject)), valid_until_ms: until_ms }),
        ..Default::default()
    })
}

pub(crate) fn secret_hash(client: usize, imported_hash: &str) -> Op {
    Op::SetSecretHash(v1::SetSecretHash {
        kind: 3,
        prefix: prefix(client),
        imported_hash: imported_hash.into(),
        secret_hash: vec![3; 32].into(),
    })
}
