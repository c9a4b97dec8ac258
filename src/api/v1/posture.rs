//! Routes for serial numbers and the providers of inventories.

mod import;

use std::time::Duration;

use hydrascale_api_types::posture::{
    self as endpoints, Inventories, InventoryJson, NodeSerialNumbers, ProviderFields,
    SerialNumberList, SerialNumberStatus, SyncRequest,
};
use hydrascale_api_types::{Empty, NoBody, Warnings};
use hydrascale_delivery::{Provider, ProviderClient, alarm_subject};
use hydrascale_proto::state::v1::{
    ConfirmSerialNumbers, DeleteInventory, InventoryRow, InventorySource, PutInventory, RequestSync,
};
use hydrascale_state::inventories::SerialStatus;
use hydrascale_state::{Node, Part, State};
use hydrascale_types::{NodeId, Timestamp, format_duration, parse_prometheus_duration};

use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

const GRAPH_URL: &str = "https://graph.microsoft.com";
/// Default, shortest and longest time between two polls.
const INTERVAL: [Duration; 3] =
    [Duration::from_mins(15), Duration::from_mins(1), Duration::from_hours(24)];
/// Default, shortest and longest grace period. The default covers a weekend.
const GRACE_PERIOD: [Duration; 3] =
    [Duration::from_hours(72), Duration::from_mins(5), Duration::from_hours(30 * 24)];

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_SERIAL_NUMBERS, list_serial_numbers)
        .serve(endpoints::CONFIRM_SERIAL_NUMBERS, confirm)
        .serve(endpoints::LIST_INVENTORIES, list)
        .serve(endpoints::SET_PROVIDER, set_provider)
        .serve(endpoints::DELETE_INVENTORY, delete)
        .serve(endpoints::REQUEST_SYNC, request_sync)
        .serve(endpoints::IMPORT_INVENTORY, import::import)
}

async fn list_serial_numbers(call: Call, _: Path<0>, _: NoBody) -> ApiResult<SerialNumberList> {
    let state = call.state();
    Ok(SerialNumberList {
        nodes: state.nodes().filter_map(|node| serial_numbers(&state, node)).collect(),
    })
}

fn serial_numbers(state: &State, node: &Node) -> Option<NodeSerialNumbers> {
    let serials = node.serial_numbers.as_ref()?;
    Some(NodeSerialNumbers {
        node_id: node.id.to_string(),
        name: node.given_name.clone(),
        user: node
            .user_id
            .and_then(|id| state.user(id))
            .map(|user| user.login_name())
            .unwrap_or_default(),
        serial_numbers: serials.numbers.clone(),
        status: match state.serial_flag(node) {
            _ if serials.is_disabled => SerialNumberStatus::Disabled,
            _ if serials.numbers.is_empty() => SerialNumberStatus::Missing,
            None | Some(SerialStatus::Own) => SerialNumberStatus::Own,
            Some(SerialStatus::Duplicate) => SerialNumberStatus::Duplicate,
            Some(SerialStatus::Unconfirmed) => SerialNumberStatus::Unconfirmed,
            Some(SerialStatus::Placeholder) => SerialNumberStatus::Placeholder,
        },
        inventories: node.inventories(),
    })
}

