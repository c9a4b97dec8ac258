//! Webhooks.

use hydrascale_core::rights::Area::Webhooks;
use hydrascale_core::types::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Method::{Delete, Get, Patch, Post};
use crate::Permission::{Read, Write};
use crate::{Empty, Endpoint, NoBody};

pub const LIST_WEBHOOKS: Endpoint<NoBody, WebhooksResponse, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/webhooks",
    Read(Webhooks),
    "webhook.list",
);

pub const CREATE_WEBHOOK: Endpoint<CreateRequest, WebhookJson, 1> = Endpoint::v2(
    Post,
    "/tailnet/{tailnet}/webhooks",
    Write(Webhooks),
    "webhook.create",
);

pub const GET_WEBHOOK: Endpoint<NoBody, WebhookJson, 1> =
    Endpoint::v2(Get, "/webhooks/{id}", Read(Webhooks), "webhook.get");

pub const UPDATE_WEBHOOK: Endpoint<UpdateRequest, WebhookJson, 1> =
    Endpoint::v2(Patch, "/webhooks/{id}", Write(Webhooks), "webhook.update");

pub const DELETE_WEBHOOK: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Delete, "/webhooks/{id}", Write(Webhooks), "webhook.delete");

pub const TEST_WEBHOOK: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/webhooks/{id}/test", Write(Webhooks), "webhook.test");

pub const ROTATE_SECRET: Endpoint<NoBody, WebhookJson, 1> = Endpoint::v2(
    Post,
    "/webhooks/{id}/rotate",
    Write(Webhooks),
    "webhook.rotate",
);

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebhookJson {
    pub endpoint_id: String,
    pub endpoint_url: String,
    pub provider_type: String,
    pub creator_login_name: String,
    pub created: Timestamp,
    pub last_modified: Timestamp,
    pub subscriptions: Vec<String>,
    /// Not part of Tailscale's API.
    pub queued_events: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct WebhooksResponse {
    pub webhooks: Vec<WebhookJson>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CreateRequest {
    pub endpoint_url: Option<String>,
    pub provider_type: Option<String>,
    pub subscriptions: Option<Vec<String>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct UpdateRequest {
    pub subscriptions: Option<Vec<String>>,
}
