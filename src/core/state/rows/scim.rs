//! Rows of SCIM. Each key starts with the name of the provider and a zero byte.

use bytes::Bytes;
use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{ScimGroupRow, ScimLoginRow, ScimMemberRow, ScimUserRow};

use super::table::{Table, row};
use crate::scim::Directories;

pub(super) fn all(scim: &Directories) -> impl Iterator<Item = Row> {
    let users = scim.iter().flat_map(|(_, it)| it.users.values());
    let groups = scim.iter().flat_map(|(_, it)| it.groups());
    let members = scim.iter().flat_map(|(provider, it)| {
        let pairs = it.members.iter();
        pairs.map(move |(group, user)| member(provider, *group, *user))
    });
    let logins = scim.iter().flat_map(|(_, it)| it.logins.values());
    let resources = users.map(|it| user(it)).chain(groups.map(group));
    resources.chain(members).chain(logins.map(|it| login(it)))
}

pub(crate) fn user(user: &ScimUserRow) -> Row {
    let id = user.id.to_be_bytes();
    row(key(Table::ScimUsers, &user.provider, &id), user)
}

pub(crate) fn group(group: &ScimGroupRow) -> Row {
    let id = group.id.to_be_bytes();
    row(key(Table::ScimGroups, &group.provider, &id), group)
}

pub(crate) fn member(provider: &str, group_id: u64, user_id: u64) -> Row {
    let id = [group_id, user_id].map(u64::to_be_bytes).concat();
    let message = ScimMemberRow { provider: provider.to_owned(), group_id, user_id };
    row(key(Table::ScimMembers, provider, &id), &message)
}

pub(crate) fn login(login: &ScimLoginRow) -> Row {
    let id = login.provider_id.as_bytes();
    row(key(Table::ScimLogins, &login.provider, id), login)
}

fn key(table: Table, provider: &str, id: &[u8]) -> Bytes {
    [&table.name_key(provider)[..], &[0], id].concat().into()
}
