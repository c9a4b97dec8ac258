//! Pre-auth keys.

use hydrascale_state::rights::Area::AuthKeys;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::{Flag, Id};
use crate::parameter::{DETAILS, query};
use crate::schema::Time;
use crate::{Endpoint, IdText, NoBody, PreAuthKeyJson, Warnings};

pub const LIST_PRE_AUTH_KEYS: Endpoint<NoBody, KeysResponse> =
    Endpoint::v1(Get, "/preauthkey", Read(AuthKeys), "preauthkey.list")
        .openapi("listPreAuthKeys", "List pre-auth keys")
        .grpc("ListPreAuthKeys")
        .parameters(&[
            query("user", Id, "Filter by owner."),
            query("nodes", Flag, "Count the nodes that registered with each key."),
            DETAILS,
        ])
        .for_limited_keys();

pub const CREATE_PRE_AUTH_KEY: Endpoint<CreateRequest, KeyResponse> =
    Endpoint::v1(Post, "/preauthkey", Write(AuthKeys), "preauthkey.create")
        .sentence("created", "create %")
        .openapi("createPreAuthKey", "Create a pre-auth key")
        .grpc("CreatePreAuthKey")
        .validated_field("body.aclTags")
        .for_limited_keys();

pub const DELETE_PRE_AUTH_KEY: Endpoint<NoBody, Warnings> =
    Endpoint::v1(Delete, "/preauthkey", Write(AuthKeys), "preauthkey.delete")
        .sentence("deleted", "delete %")
        .openapi("deletePreAuthKey", "Delete a pre-auth key")
        .grpc("DeletePreAuthKey")
        .parameters(&[query("id", Id, "").required()])
        .validated_field("query.id")
        .for_limited_keys();

pub const EXPIRE_PRE_AUTH_KEY: Endpoint<ExpireRequest, Warnings> =
    Endpoint::v1(Post, "/preauthkey/expire", Write(AuthKeys), "preauthkey.expire")
        .sentence("revoked", "revoke %")
        .openapi("expirePreAuthKey", "Expire a pre-auth key")
        .grpc("ExpirePreAuthKey")
        .for_limited_keys();

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyResponse {
    pub pre_auth_key: PreAuthKeyJson,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeysResponse {
    pub pre_auth_keys: Vec<PreAuthKeyJson>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CreateRequest {
    pub user: Option<IdText>,
    pub reusable: Option<bool>,
    pub ephemeral: Option<bool>,
    pub preapproved: Option<bool>,
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
    /// Lifetime in milliseconds, in place of `expiration`. It does not depend on the caller's clock.
    pub lifetime_ms: Option<u64>,
    #[serde(alias = "acl_tags")]
    pub acl_tags: Option<Vec<String>>,
    /// Purpose of the key, at most 255 bytes.
    pub description: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ExpireRequest {
    pub id: Option<IdText>,
}
