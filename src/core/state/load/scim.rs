//! Loading of the rows of SCIM.

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{ScimGroupRow, ScimLoginRow, ScimMemberRow, ScimUserRow};

use super::{Loader, check_key, message};
use crate::load_error::RowError;
use crate::rows::scim as rows;

impl Loader {
    pub(super) fn scim_user(&mut self, row: &Row) -> Result<(), RowError> {
        let user: ScimUserRow = message(row)?;
        let scim = &mut self.state.scim;
        scim.edit(&user.provider, |it| it.set_user(user.clone()));
        check_key(row, &rows::user(&user).key)
    }

    pub(super) fn scim_group(&mut self, row: &Row) -> Result<(), RowError> {
        let group: ScimGroupRow = message(row)?;
        let scim = &mut self.state.scim;
        scim.edit(&group.provider, |it| it.set_group(group.id, Some(group.clone())));
        check_key(row, &rows::group(&group).key)
    }

    pub(super) fn scim_member(&mut self, row: &Row) -> Result<(), RowError> {
        let ScimMemberRow { provider, group_id, user_id } = message(row)?;
        let scim = &mut self.state.scim;
        let directory = scim.of(&provider);
        directory.group(group_id).ok_or(RowError::Missing("group_id"))?;
        directory.user(user_id).ok_or(RowError::Missing("user_id"))?;
        scim.edit(&provider, |it| it.set_member(group_id, user_id, true));
        check_key(row, &rows::member(&provider, group_id, user_id).key)
    }

    pub(super) fn scim_login(&mut self, row: &Row) -> Result<(), RowError> {
        let login: ScimLoginRow = message(row)?;
        let scim = &mut self.state.scim;
        scim.edit(&login.provider, |it| it.set_login(&login.provider_id, Some(login.clone())));
        check_key(row, &rows::login(&login).key)
    }
}
