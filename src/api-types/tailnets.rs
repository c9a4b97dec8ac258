//! Additional tailnets of the cluster, for its operators.

use std::collections::BTreeMap;

use hydrascale_findings::Finding;
use hydrascale_state::rights::Area::Tailnets;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Patch, Post, Put};
use crate::Permission::{Read, Write};
use crate::parameter::{Kind, Parameter, path, query};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const NAME: Parameter = path("name", Kind::Text, "Name or id of the tailnet.");
const PROVIDER: Parameter =
    path("provider", Kind::Text, "Name of a provider in the configuration.");

pub const LIST_TAILNETS: Endpoint<NoBody, TailnetList> =
    Endpoint::v1(Get, "/tailnet", Read(Tailnets), "tailnet.list")
        .openapi("listTailnets", "List the tailnets with their usage");

pub const CREATE_TAILNET: Endpoint<NewTailnet, TailnetJson> =
    Endpoint::v1(Post, "/tailnet", Write(Tailnets), "tailnet.create")
        .sentence("created", "create %")
        .openapi("createTailnet", "Create an additional tailnet");

pub const GET_TAILNET: Endpoint<NoBody, TailnetJson, 1> =
    Endpoint::v1(Get, "/tailnet/{name}", Read(Tailnets), "tailnet.get")
        .openapi("getTailnet", "Show a tailnet")
        .parameters(&[NAME]);

pub const UPDATE_TAILNET: Endpoint<TailnetChange, TailnetJson, 1> =
    Endpoint::v1(Patch, "/tailnet/{name}", Write(Tailnets), "tailnet.update")
        .sentence("changed", "change %")
        .openapi("updateTailnet", "Update the given fields of a tailnet")
        .parameters(&[NAME]);

pub const DELETE_TAILNET: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/tailnet/{name}", Write(Tailnets), "tailnet.delete")
        .sentence("deleted", "delete %")
        .openapi("deleteTailnet", "Delete a tailnet; it can be restored for seven days")
        .parameters(&[NAME, query("now", Kind::Flag, "Permanently delete its data now.")]);

pub const SET_TAILNET_PROVIDER: Endpoint<ProviderRules, ProviderResponse, 2> = Endpoint::v1(
    Put,
    "/tailnet/{name}/provider/{provider}",
    Write(Tailnets),
    "tailnet.set_provider",
)
.sentence("changed", "change single sign-on for %")
.openapi("setTailnetProvider", "Set who can sign in to a tailnet at an identity provider")
.parameters(&[NAME, PROVIDER]);

pub const DELETE_TAILNET_PROVIDER: Endpoint<NoBody, Empty, 2> = Endpoint::v1(
    Delete,
    "/tailnet/{name}/provider/{provider}",
    Write(Tailnets),
    "tailnet.delete_provider",
)
.sentence("turned", "turn off single sign-on for %")
.openapi("deleteTailnetProvider", "Disable sign-in to a tailnet at an identity provider")
.parameters(&[NAME, PROVIDER]);

pub const LIST_RESERVED_NAMES: Endpoint<NoBody, ReservedNameList> =
    Endpoint::v1(Get, "/reserved-tailnet-name", Read(Tailnets), "tailnet.list_reserved_names")
        .openapi("listReservedTailnetNames", "List the reserved names of deleted tailnets");

pub const RELEASE_TAILNET_NAME: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/reserved-tailnet-name/{name}", Write(Tailnets), "tailnet.release_name")
        .sentence("released", "release %")
        .openapi("releaseTailnetName", "Release the name of a deleted tailnet")
        .parameters(&[path("name", Kind::Text, "Reserved name.")]);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ReservedNameList {
    pub names: Vec<ReservedTailnetName>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReservedTailnetName {
    pub name: String,
    /// ID of the deleted tailnet, as in the audit log.
    pub tailnet_id: String,
    #[schema(value_type = Time)]
    pub reserved_at: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct TailnetList {
    pub tailnets: Vec<TailnetJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Tailnet)]
pub struct TailnetJson {
    pub id: String,
    /// `default` for the first tailnet.
    pub name: String,
    pub display_name: String,
    /// URL for interactive logins and for the console.
    pub url: String,
    pub base_domain: String,
    pub prefixes: Vec<String>,
    /// `active`, `suspended` or `deleted`.
    pub state: String,
    /// Time at which the data of a deleted tailnet is removed.
    #[schema(value_type = Option<Time>)]
    pub removed_at: Option<Timestamp>,
    pub online_nodes: u64,
    /// Amounts of `nodes`, `users`, `keys` and `policy_bytes`.
    pub usage: BTreeMap<String, u64>,
    /// Quotas by their names; the first tailnet has none.
    pub quotas: BTreeMap<String, u64>,
    /// Rules by the name of the provider. Those of the first tailnet are in the configuration file.
    pub providers: BTreeMap<String, ProviderRules>,
    pub certificates: bool,
    pub funnel_addresses: Vec<String>,
    /// Failures of the tailnet's webhooks, identity providers and DNS records.
    pub warnings: Vec<String>,
    /// The same failures with their codes.
    #[serde(default)]
    #[schema(value_type = Vec<crate::schema::Finding>)]
    pub findings: Vec<Finding>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewTailnet {
    pub name: String,
    pub display_name: String,
    /// Domain of the names of nodes; by default `NAME.ts.internal`. It cannot be changed later.
    pub base_domain: String,
    /// By default `100.64.0.0/10`. It cannot be changed later.
    pub ipv4_prefix: String,
    /// By default `fd7a:115c:a1e0::/48`. It cannot be changed later.
    pub ipv6_prefix: String,
    /// Quotas that differ from the defaults.
    pub quotas: BTreeMap<String, u64>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TailnetChange {
    /// URLs with the former name keep working.
    pub name: Option<String>,
    pub display_name: Option<String>,
    pub suspended: Option<bool>,
    /// True to bring a deleted tailnet back.
    pub undelete: bool,
    pub quotas: BTreeMap<String, u64>,
    /// True if nodes can get certificates for their names.
    pub certificates: Option<bool>,
    /// Public addresses of the tailnet's ingresses for Funnel.
    pub funnel_addresses: Option<Vec<String>>,
}

/// An account must be on each list that is not empty. At least one list must not be empty.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ProviderRules {
    pub allowed_domains: Vec<String>,
    pub allowed_users: Vec<String>,
    pub allowed_groups: Vec<String>,
    /// Groups by the role that their members have.
    pub roles: BTreeMap<String, Vec<String>>,
    /// True if the provider provisions the users, so that no others can sign in.
    pub scim: bool,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProviderResponse {
    pub tailnet: TailnetJson,
    /// Bearer token for SCIM, if this request has turned SCIM on.
    pub scim_token: Option<String>,
}
