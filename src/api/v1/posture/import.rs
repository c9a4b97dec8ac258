//! Import of a list of devices as an inventory.

use bytes::Bytes;
use hydrascale_api_types::posture::{
    ImportRequest, ImportResponse, ImportedDevice, UnmatchedDevice,
};
use hydrascale_delivery::alarm_subject;
use hydrascale_policy::attribute_updates;
use hydrascale_state::inventories::{
    ATTRIBUTE_TEXT_BYTES_MAX, DEVICE_ATTRIBUTES_MAX, Device, Inventory, Mismatch, SyncPlan,
    is_inventory_name,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{AttributeKind, Part, State};
use hydrascale_types::NodeId;
use serde_json::{Map, Value};

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::Path;

const VALID_FOR_MS_MAX: u64 = 366 * 24 * 3600 * 1000;
/// Maximum number of items that an error or a reason names.
const NAMED_MAX: usize = 10;

pub(super) async fn import(
    mut call: Call,
    [name]: Path<1>,
    body: ImportRequest,
) -> ApiResult<ImportResponse> {
    if !is_inventory_name(&name) {
        let detail = "the name must have up to 32 letters and digits, and cannot be node, ip, self or custom";
        return Err(ApiError::bad_request(detail).at("path.name"));
    }
    if !(1000..=VALID_FOR_MS_MAX).contains(&body.valid_for_ms) {
        return Err(ApiError::bad_request(
            "the attributes must last between 1 second and 366 days",
        )
        .at("body.validForMs"));
    }
    if body.devices.is_empty() {
        return Err(ApiError::bad_request(
            "the list has no devices; to remove all attributes, delete the inventory",
        )
        .at("body.devices"));
    }
    call.set_target(alarm_subject(&name));
    // Apply checks the serial number and the owner of each node again.
    let state = call.state_for([Part::SETTINGS]);
    if let Some(other) =
        state.inventories().find(|row| row.name != name && row.name.eq_ignore_ascii_case(&name))
    {
        return Err(ApiError::bad_request(format!("the inventory is spelled {}", other.name))
            .at("path.name"));
    }
    let names_nodes = call.caller().rights().covers(Rights::read(Area::Devices));
    let (inventory, plan, response) = run_blocking(move || {
        let devices = body
            .devices
            .into_iter()
            .map(|device| checked(&name, device))
            .collect::<ApiResult<_>>()?;
        let inventory = Inventory::new(&name, devices);
        let plan = inventory.plan(&state, if body.allow_removal { usize::MAX } else { 0 });
        let response = describe(&state, &inventory, &plan, names_nodes)?;
        ApiResult::Ok((inventory, plan, response))
    })
    .await??;
    for command in inventory.commands(&plan, &Bytes::new(), Some(body.valid_for_ms)) {
        call.propose(command).await?;
    }
    Ok(response)
}

fn checked(name: &str, device: ImportedDevice) -> ApiResult<Device> {
    let invalid = |problem: String| {
        ApiError::bad_request(format!("device \"{:.64}\": {problem}", device.serial_number))
            .at("body.devices")
    };
    let mut values = Map::from_iter([(format!("{name}:present"), Value::Bool(true))]);
    values.extend(
        device.attributes.iter().map(|(key, value)| (format!("{name}:{key}"), value.clone())),
    );
    if values.len() > DEVICE_ATTRIBUTES_MAX {
        return Err(invalid(format!(
            "it has more than {} attributes; select some with --column",
            DEVICE_ATTRIBUTES_MAX - 1
        )));
    }
    let attributes = attribute_updates(AttributeKind::Synced, &values)
        .map_err(|error| invalid(error.to_string()))?;
    if let Some(long) = attributes
        .iter()
        .find(|attribute| attribute.name.len().max(attribute.json.len()) > ATTRIBUTE_TEXT_BYTES_MAX)
    {
        return Err(invalid(format!(
            "{:.64} is longer than {ATTRIBUTE_TEXT_BYTES_MAX} bytes; select the other columns with --column",
            long.name
        )));
    }
    let user = device.user.trim().to_owned();
    Ok(Device {
        serial_number: device.serial_number,
        users: Vec::from_iter((!user.is_empty()).then_some(user)),
        attributes: values.into_iter().collect(),
    })
}

/// Describes a plan, or refuses it if the list is ambiguous or removes too much.
fn describe(
    state: &State,
    inventory: &Inventory,
    plan: &SyncPlan,
    names_nodes: bool,
) -> ApiResult<ImportResponse> {
    let nodes = |ids: &[NodeId]| {
        let name = |id: &NodeId| match state.node(*id).filter(|_| names_nodes) {
            Some(node) => format!("node {id} ({})", node.given_name),
            None => format!("node {id}"),
        };
        Vec::from_iter(ids.iter().take(NAMED_MAX).map(name)).join(", ")
    };
    let mismatches = inventory.mismatches(state);
    let serial_number =
        |position: usize| format!("{:.64}", inventory.devices()[position].serial_number);
    let mut ambiguous = Vec::from_iter(
        mismatches
            .iter()
            .filter(|(_, mismatch)| {
                matches!(mismatch, Mismatch::Conflict | Mismatch::SeveralEntries(_))
            })
            .map(|(position, _)| serial_number(*position)),
    );
    if !ambiguous.is_empty() {
        ambiguous.sort();
        ambiguous.dedup();
        ambiguous.truncate(NAMED_MAX);
        let detail = format!(
            "nothing was changed, because several rows with different values describe one device: keep one row for each of {}",
            ambiguous.join(", ")
        );
        return Err(ApiError::bad_request(detail).at("body.devices"));
    }
    let unmatched = mismatches.into_iter().map(|(position, mismatch)| UnmatchedDevice {
        position,
        serial_number: serial_number(position),
        reason: match mismatch {
            Mismatch::Placeholder => "the serial number is empty or a placeholder".to_owned(),
            Mismatch::NoNode | Mismatch::Conflict | Mismatch::SeveralEntries(_) => {
                "no node reports it".to_owned()
            }
            Mismatch::NotOwner(ids) => format!(
                "another device reported it first; if that is gone, confirm one of: {}",
                nodes(&ids)
            ),
            Mismatch::Shared(ids) => format!(
                "only the first device has got the attributes; it is also reported by {}",
                nodes(&ids)
            ),
            Mismatch::OtherUser(id) => format!("the assigned user does not own {}", nodes(&[id])),
        },
    });
    let unmatched = Vec::from_iter(unmatched);
    if plan.is_held {
        let reasons = unmatched
            .iter()
            .take(NAMED_MAX)
            .map(|device| format!("; {:?}: {}", device.serial_number, device.reason));
        let detail = format!(
            "nothing was changed, because the number of nodes that would lose attributes is {}, among them {}: check that the list is complete, and confirm with --allow-removal{}",
            plan.losers.len(),
            nodes(&plan.losers),
            Vec::from_iter(reasons).concat()
        );
        return Err(ApiError::new(ErrorKind::Conflict, detail).at("body.allowRemoval"));
    }
    let is_off = state.settings().is_some_and(|settings| !settings.collects_serial_numbers);
    Ok(ImportResponse {
        matched: plan.matched as u64,
        changed: plan.updates.len() as u64,
        removed: plan.losers.len() as u64,
        unmatched,
        warnings: Vec::from_iter(is_off.then(|| "serial numbers are not collected: run `settings set posture.collect_serial_numbers true`, and import again".to_owned())),
    })
}
