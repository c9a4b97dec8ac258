//! Tailnets that programs create and delete.

use hydrascale_state::rights::Area::{Settings, Tailnets};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TAILNET;
use crate::Method::{Delete, Get, Post};
use crate::Permission::{Operate, Read, Write};
use crate::parameter::{Kind, Parameter, path};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const PATH: &str = "/organizations/{organization}/tailnets";
const ORGANIZATION: Parameter = path("organization", Kind::Text, "Use - for this cluster.");

pub const LIST_TAILNETS: Endpoint<NoBody, TailnetList, 1> =
    Endpoint::v2(Get, PATH, Read(Tailnets), "tailnet.list")
        .openapi("listTailnets", "List all tailnets that are not deleted")
        .parameters(&[ORGANIZATION]);

pub const CREATE_TAILNET: Endpoint<NewTailnet, CreatedTailnet, 1> =
    Endpoint::v2(Post, PATH, Write(Tailnets), "tailnet.create")
        .openapi("createTailnet", "Create a tailnet with an OAuth client")
        .parameters(&[ORGANIZATION])
        .validated_field("body.displayName");

pub const DELETE_TAILNET: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Delete, "/tailnet/{tailnet}", Operate(Settings), "tailnet.delete")
        .openapi("deleteTailnet", "Delete the caller's tailnet; needs the scope all")
        .parameters(&[TAILNET]);

/// It has no other member, such as a cursor: Tailscale's Go client 2.12.0 would fail to decode it.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TailnetList {
    pub tailnets: Vec<TailnetJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Tailnet)]
pub struct TailnetJson {
    pub id: String,
    pub display_name: String,
    /// Always `1`.
    pub org_id: String,
    pub dns_name: String,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewTailnet {
    pub display_name: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CreatedTailnet {
    #[serde(flatten)]
    pub tailnet: TailnetJson,
    /// True if a tailnet had this display name before the request.
    pub already_exists: bool,
    /// Client with the scope `all` in the new tailnet; absent if the tailnet was in use already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oauth_client: Option<TailnetClient>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TailnetClient {
    pub id: String,
    pub secret: String,
}
