//! Groups of the policy and of identity providers.

use hydrascale_state::rights::Area::Users;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::Get;
use crate::Permission::Read;
use crate::parameter::Kind::Id;
use crate::parameter::query;
use crate::schema::Time;
use crate::{Endpoint, NoBody};

pub const LIST_GROUPS: Endpoint<NoBody, GroupsResponse> =
    Endpoint::v1(Get, "/group", Read(Users), "group.list")
        .openapi("listGroups", "List groups with their members and uses")
        .parameters(&[query("user", Id, "Only the groups of this user, without other members.")]);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupsResponse {
    /// Ordered by name.
    pub groups: Vec<GroupJson>,
    /// False if the caller may not read the policy. The list then has only the groups that identity
    /// providers have sent, without their uses.
    pub has_policy: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = Group)]
pub struct GroupJson {
    pub name: String,
    /// Line of the definition in the policy; null for the group of an identity provider.
    pub line: Option<u32>,
    pub members: Vec<GroupMember>,
    pub uses: Vec<GroupUse>,
    /// Tags that the members own.
    pub tags: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct GroupMember {
    /// Name as the policy has it, or else the user's own.
    pub user: String,
    /// ID of the user; null if the name matches no user or several, and so has no effect.
    pub id: Option<String>,
    /// `policy`, `identity provider` or `temporary access`.
    pub source: String,
    /// End of temporary access.
    #[schema(value_type = Option<Time>)]
    pub until: Option<Timestamp>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct GroupUse {
    /// Section of the policy, `access requests`, `DNS profiles` or `single sign-on`.
    pub place: String,
    /// Line in the policy.
    pub line: Option<u32>,
    /// Meaning of a use outside the policy.
    pub text: Option<String>,
}
