//! Users.

use hydrascale_core::rights::Area::Users;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::{Empty, Endpoint, NoBody};

pub const LIST_USERS: Endpoint<NoBody, Value, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/users", Read(Users), "user.list");

pub const GET_USER: Endpoint<NoBody, Value, 1> =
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
