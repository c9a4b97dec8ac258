//! The `nodes approval` commands.

use clap::Subcommand;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::settings::{GET_SETTINGS, UPDATE_SETTINGS, UpdateRequest};
use serde::Serialize;

use crate::context::Context;
use crate::table::on_or_off;

/// The `nodes approval` commands.
#[derive(Debug, Subcommand)]
pub enum ApprovalCommand {
    /// Make new nodes wait for `nodes approve`; existing nodes stay approved
    On,
    /// Admit new nodes immediately; pending nodes still need `nodes approve`
    Off,
    /// Show the setting
    Status,
}

/// Machine-readable result of the commands.
#[derive(Serialize)]
struct Approval {
    required: bool,
}

pub(crate) async fn run(
    command: ApprovalCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let api = context.api()?;
    let update = UPDATE_SETTINGS.call([&OWN_TAILNET]);
    let settings = match command {
        ApprovalCommand::On => api.send(update, &request(true)).await?,
        ApprovalCommand::Off => api.send(update, &request(false)).await?,
        ApprovalCommand::Status => api.call(GET_SETTINGS.call([&OWN_TAILNET])).await?,
    };
    let required = settings.devices_approval_on;
    let sentence = format!("Device approval is {}", on_or_off(required));
    context.out.result(&sentence, &Approval { required })
}

fn request(is_on: bool) -> UpdateRequest {
    let value = serde_json::Value::Bool(is_on);
    UpdateRequest([("devicesApprovalOn".to_owned(), value)].into_iter().collect())
}
