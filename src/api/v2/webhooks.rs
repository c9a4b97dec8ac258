//! Routes under `/webhooks`.

use bytes::Bytes;
use data_encoding::HEXLOWER;
use hydrascale_api_types::v2::webhooks::{
    self as endpoints, CreateRequest, UpdateRequest, WebhookJson, WebhooksResponse,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_delivery::{Field, SecretError, failure_of, revealed_area};
use hydrascale_netmap::user_profile;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateWebhook, DeleteWebhook, TestWebhook, UpdateWebhook, WebhookProvider, WebhookRow,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Entity, Part, State, subscribed_kinds, subscription_names};
use hydrascale_types::Timestamp;
use reqwest::Url;

use crate::call::Call;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};
use crate::v1::holders::explain_stop;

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

async fn list(call: Call, _: Path<1>, _: NoBody) -> ApiResult<WebhooksResponse> {
    let state = call.state();
    let webhooks = state
        .webhooks()
        .iter()
        .map(|webhook| render(&call, &state, webhook))
        .collect::<Result<_, _>>()?;
    Ok(WebhooksResponse { webhooks })
}

async fn get(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<WebhookJson> {
    let state = call.state();
    render(&call, &state, find(&state, &id)?)
}

pub(crate) async fn create(
    mut call: Call,
    _: Path<1>,
    body: CreateRequest,
) -> ApiResult<WebhookJson> {
    let state = call.state_for([]);
    let url = body.endpoint_url.unwrap_or_default();
    if let Err(error) = call.webhooks().destinations.parse(&url) {
        let detail = format!("invalid URL: {error}");
        return Err(ApiError::bad_request(detail).at("body.endpointUrl"));
    }
    call.set_target(format!("webhook for {}", redacted(&url)));
    let secret = new_secret();
    let user = call.caller().user.as_ref().and_then(|user| user_profile(&state, user.id));
    let op = Op::CreateWebhook(CreateWebhook {
        provider: parse_provider(&body.provider_type.unwrap_or_default())?.into(),
        subscriptions: checked_subscriptions(call.caller(), body.subscriptions)?,
        encrypted_url: call.webhooks().encrypt(&state, Field::Url, &url)?,
        encrypted_secret: call.webhooks().encrypt(&state, Field::Secret, &secret)?,
        creator: user.map(|user| user.login_name).unwrap_or_default(),
    });
    propose(&call, op, Some(secret)).await
}

pub(crate) async fn update(
    call: Call,
    [id]: Path<1>,
    body: UpdateRequest,
) -> ApiResult<WebhookJson> {
    let op = Op::UpdateWebhook(UpdateWebhook {
        id: managed_id(&call, &id)?,
        subscriptions: checked_subscriptions(call.caller(), body.subscriptions)?,
        ..UpdateWebhook::default()
    });
    propose(&call, op, None).await
}

async fn rotate(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<WebhookJson> {
    let id = managed_id(&call, &id)?;
    let (secret, encrypted_secret) = replacement_secret(&call, id)?;
    let op = Op::UpdateWebhook(UpdateWebhook { id, encrypted_secret, ..UpdateWebhook::default() });
    propose(&call, op, Some(secret)).await
}

async fn test(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let id = managed_id(&call, &id)?;
    if let Some(warning) = pause_warning(&call.state_for([]), id) {
        return Err(ApiError::new(ErrorKind::Conflict, warning));
    }
    let op = Op::TestWebhook(TestWebhook { id });
    call.propose(op).await?;
    Ok(Empty {})
}

pub(crate) async fn delete(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let id = managed_id(&call, &id)?;
    let op = Op::DeleteWebhook(DeleteWebhook { id });
    call.propose(op).await?;
    Ok(Empty {})
}

/// Proposes a command and returns the webhook after it.
async fn propose(call: &Call, op: Op, secret: Option<String>) -> ApiResult<WebhookJson> {
    let id = call.propose(op).await?.id;
    let state = call.newest_state();
    let json = render(call, &state, find(&state, &id.to_string())?)?;
    Ok(WebhookJson { secret, ..json })
}

pub(crate) fn render(call: &Call, state: &State, webhook: &WebhookRow) -> ApiResult<WebhookJson> {
    let url = call.webhooks().decrypt(state, Field::Url, webhook)?;
    let provider = PROVIDERS.iter().find(|provider| provider.1 == webhook.provider());
    Ok(WebhookJson {
        endpoint_id: webhook.id.to_string(),
        endpoint_url: match require_rights(call.caller(), &webhook.subscriptions) {
            Ok(()) => url.to_string(),
            Err(_) => redacted(&url),
        },
        provider_type: provider.map_or("", |provider| provider.0).to_owned(),
        creator_login_name: webhook.creator.clone(),
        created: Timestamp::from_unix_ms(webhook.created_at_ms),
        last_modified: Timestamp::from_unix_ms(webhook.modified_at_ms),
        subscriptions: webhook.subscriptions.clone(),
        queued_events: state.webhooks().queue_len(webhook.id),
        failure: failure_of(state, &Entity::Webhook(webhook.id)).map(str::to_owned),
        paused: pause_warning(state, webhook.id),
        secret: None,
    })
}

fn pause_warning(state: &State, id: u64) -> Option<String> {
    let webhook = Entity::Webhook(id);
    state.exceeds_holder(&webhook).then(|| explain_stop(state, &webhook))
}

/// Returns a new secret for a webhook that the caller could have created, and its encrypted form.
pub(crate) fn replacement_secret(call: &Call, id: u64) -> ApiResult<(String, Bytes)> {
    managed_id(call, &id.to_string())?;
    let secret = new_secret();
    let encrypted = call.webhooks().encrypt(&call.state_for([]), Field::Secret, &secret)?;
    Ok((secret, encrypted))
}

fn find<'a>(state: &'a State, id: &str) -> ApiResult<&'a WebhookRow> {
    let found = id.parse().ok().and_then(|id| state.webhooks().get(id));
    found.ok_or_else(|| ApiError::not_found(format!("webhook {id:.32} not found")))
}

/// Returns the ID of a webhook that the caller could have created.
fn managed_id(call: &Call, id: &str) -> ApiResult<u64> {
    let state = call.state_for(id.parse().map(Part::Webhook));
    let webhook = find(&state, id)?;
    require_rights(call.caller(), &webhook.subscriptions)?;
    Ok(webhook.id)
}

/// Refuses a caller that cannot change webhooks, or cannot read the data in these events.
fn require_rights(caller: &Caller, subscriptions: &[String]) -> ApiResult<()> {
    let reads = subscribed_kinds(subscriptions).map(|kind| Rights::read(revealed_area(kind)));
    let mut needed = reads.chain([Rights::write(Area::Webhooks)]);
    needed.try_for_each(|rights| caller.require(rights, "a webhook with these subscriptions"))
}

fn checked_subscriptions(caller: &Caller, names: Option<Vec<String>>) -> ApiResult<Vec<String>> {
    let names = names.unwrap_or_default();
    let known: Vec<&str> = subscription_names().collect();
    if names.is_empty() || names.iter().any(|name| !known.contains(&name.as_str())) {
        let detail = format!("subscriptions must be one or more of {}", known.join(", "));
        return Err(ApiError::bad_request(detail).at("body.subscriptions"));
    }
    require_rights(caller, &names)?;
    Ok(names)
}

fn parse_provider(name: &str) -> ApiResult<WebhookProvider> {
    let found = PROVIDERS.iter().find(|provider| provider.0 == name);
    found.map(|provider| provider.1).ok_or_else(|| {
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