async fn confirm(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Warnings> {
    let node_id = parse_id(&id, "path.nodeId")?;
    let before = call.state_for([]);
    let numbers = before.node(NodeId(node_id)).map(|node| node.reported_serial_numbers().to_vec());
    call.propose(ConfirmSerialNumbers { node_id, numbers: numbers.unwrap_or_default() }).await?;
    let state = call.newest_state();
    let own = state.node(NodeId(node_id)).map(|node| node.inventories()).unwrap_or_default();
    let missing = state
        .inventories()
        .filter(|row| row.encrypted_source.is_empty() && !own.contains(&row.name));
    let warning = |row: &InventoryRow| {
        format!("the node gets the attributes of {} at its next import", row.name)
    };
    Ok(Warnings { warnings: missing.map(warning).collect() })
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Inventories> {
    let state = call.state();
    Ok(Inventories {
        inventories: state
            .inventories()
            .map(|row| render(&call, &state, row))
            .collect::<Result<_, _>>()?,
    })
}

pub(crate) async fn set_provider(
    mut call: Call,
    [name]: Path<1>,
    body: ProviderFields,
) -> ApiResult<InventoryJson> {
    let unknown = || {
        ApiError::bad_request(format!(
            "there is no provider \"{name:.64}\": use intune, jamfPro or fleet, or import a file"
        ))
        .at("path.name")
    };
    let provider = Provider::named(&name).ok_or_else(unknown)?;
    let name = provider.name().to_owned();
    call.set_target(alarm_subject(&name));
    let state = call.state();
    let old = state.inventory(&name).filter(|row| !row.encrypted_source.is_empty());
    let old =
        old.map(|row| call.webhooks().decrypt_source(&state, row)).transpose()?.unwrap_or_default();
    let source = merged(provider, &old, body)?;
    let summary = source.url.clone();
    let encrypted_source = call.webhooks().encrypt_source(&state, &source)?;
    let client =
        ProviderClient::new(provider, source, &call.webhooks().destinations).map_err(|error| {
            ApiError::bad_request(error.to_string()).at(format!("body.{}", error.field))
        })?;
    if call.tests_servers() {
        let clock = call.clone();
        Box::pin(client.test(&move || clock.now())).await.map_err(|reason| {
            ApiError::bad_request(format!(
                "the test of {summary} failed, so nothing was saved: {reason}"
            ))
            .at("body.url")
        })?;
    }
    call.propose(PutInventory { name: name.clone(), encrypted_source, summary }).await?;
    respond(&call, &name)
}

fn merged(
    provider: Provider,
    old: &InventorySource,
    fields: ProviderFields,
) -> ApiResult<InventorySource> {
    let or = |new: Option<String>, old: &String| {
        new.map_or_else(|| old.clone(), |text| text.trim().to_owned())
    };
    let keeps_secret = fields.secret.is_none();
    let mut source = InventorySource {
        url: or(fields.url, &old.url).trim_end_matches('/').to_owned(),
        token_url: or(fields.token_url, &old.token_url),
        client_id: or(fields.client_id, &old.client_id),
        secret: or(fields.secret, &old.secret),
        authority: or(fields.ca_certificate, &old.authority),
        interval_ms: period(fields.interval, old.interval_ms, INTERVAL, "interval")?,
        grace_period_ms: period(
            fields.grace_period,
            old.grace_period_ms,
            GRACE_PERIOD,
            "gracePeriod",
        )?,
    };
    if provider == Provider::Intune && source.url.is_empty() {
        GRAPH_URL.clone_into(&mut source.url);
    }
    if source.grace_period_ms < 2 * source.interval_ms {
        return Err(ApiError::bad_request("the grace period must be at least twice the interval")
            .at("body.gracePeriod"));
    }
    let is_other_server = (&source.url, &source.token_url, &source.authority)
        != (&old.url, &old.token_url, &old.authority);
    if keeps_secret && !old.secret.is_empty() && is_other_server {
        return Err(ApiError::bad_request(
            "the stored secret is never sent to another server: give the secret again",
        )
        .at("body.secret"));
    }
    Ok(source)
}

fn period(
    text: Option<String>,
    old_ms: u64,
    [default, min, max]: [Duration; 3],
    field: &str,
) -> ApiResult<u64> {
    let period = match text.as_deref().map(str::trim) {
        None if old_ms > 0 => return Ok(old_ms),
        None | Some("") => Some(default),
        Some(text) => {
            parse_prometheus_duration(text).ok().filter(|period| (min..=max).contains(period))
        }
    };
    let range = || {
        format!(
            "{field} must be a duration from {} to {}",
            format_duration(min),
            format_duration(max)
        )
    };
    period
        .map(|period| period.as_secs() * 1000)
        .ok_or_else(|| ApiError::bad_request(range()).at(format!("body.{field}")))
}

pub(crate) async fn delete(mut call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let name = stored_name(&call.state_for([Part::SETTINGS]), &name);
    call.set_target(alarm_subject(&name));
    call.propose(DeleteInventory { name }).await?;
    Ok(Empty {})
}

async fn request_sync(
    mut call: Call,
    [name]: Path<1>,
    body: SyncRequest,
) -> ApiResult<InventoryJson> {
    let state = call.state();
    let name = stored_name(&state, &name);
    call.set_target(alarm_subject(&name));
    let accepted_removals =
        state.inventory(&name).filter(|_| body.allow_removal).map_or(0, |row| row.held);
    if accepted_removals > 0 {
        call.extend_target(&format!("allowing a removal from {accepted_removals} nodes"));
    }
    call.propose(RequestSync { name: name.clone(), accepted_removals }).await?;
    respond(&call, &name)
}

/// Returns the name of the inventory that a text means: the one with that name, or else a provider's.
fn stored_name(state: &State, text: &str) -> String {
    let provider = Provider::named(text).filter(|_| state.inventory(text).is_none());
    provider.map_or_else(|| format!("{text:.64}"), |provider| provider.name().to_owned())
}

fn respond(call: &Call, name: &str) -> ApiResult<InventoryJson> {
    let state = call.newest_state();
    let row = state.inventory(name).ok_or_else(|| {
        ApiError::not_found(format!("the inventory {name} was deleted in the meantime"))
    })?;
    let note = "this preview does not include the poll that follows, by which nodes can gain and lose access";
    let warnings = Vec::from_iter(call.is_dry_run().then(|| note.to_owned()));
    Ok(InventoryJson { warnings, ..render(call, &state, row)? })
}

/// Returns the settings of a provider, with its secret; `None` for imported files.
pub(crate) fn provider_fields(
    call: &Call,
    state: &State,
    row: &InventoryRow,
) -> ApiResult<Option<ProviderFields>> {
    if row.encrypted_source.is_empty() {
        return Ok(None);
    }
    let source = call.webhooks().decrypt_source(state, row)?;
    let period = |ms| Some(format_duration(Duration::from_millis(ms)));
    Ok(Some(ProviderFields {
        url: Some(source.url),
        token_url: Some(source.token_url),
        client_id: Some(source.client_id),
        secret: Some(source.secret),
        ca_certificate: Some(source.authority),
        interval: period(source.interval_ms),
        grace_period: period(source.grace_period_ms),
    }))
}

fn render(call: &Call, state: &State, row: &InventoryRow) -> ApiResult<InventoryJson> {
    let time = |ms| (row.synced_at_ms > 0).then(|| Timestamp::from_unix_ms(ms));
    let subject = alarm_subject(&row.name);
    Ok(InventoryJson {
        name: row.name.clone(),
        provider: provider_fields(call, state, row)?
            .map(|fields| ProviderFields { secret: None, ..fields }),
        synced_at: time(row.synced_at_ms),
        valid_until: time(row.valid_until_ms),
        devices: row.devices,
        nodes: state.nodes_in_inventory(&row.name).count() as u64,
        held: row.held,
        failure: state.alarms().find(|(own, _)| *own == subject).map(|(_, text)| text.to_owned()),
        warnings: Vec::new(),
    })
}
