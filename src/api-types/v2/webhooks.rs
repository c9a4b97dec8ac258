//! Webhooks.

use hydrascale_state::rights::Area::Webhooks;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TAILNET;
use crate::Method::{Delete, Get, Patch, Post};
use crate::Permission::{Read, Write};
use crate::parameter::{Kind, Parameter, path};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const ID: Parameter = path("id", Kind::Text, "Id of the webhook.");

pub const LIST_WEBHOOKS: Endpoint<NoBody, WebhooksResponse, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/webhooks", Read(Webhooks), "webhook.list")
        .openapi("listWebhooks", "List webhooks")
        .parameters(&[TAILNET]);

pub const CREATE_WEBHOOK: Endpoint<CreateRequest, WebhookJson, 1> =
    Endpoint::v2(Post, "/tailnet/{tailnet}/webhooks", Write(Webhooks), "webhook.create")
        .sentence("created", "create %")
        .openapi("createWebhook", "Create a webhook")
        .parameters(&[TAILNET]);

pub const GET_WEBHOOK: Endpoint<NoBody, WebhookJson, 1> =
    Endpoint::v2(Get, "/webhooks/{id}", Read(Webhooks), "webhook.get")
        .openapi("getWebhook", "Show a webhook")
        .parameters(&[ID]);

pub const UPDATE_WEBHOOK: Endpoint<UpdateRequest, WebhookJson, 1> =
    Endpoint::v2(Patch, "/webhooks/{id}", Write(Webhooks), "webhook.update")
        .sentence("changed", "change %")
        .openapi("updateWebhook", "Replace the subscriptions")
        .parameters(&[ID]);

pub const DELETE_WEBHOOK: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Delete, "/webhooks/{id}", Write(Webhooks), "webhook.delete")
        .sentence("deleted", "delete %")
        .openapi("deleteWebhook", "Delete a webhook")
        .parameters(&[ID]);

pub const TEST_WEBHOOK: Endpoint<NoBody, Empty, 1> =
    Endpoint::v2(Post, "/webhooks/{id}/test", Write(Webhooks), "webhook.test")
        .sentence("tested", "test %")
        .openapi("testWebhook", "Queue a test event")
        .parameters(&[ID])
        .status(202);

pub const ROTATE_SECRET: Endpoint<NoBody, WebhookJson, 1> =
    Endpoint::v2(Post, "/webhooks/{id}/rotate", Write(Webhooks), "webhook.rotate")
        .sentence("replaced", "replace the secret of %")
        .openapi("rotateWebhookSecret", "Replace the secret of a webhook")
        .parameters(&[ID]);

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Webhook)]
pub struct WebhookJson {
    pub endpoint_id: String,
    pub endpoint_url: String,
    pub provider_type: String,
    pub creator_login_name: String,
    #[schema(value_type = Time)]
    pub created: Timestamp,
    #[schema(value_type = Time)]
    pub last_modified: Timestamp,
    pub subscriptions: Vec<String>,
    /// Not part of Tailscale's API.
    pub queued_events: usize,
    /// Why requests fail; reported at once for a test event. Not part of Tailscale's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Why no events are sent, and what to do. Not part of Tailscale's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct WebhooksResponse {
    pub webhooks: Vec<WebhookJson>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CreateRequest {
    pub endpoint_url: Option<String>,
    pub provider_type: Option<String>,
    pub subscriptions: Option<Vec<String>>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct UpdateRequest {
    pub subscriptions: Option<Vec<String>>,
}
