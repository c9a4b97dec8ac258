//! Users.

use hydrascale_state::rights::Area::Users;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TAILNET;
use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::{Kind, Parameter, path, query};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const ID: Parameter = path("id", Kind::Id, "Id of the user.");
const TYPE: Parameter =
    query("type", Kind::OneOf(&["all", "member", "shared"]), "Only users of this type.");
const ROLE: Parameter = query("role", Kind::Text, "Only users with this role.");

pub const LIST_USERS: Endpoint<NoBody, UsersResponse, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/users", Read(Users), "user.list")
        .openapi("listUsers", "List users")
        .parameters(&[TAILNET, TYPE, ROLE]);

pub const GET_USER: Endpoint<NoBody, UserJson, 1> =
    Endpoint::v2(Get, "/users/{id}", Read(Users), "user.get")
        .openapi("getUser", "Show a user")
        .parameters(&[ID]);

pub const SET_USER_ROLE: Endpoint<RoleRequest, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/role", Write(Users), "user.set_role")
        .openapi("setUserRole", "Set the role of a user")
        .parameters(&[ID]);

pub const SUSPEND_USER: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/suspend", Write(Users), "user.suspend")
        .openapi("suspendUser", "Suspend a user")
        .parameters(&[ID]);

pub const RESTORE_USER: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/restore", Write(Users), "user.restore")
        .openapi("restoreUser", "Lift an administrator's suspension")
        .parameters(&[ID]);

pub const DELETE_USER: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/delete", Write(Users), "user.delete")
        .openapi("deleteUser", "Delete a user")
        .parameters(&[ID]);

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RoleRequest {
    pub role: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct UsersResponse {
    pub users: Vec<UserJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = User)]
pub struct UserJson {
    #[schema(value_type = Time)]
    pub created: Timestamp,
    pub currently_connected: bool,
    pub device_count: usize,
    pub display_name: String,
    pub id: String,
    #[schema(value_type = Time)]
    pub last_seen: Timestamp,
    pub login_name: String,
    pub profile_pic_url: String,
    pub role: String,
    /// `active` or `suspended`.
    pub status: String,
    pub tailnet_id: String,
    /// Always `member`: no device is shared with a user of another tailnet.
    #[serde(rename = "type")]
    pub kind: String,
}
