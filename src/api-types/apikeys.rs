//! API keys.

use std::collections::BTreeSet;

use hydrascale_state::rights::Area::ApiKeys;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Post};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::{Id, Text};
use crate::parameter::{DETAILS, path, query};
use crate::schema::Time;
use crate::{ApiKeyJson, Endpoint, IdText, NoBody, Warnings};

pub const LIST_API_KEYS: Endpoint<NoBody, KeysResponse> =
    Endpoint::v1(Get, "/apikey", Read(ApiKeys), "apikey.list")
        .openapi("listApiKeys", "List API keys")
        .grpc("ListApiKeys")
        .parameters(&[query("user", Id, "Filter by owner."), DETAILS]);

pub const CREATE_API_KEY: Endpoint<CreateRequest, KeyResponse> =
    Endpoint::v1(Post, "/apikey", Write(ApiKeys), "apikey.create")
        .sentence("created", "create %")
        .openapi("createApiKey", "Create an API key, valid until expiration")
        .grpc("CreateApiKey");

pub const CREATE_SCOPED_API_KEY: Endpoint<CreateRequest, KeyResponse> =
    Endpoint::v1(Post, "/apikey/scoped", Write(ApiKeys), "apikey.create")
        .openapi("createScopedApiKey", "Create an API key; needs scopes");

pub const CREATE_SIGN_IN_LINK: Endpoint<CreateRequest, LinkResponse> =
    Endpoint::v1(Post, "/apikey/link", Write(ApiKeys), "apikey.create_link")
        .sentence("created", "create a sign-in link")
        .openapi("createSignInLink", "Create a single-use sign-in link for the console");

pub const EXPIRE_API_KEY: Endpoint<ExpireRequest, Warnings> =
    Endpoint::v1(Post, "/apikey/expire", Write(ApiKeys), "apikey.expire")
        .sentence("revoked", "revoke %")
        .openapi("expireApiKey", "Expire an API key by prefix or id")
        .grpc("ExpireApiKey")
        .validated_field("body.id");

pub const DELETE_API_KEY: Endpoint<NoBody, Warnings, 1> =
    Endpoint::v1(Delete, "/apikey/{prefix}", Write(ApiKeys), "apikey.delete")
        .sentence("deleted", "delete %")
        .openapi("deleteApiKey", "Delete an API key")
        .grpc("DeleteApiKey")
        .parameters(&[path("prefix", Text, "")])
        .validated_field("query.id");

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyResponse {
    pub api_key: String,
    /// Warnings about the requested scopes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LinkResponse {
    /// Address of the console, with `key`.
    pub url: String,
    /// Key that is valid only for one `POST /api/v1/session`.
    pub key: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeysResponse {
    pub api_keys: Vec<ApiKeyJson>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct CreateRequest {
    #[schema(value_type = Option<Time>)]
    pub expiration: Option<Timestamp>,
    /// Lifetime in milliseconds, in place of `expiration`. It does not depend on the caller's clock.
    #[serde(rename = "lifetimeMs")]
    pub lifetime_ms: Option<u64>,
    pub scopes: Option<BTreeSet<String>>,
    /// Purpose of the key, at most 255 bytes.
    pub description: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ExpireRequest {
    pub prefix: Option<String>,
    pub id: Option<IdText>,
}
