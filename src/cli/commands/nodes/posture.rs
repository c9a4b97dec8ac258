//! The `nodes posture` commands that concern serial numbers.

mod export_file;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use hydrascale_api_types::posture::{
    CONFIRM_SERIAL_NUMBERS, IMPORT_INVENTORY, ImportRequest, ImportResponse, LIST_SERIAL_NUMBERS,
    SerialNumberStatus,
};

use self::export_file::{Columns, Export};
use super::select;
use crate::commands::attributes::{self, AttributesCommand, Group};
use crate::context::Context;
use crate::plural::counted;
use crate::table::Table;
use crate::time;

/// Maximum size of a file, most of whose columns can be left out of the request.
const FILE_BYTES_MAX: usize = 256 << 20;

/// The `nodes posture` commands.
#[derive(Debug, Subcommand)]
pub enum PostureCommand {
    /// Attributes of one node.
    #[command(flatten)]
    Attributes(AttributesCommand),
    /// List the serial numbers that nodes report
    Serials {
        /// Only nodes whose number belongs to another device or is a placeholder
        #[arg(long)]
        flagged: bool,
    },
    /// Give a node the serial number that it reports, such as after a reinstallation
    Confirm {
        /// Name, address or ID of the node
        node: String,
    },
    /// Set attributes from a list of devices in CSV or JSON; replaces the last import with that name
    Import(ImportArgs),
}

/// Arguments of `nodes posture import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// File with a serial number for each device, or - for standard input
    file: PathBuf,
    /// Namespace of the attributes; a node in the file gets NAME:present
    #[arg(long, default_value = "inventory")]
    name: String,
    /// Time for which the attributes last without another import
    #[arg(long = "for", value_name = "TIME", default_value = "30d", value_parser = time::parse_lifetime)]
    duration: Duration,
    #[command(flatten)]
    columns: Columns,
    /// Confirm that many nodes lose their attributes
    #[arg(long)]
    allow_removal: bool,
}

pub(super) async fn run(
    command: PostureCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        PostureCommand::Attributes(command) => {
            attributes::run(Group::Posture, command, context).await
        }
        PostureCommand::Serials { flagged } => list(flagged, context).await,
        PostureCommand::Confirm { node } => {
            let node = select::find(context.api()?, &node).await?;
            let response = context.api()?.call(CONFIRM_SERIAL_NUMBERS.call([&node.id])).await?;
            context.warn(&response.warnings);
            let sentence = format!(
                "The device of {} now has the serial number {}",
                node.given_name,
                node.serial_numbers.join(", ")
            );
            context.out.result(&sentence, &response)
        }
        PostureCommand::Import(args) => import(args, context).await,
    }
}

async fn list(only_flagged: bool, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut nodes = context.api()?.call(LIST_SERIAL_NUMBERS.call([])).await?.nodes;
    if nodes.is_empty() {
        context.out.hint("Nodes report serial numbers after `hydrascale settings set posture.collect_serial_numbers true`");
    }
    let mut table = Table::new(&["ID", "Node", "User", "Serial numbers", "Status", "Inventories"]);
    nodes.retain(|node| {
        let (status, is_flagged) = match node.status {
            SerialNumberStatus::Own => ("ok", false),
            SerialNumberStatus::Duplicate => ("belongs to another device", true),
            SerialNumberStatus::Unconfirmed => ("not confirmed", true),
            SerialNumberStatus::Placeholder => ("placeholder", true),
            SerialNumberStatus::Missing => ("the device has none", false),
            SerialNumberStatus::Disabled => ("needs tailscale set --report-posture", false),
        };
        let is_shown = is_flagged || !only_flagged;
        if is_shown {
            let texts: [&str; 6] = [
                &node.node_id,
                &node.name,
                &node.user,
                &node.serial_numbers.join("\n"),
                status,
                &node.inventories.join(", "),
            ];
            table.row(texts.map(Into::into));
        }
        is_shown
    });
    context.out.list(&table, &nodes)
}

async fn import(args: ImportArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let file = args.file.display().to_string();
    let text = match args.file == *"-" {
        true => context.out.read_input(FILE_BYTES_MAX)?,
        false => hydrascale_runtime::text::read(&args.file)
            .with_context(|| format!("cannot read {file}"))?,
    };
    let Export { devices, places, description, warning } =
        Export::parse(&text, &args.columns, &args.name).with_context(|| file.clone())?;
    context.out.note(&description);
    context.warn(warning.as_slice());
    let request = ImportRequest {
        devices,
        valid_for_ms: time::lifetime_ms(args.duration),
        allow_removal: args.allow_removal,
    };
    context.describe_response(|response: &ImportResponse| describe(response, &[]));
    let response = context.api()?.send(IMPORT_INVENTORY.call([&args.name]), &request).await?;
    context.warn(&response.warnings);
    context.out.result(&describe(&response, &places), &response)
}

/// `places` has the line or the number of each device in the file.
fn describe(response: &ImportResponse, places: &[String]) -> String {
    let ImportResponse { matched, changed, removed, unmatched, .. } = response;
    let mut lines = vec![format!(
        "{} matched, {changed} changed, {removed} lost attributes",
        counted(matched, "node")
    )];
    lines.extend(unmatched.iter().map(|device| {
        let place =
            places.get(device.position).map(|place| format!("{place}: ")).unwrap_or_default();
        format!("{place}{:?}: {}", device.serial_number, device.reason)
    }));
    lines.join("\n")
}
