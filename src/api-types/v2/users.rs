//! Users.

use hydrascale_core::rights::Area::Users;
use hydrascale_core::types::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::{Empty, Endpoint, NoBody};

pub const LIST_USERS: Endpoint<NoBody, UsersResponse, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/users", Read(Users), "user.list");

pub const GET_USER: Endpoint<NoBody, UserJson, 1> =
    Endpoint::v2(Get, "/users/{id}", Read(Users), "user.get");

pub const SET_USER_ROLE: Endpoint<RoleRequest, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/role", Write(Users), "user.set_role");

pub const SUSPEND_USER: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/suspend", Write(Users), "user.suspend");

pub const RESTORE_USER: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/restore", Write(Users), "user.restore");

pub const DELETE_USER: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/users/{id}/delete", Write(Users), "user.delete");

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RoleRequest {
    pub role: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct UsersResponse {
    pub users: Vec<UserJson>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserJson {
    pub created: Timestamp,
    pub currently_connected: bool,
    pub device_count: usize,
    pub display_name: String,
    pub id: String,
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
