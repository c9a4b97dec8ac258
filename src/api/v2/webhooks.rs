//! Routes under `/webhooks`.

use axum::extract::{Path, State as AxumState};
use axum::http::StatusCode;
use axum::{Extension, Json};
use data_encoding::HEXLOWER;
use hydrascale_api_types::Empty;
use hydrascale_api_types::v2::webhooks::{
    self as endpoints, CreateRequest, UpdateRequest, WebhookJson, WebhooksResponse,
};
use hydrascale_cluster::AuditEvent;
use hydrascale_netmap::user_profile;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateWebhook, DeleteWebhook, TestWebhook, UpdateWebhook, WebhookProvider, WebhookRow,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{State, subscribed_kinds, subscription_names};
use hydrascale_types::Timestamp;
use hydrascale_webhooks::{Field, SecretError, revealed_area};
use reqwest::Url;

use crate::body::JsonBody;
use crate::caller::Caller;
use crate::error::{ApiError, ErrorKind};
use crate::routes::Routes;
use crate::state::{ApiState, ReadState};

const PROVIDERS: [(&str, WebhookProvider); 5] = [
    ("", WebhookProvider::Generic),
    ("slack", WebhookProvider::Slack),
    ("mattermost", WebhookProvider::Mattermost),
    ("googlechat", WebhookProvider::GoogleChat),
    ("discord", WebhookProvider::Discord),
];

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_WEBHOOKS, list)
        .serve(endpoints::CREATE_WEBHOOK, create)
        .serve(endpoints::GET_WEBHOOK, get)
        .serve(endpoints::UPDATE_WEBHOOK, update)
        .serve(endpoints::DELETE_WEBHOOK, delete)
        .serve(endpoints::TEST_WEBHOOK, test)
        .serve(endpoints::ROTATE_SECRET, rotate)
}

async fn list(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
) -> Result<Json<WebhooksResponse>, ApiError> {
    let webhooks = state.webhooks().iter();
    let webhooks = webhooks.map(|webhook| render(&api, &state, &caller, webhook));
    let webhooks = webhooks.collect::<Result<_, _>>()?;
    Ok(Json(WebhooksResponse { webhooks }))
}

