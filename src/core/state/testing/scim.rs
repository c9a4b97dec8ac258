//! Operations of the provider `idp`, whose group `ops` has the role of an administrator.

use hydrascale_proto::state::v1;

fn provider() -> Option<v1::ScimProvider> {
    Some(v1::ScimProvider {
        name: "idp".into(),
        enabled: true,
        required: false,
        roles: vec![v1::ScimRole {
            role: v1::UserRole::Admin.into(),
            groups: vec!["ops@idp".into()],
        }],
    })
}

pub(crate) fn login(subject: &str, name: &str, groups: &[&str]) -> v1::SyncUser {
    v1::SyncUser {
        provider_id: format!("https://idp/{subject}"),
        groups: groups.iter().map(|name| format!("{name}@idp")).collect(),
        scim_provider: provider(),
        scim_identity: Some(v1::ScimIdentity {
            subjects: vec![subject.into()],
            names: vec![name.into()],
        }),
        ..Default::default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Active,
    Inactive,
    Deleted,
}

pub(crate) fn user(
    id: u64,
    version: u64,
    external_id: &str,
    name: &str,
    status: Status,
) -> v1::PutScimUser {
    v1::PutScimUser {
        provider: provider(),
        user: Some(v1::ScimUserRow {
            id,
            version,
            name: name.into(),
            external_id: external_id.into(),
            active: status == Status::Active,
            deleted: status == Status::Deleted,
            ..Default::default()
        }),
        imported: Vec::new(),
    }
}

pub(crate) fn new_group(id: u64, name: &str, members: &[u64]) -> v1::PutScimGroup {
    v1::PutScimGroup { create: true, ..group(id, name, members) }
}

pub(crate) fn group(id: u64, name: &str, members: &[u64]) -> v1::PutScimGroup {
    v1::PutScimGroup {
        provider: provider(),
        id,
        name: Some(v1::ScimName { text: name.into(), lowercase: name.to_lowercase() }),
        add: members.into(),
        remove_others: true,
        ..Default::default()
    }
}

pub(crate) fn delete_group(id: u64) -> v1::DeleteScimGroup {
    v1::DeleteScimGroup { provider: provider(), id }
}
