//! Users.

use hydrascale_policy::explain::Named;
use hydrascale_state::rights::Area::Users;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::creators::EntityJson;
use crate::parameter::Kind::{Id, OneOf, Text};
use crate::parameter::{path, query};
use crate::schema::Time;
use crate::{Endpoint, IdText, NoBody, UserJson, Warnings};

const ROLE_NAMES: &[&str] =
    &["member", "owner", "admin", "network-admin", "it-admin", "billing-admin", "auditor"];

pub const LIST_USERS: Endpoint<NoBody, UsersResponse> =
    Endpoint::v1(Get, "/user", Read(Users), "user.list")
        .openapi("listUsers", "List users")
        .grpc("ListUsers")
        .parameters(&[
            query("match", Text, "Filter by a name, address or ID in any spelling; overrides all."),
            query("name", Text, "Filter; overrides email and id."),
            query("email", Text, "Filter; overrides id."),
            query("id", Id, "Filter."),
        ]);

pub const CREATE_USER: Endpoint<CreateRequest, UserResponse> =
    Endpoint::v1(Post, "/user", Write(Users), "user.create")
        .sentence("created", "create the user %")
        .openapi("createUser", "Create a user")
        .grpc("CreateUser")
        .validated_field("body.name");

pub const DELETE_USER: Endpoint<NoBody, Warnings, 1> =
    Endpoint::v1(Delete, "/user/{id}", Write(Users), "user.delete")
        .sentence("deleted", "delete the user %")
        .openapi("deleteUser", "Delete a user without nodes")
        .grpc("DeleteUser")
        .parameters(&[path("id", Id, "")]);

pub const RENAME_USER: Endpoint<NoBody, UserResponse, 2> =
    Endpoint::v1(Post, "/user/{id}/rename/{name}", Write(Users), "user.rename")
        .sentence("renamed", "rename the user %")
        .openapi("renameUser", "Rename a user")
        .grpc("RenameUser")
        .parameters(&[path("oldId", Id, ""), path("newName", Text, "")])
        .validated_field("path.newName");

pub const SET_USER_ROLE: Endpoint<NoBody, UserResponse, 2> =
    Endpoint::v1(Post, "/user/{id}/role/{role}", Write(Users), "user.set_role")
        .sentence("changed", "change the role of %")
        .openapi("setUserRole", "Set the role of a user")
        .parameters(&[path("id", Id, ""), path("role", OneOf(ROLE_NAMES), "")]);

pub const SUSPEND_USER: Endpoint<NoBody, UserResponse, 1> =
    Endpoint::v1(Post, "/user/{id}/suspend", Write(Users), "user.suspend")
        .sentence("suspended", "suspend the user %")
        .openapi("suspendUser", "Suspend a user")
        .parameters(&[path("id", Id, "")]);

pub const RESTORE_USER: Endpoint<NoBody, UserResponse, 1> =
    Endpoint::v1(Post, "/user/{id}/restore", Write(Users), "user.restore")
        .sentence("lifted", "lift the suspension of %")
        .openapi("restoreUser", "Lift an administrator's suspension")
        .parameters(&[path("id", Id, "")]);

pub const INVITE_GUEST: Endpoint<InviteRequest, InviteResponse> =
    Endpoint::v1(Post, "/user/invite", Write(Users), "user.invite")
        .sentence("invited", "invite the guest %")
        .openapi("inviteGuest", "Invite a guest, or renew an invitation; groups need policy_file");

pub const SET_END_DATE: Endpoint<EndDateRequest, UserResponse, 1> =
    Endpoint::v1(Post, "/user/{id}/end", Write(Users), "user.set_end")
        .sentence("changed", "change the end date of %")
        .openapi("setUserEndDate", "Set or remove the time at which a user is suspended")
        .parameters(&[path("id", Id, "")]);

pub const LINK_USERS: Endpoint<LinkRequest, LinkResponse> =
    Endpoint::v1(Post, "/user/link", Write(Users), "user.link")
        .with_dry_run_response()
        .sentence("linked", "link users to an identity provider")
        .openapi(
            "linkUsers",
            "Link users to their accounts at another provider; needs the scope all",
        )
        .validated_field("body")
        .expensive();

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct InviteRequest {
    pub email: String,
    /// Groups of the policy. By default, a guest keeps those of an earlier invitation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// Length of the access from now, up to 366 days. By default, a guest who has access keeps the
    /// end date, and any other gets 30 days.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct InviteResponse {
    pub user: UserJson,
    /// Link that works once; absent if the guest already has an account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EndDateRequest {
    /// Null removes the end date, and a past time suspends the user now.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(value_type = Option<Time>, required = true)]
    pub at: Option<Timestamp>,
}

/// Exactly one of `user`, `fromIssuer` and `local` selects the users.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct LinkRequest {
    pub user: Option<IdText>,
    /// Selects all users with an account of this issuer.
    pub from_issuer: Option<String>,
    /// Selects all users without an account.
    pub local: bool,
    /// Name of the provider with the new accounts; not needed if only one is configured.
    pub provider: Option<String>,
    /// Claim `sub` of the account of one user. By default it is found by the verified e-mail address.
    pub subject: Option<String>,
    /// Cancels the pending link instead.
    pub cancel: bool,
    /// Changes nothing.
    pub preview: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LinkResponse {
    pub links: Vec<LinkJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = UserLink)]
pub struct LinkJson {
    pub user: UserJson,
    /// Number of the user's nodes.
    pub nodes: u64,
    /// True if the user stays as it is.
    pub skipped: bool,
    /// What happens to the user, or why nothing does.
    pub effect: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct UserResponse {
    pub user: UserJson,
    /// Credentials that exceed the user's rights, and need someone to take them over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<EntityJson>,
    /// Credentials and parts of the policy that lost their effect through this change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct UsersResponse {
    pub users: Vec<UserJson>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CreateRequest {
    #[schema(value_type = String, required = true)]
    pub name: Option<String>,
    #[serde(alias = "display_name")]
    pub display_name: Option<String>,
    pub email: Option<String>,
    #[serde(alias = "picture_url")]
    pub picture_url: Option<String>,
}

impl Named for UserJson {
    fn id(&self) -> u64 {
        self.id
    }

    fn names(&self) -> [&str; 2] {
        [&self.name, &self.email]
    }
}