async fn get(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<Json<WebhookJson>, ApiError> {
    render(&api, &state, &caller, find(&state, &id)?).map(Json)
}

async fn create(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    JsonBody(body): JsonBody<CreateRequest>,
) -> Result<Json<WebhookJson>, ApiError> {
    let url = body.endpoint_url.unwrap_or_default();
    if let Err(error) = api.webhooks.destinations.parse(&url) {
        let detail = format!("invalid URL: {error}");
        return Err(ApiError::bad_request(detail).at("body.endpointUrl"));
    }
    AuditEvent::set_target(format!("webhook for {}", redacted(&url)));
    let secret = new_secret();
    let user = caller.user.as_ref().and_then(|it| user_profile(&state, it.id));
    let op = Op::CreateWebhook(CreateWebhook {
        provider: parse_provider(&body.provider_type.unwrap_or_default())?.into(),
        subscriptions: checked_subscriptions(&caller, body.subscriptions)?,
        encrypted_url: api.webhooks.encrypt(&state, Field::Url, &url)?,
        encrypted_secret: api.webhooks.encrypt(&state, Field::Secret, &secret)?,
        creator: user.map(|user| user.login_name).unwrap_or_default(),
    });
    propose(&api, &caller, op, Some(secret)).await
}

async fn update(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    JsonBody(body): JsonBody<UpdateRequest>,
) -> Result<Json<WebhookJson>, ApiError> {
    let op = Op::UpdateWebhook(UpdateWebhook {
        id: managed_id(&state, &caller, &id)?,
        subscriptions: checked_subscriptions(&caller, body.subscriptions)?,
        ..UpdateWebhook::default()
    });
    propose(&api, &caller, op, None).await
}

async fn rotate(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<Json<WebhookJson>, ApiError> {
    let secret = new_secret();
    let op = Op::UpdateWebhook(UpdateWebhook {
        id: managed_id(&state, &caller, &id)?,
        encrypted_secret: api.webhooks.encrypt(&state, Field::Secret, &secret)?,
        ..UpdateWebhook::default()
    });
    propose(&api, &caller, op, Some(secret)).await
}

async fn test(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<(StatusCode, Json<Empty>), ApiError> {
    let id = managed_id(&state, &caller, &id)?;
    let op = Op::TestWebhook(TestWebhook { id });
    api.cluster.propose(op).await?;
    Ok((StatusCode::ACCEPTED, Json(Empty {})))
}

async fn delete(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Result<Json<Empty>, ApiError> {
    let id = managed_id(&state, &caller, &id)?;
    let op = Op::DeleteWebhook(DeleteWebhook { id });
    api.cluster.propose(op).await?;
    Ok(Json(Empty {}))
}

/// Proposes a command and returns the webhook after it.
async fn propose(
    api: &ApiState,
    caller: &Caller,
    op: Op,
    secret: Option<String>,
) -> Result<Json<WebhookJson>, ApiError> {
    let id = api.cluster.propose(op).await?.id;
    let state = api.cluster.state();
    let json = render(api, &state, caller, find(&state, &id.to_string())?)?;
    Ok(Json(WebhookJson { secret, ..json }))
}

fn render(
    api: &ApiState,
    state: &State,
    caller: &Caller,
    webhook: &WebhookRow,
) -> Result<WebhookJson, ApiError> {
    let url = api.webhooks.decrypt(state, Field::Url, webhook)?;
    let provider = PROVIDERS.iter().find(|it| it.1 == webhook.provider());
    Ok(WebhookJson {
        endpoint_id: webhook.id.to_string(),
        endpoint_url: match require_rights(caller, &webhook.subscriptions) {
            Ok(()) => url.to_string(),
            Err(_) => redacted(&url),
        },
        provider_type: provider.map_or("", |it| it.0).to_owned(),
        creator_login_name: webhook.creator.clone(),
        created: Timestamp::from_unix_ms(webhook.created_at_ms),
        last_modified: Timestamp::from_unix_ms(webhook.modified_at_ms),
        subscriptions: webhook.subscriptions.clone(),
        queued_events: state.webhooks().queue_len(webhook.id),
        secret: None,
    })
}

fn find<'a>(state: &'a State, id: &str) -> Result<&'a WebhookRow, ApiError> {
    let found = id.parse().ok().and_then(|id| state.webhooks().get(id));
    found.ok_or_else(|| ApiError::not_found(format!("webhook {id:.32} not found")))
}

/// Returns the ID of a webhook that the caller could have created.
fn managed_id(state: &State, caller: &Caller, id: &str) -> Result<u64, ApiError> {
    let webhook = find(state, id)?;
    require_rights(caller, &webhook.subscriptions)?;
    Ok(webhook.id)
}

/// Refuses a caller that cannot change webhooks, or cannot read the data in these events.
fn require_rights(caller: &Caller, subscriptions: &[String]) -> Result<(), ApiError> {
    let reads = subscribed_kinds(subscriptions).map(|kind| Rights::read(revealed_area(kind)));
    let mut needed = reads.chain([Rights::write(Area::Webhooks)]);
    needed.try_for_each(|rights| caller.require(rights, "a webhook with these subscriptions"))
}

fn checked_subscriptions(
    caller: &Caller,
    names: Option<Vec<String>>,
) -> Result<Vec<String>, ApiError> {
    let names = names.unwrap_or_default();
    let known: Vec<&str> = subscription_names().collect();
    if names.is_empty() || names.iter().any(|name| !known.contains(&name.as_str())) {
        let detail = format!("subscriptions must be one or more of {}", known.join(", "));
        return Err(ApiError::bad_request(detail).at("body.subscriptions"));
    }
    require_rights(caller, &names)?;
    Ok(names)
}

fn parse_provider(name: &str) -> Result<WebhookProvider, ApiError> {
    let found = PROVIDERS.iter().find(|it| it.0 == name);
    found.map(|it| it.1).ok_or_else(|| {
        let detail = "providerType must be slack, mattermost, googlechat, discord or empty";
        ApiError::bad_request(detail).at("body.providerType")
    })
}

/// Returns a URL without its password, path and query.
fn redacted(url: &str) -> String {
    let origin = Url::parse(url).map(|url| url.origin().ascii_serialization());
    format!("{}/***", origin.unwrap_or_default())
}

fn new_secret() -> String {
    let random: [u8; 32] = rand::random();
    format!("tskey-webhook-{}", HEXLOWER.encode(&random))
}

impl From<SecretError> for ApiError {
    fn from(error: SecretError) -> Self {
        let kind = match error {
            SecretError::Key(_) => ErrorKind::Unavailable,
            SecretError::Encryption(_) => ErrorKind::Internal,
        };
        Self::new(kind, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::Access;
    use crate::testing::TestTailnet;

    const ALL: &str = "/api/v2/tailnet/-/webhooks";
    const ONE: &str = "/api/v2/webhooks/1";
    const URL: &str = "https://ann:hidden@chat.example/hidden?hidden";

    #[tokio::test]
    async fn invalid_input_is_refused_with_its_field() {
        let tailnet = TestTailnet::new().await;
        for (field, value) in [
            ("endpointUrl", json!(null)),
            ("endpointUrl", json!("https://127.0.0.1")),
            ("endpointUrl", json!("http://chat.example")),
            ("providerType", json!("irc")),
            ("subscriptions", json!([])),
            ("subscriptions", json!(["nodeMoved"])),
        ] {
            let mut body = request("nodeCreated");
            body[field] = value;
            let (status, body) = tailnet.call("POST", ALL, Some(body)).await;
            assert!(status == 400 && body.to_string().contains(field), "{body}");
        }
    }

    #[tokio::test]
    async fn a_caller_gets_no_data_and_no_url_beyond_its_scopes() {
        let tailnet = TestTailnet::new().await;
        tailnet.cluster.finalize_upgrade().await.unwrap();
        let created = tailnet.ok("POST", ALL, request("policyUpdate")).await;
        assert_eq!(created["endpointUrl"], URL);
        let rows = format!("{:?}", tailnet.cluster.state().rows().collect::<Vec<_>>());
        assert!(!rows.contains("hidden") && !rows.contains("tskey-"));

        let scopes = ["webhooks", "users:read"];
        let key = json!({ "scopes": scopes, "expiration": "2100-01-01T00:00:00Z" });
        let key = tailnet.ok("POST", "/apikey/scoped", key).await;
        let bearer = format!("Bearer {}", key["apiKey"].as_str().unwrap());
        let headers = [("authorization", bearer.as_str())];
        let send = |method, path, body| tailnet.send(Access::ApiKey, method, path, &headers, body);
        for (method, path, subscription, status) in [
            ("POST", ALL, "categoryTailnetManagement", 403),
            ("POST", ALL, "userCreated", 200),
            ("PATCH", "/api/v2/webhooks/2", "nodeCreated", 403),
            ("PATCH", ONE, "userCreated", 403),
            ("POST", "/api/v2/webhooks/1/rotate", "", 403),
            ("DELETE", ONE, "", 403),
        ] {
            let (response, body) = send(method, path, Some(request(subscription))).await;
            assert_eq!(response.status(), status, "{method} {path}: {body}");
        }
        let (_, read) = send("GET", ONE, None).await;
        assert_eq!(read["endpointUrl"], "https://chat.example/***");
        assert_eq!(read.get("secret"), None);
    }

    fn request(subscription: &str) -> Value {
        json!({ "endpointUrl": URL, "subscriptions": [subscription] })
    }
}
