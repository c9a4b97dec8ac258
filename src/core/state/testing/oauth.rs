//! Operations on numbered OAuth clients and tokens.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;

pub(in crate::state) fn prefix(number: usize) -> String {
    format!("{number:012x}")
}

pub(in crate::state) fn client(number: usize) -> Op {
    Op::CreateOauthClient(v1::CreateOauthClient {
        id: prefix(number),
        secret_hash: vec![1; 32].into(),
        scopes: vec!["all".into()],
        ..Default::default()
    })
}

pub(in crate::state) fn update(client: usize) -> Op {
    Op::UpdateOauthClient(v1::UpdateOauthClient {
        id: prefix(client),
        scopes: vec!["auth_keys".into()],
        tags: vec!["tag:b".into(), "tag:a".into()],
        description: "builds".into(),
    })
}

pub(in crate::state) fn deletion(client: usize) -> Op {
    Op::DeleteOauthClient(v1::DeleteOauthClient { id: prefix(client) })
}

pub(in crate::state) fn token(client: usize, number: usize) -> Op {
    Op::CreateOauthToken(v1::CreateOauthToken {
        prefix: prefix(number),
        secret_hash: vec![2; 32].into(),
        client_id: prefix(client),
        scopes: vec!["dns".into()],
        tags: vec!["tag:a".into()],
    })
}

pub(in crate::state) fn secret_hash(client: usize, imported_hash: &str) -> Op {
    Op::SetSecretHash(v1::SetSecretHash {
        kind: 3,
        prefix: prefix(client),
        imported_hash: imported_hash.into(),
        secret_hash: vec![3; 32].into(),
    })
}
