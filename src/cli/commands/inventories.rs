//! The `inventories` commands.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use hydrascale_api_types::posture::{
    DELETE_INVENTORY, InventoryJson, LIST_INVENTORIES, ProviderFields, REQUEST_SYNC, SET_PROVIDER,
    SyncRequest,
};
use hydrascale_runtime::text;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::plural::counted;
use crate::table::{Table, or_empty};
use crate::targets::{Kind, for_each};
use crate::time;

/// Time for which a command waits for the poll that it has caused.
const POLL_WAIT: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(200);

const INVENTORIES: Kind<InventoryJson> = Kind {
    noun: "inventory",
    command: "inventories",
    has_id: |inventory, text| inventory.name == text,
    name: |inventory| inventory.name.as_str(),
};

/// The `inventories` commands.
#[derive(Debug, Subcommand)]
pub enum InventoriesCommand {
    /// List the providers and the imported files
    List,
    /// Test a provider, and poll it from now on; settings that are not given stay as they are
    Set(Box<SetArgs>),
    /// Poll a provider now
    Sync {
        /// Name of the inventory
        name: String,
        /// Confirm the removal of attributes that `inventories list` shows as held
        #[arg(long)]
        allow_removal: bool,
    },
    /// Delete inventories and the attributes that nodes have from them
    Delete {
        /// Names of the inventories
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Arguments of `inventories set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Provider: intune, jamfPro or fleet
    name: String,
    /// Address of the server; for Intune, only in a national cloud
    #[arg(long)]
    url: Option<String>,
    /// Intune: ID or domain of the Entra tenant
    #[arg(long, value_name = "ID", conflicts_with = "token_url")]
    tenant: Option<String>,
    /// Intune: token endpoint in a national cloud
    #[arg(long, value_name = "URL")]
    token_url: Option<String>,
    /// Intune and Jamf Pro: ID of the client
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File with the client secret or Fleet's API token, or - to ask or read standard input
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// File with the certificate authorities to trust instead of the system's
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Time between two polls [default: 15m]
    #[arg(long, value_name = "TIME")]
    interval: Option<String>,
    /// Time for which attributes outlast an outage of the provider [default: 3d]
    #[arg(long, value_name = "TIME")]
    grace_period: Option<String>,
}

/// Runs a command of this group.
pub async fn run(command: InventoriesCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        InventoriesCommand::List => list(context).await,
        InventoriesCommand::Set(args) => {
            let fields = args.fields(context)?;
            let stored = context.api()?.send(SET_PROVIDER.call([&args.name]), &fields).await?;
            await_poll(stored, context).await
        }
        InventoriesCommand::Sync { name, allow_removal } => {
            let requested = context
                .api()?
                .send(REQUEST_SYNC.call([&name]), &SyncRequest { allow_removal })
                .await?;
            await_poll(requested, context).await
        }
        InventoriesCommand::Delete { names } => delete(names, context).await,
    }
}

async fn delete(names: Vec<String>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut all = context.api()?.call(LIST_INVENTORIES.call([])).await?.inventories;
    INVENTORIES.retain(&mut all, &names)?;
    let found = Vec::from_iter(all.into_iter().map(|inventory| inventory.name));
    for_each(found, context, async |name, context| {
        let question =
            format!("Delete the inventory {name}? Nodes lose the access that depends on it.");
        if !context.confirm(&question, "Inventory not deleted")? {
            return Ok(());
        }
        let response = context.api()?.call(DELETE_INVENTORY.call([&name])).await?;
        context.out.result(&format!("Inventory {name} deleted"), &response)
    })
    .await
}

impl SetArgs {
    fn fields(&self, context: &mut Context<'_, '_>) -> anyhow::Result<ProviderFields> {
        let read = |path: &Path| {
            text::read(path).with_context(|| format!("cannot read {}", path.display()))
        };
        let is_new = self.url.is_some()
            || self.tenant.is_some()
            || self.token_url.is_some()
            || self.client_id.is_some();
        let secret = match &self.secret_file {
            Some(path) if path != "-" => Some(read(path)?),
            None if !is_new => None,
            Some(_) | None => Some(context.out.ask_secret("Client secret or API token:")?),
        };
        ensure!(
            secret.as_ref().is_none_or(|secret| !secret.trim().is_empty()),
            "a new server or client needs its secret: give it with --secret-file"
        );
        let of_tenant = self
            .tenant
            .as_ref()
            .map(|tenant| format!("https://login.microsoftonline.com/{tenant}/oauth2/v2.0/token"));
        Ok(ProviderFields {
            url: self.url.clone(),
            token_url: self.token_url.clone().or(of_tenant),
            client_id: self.client_id.clone(),
            secret,
            ca_certificate: self.ca_file.as_deref().map(read).transpose()?,
            interval: self.interval.clone(),
            grace_period: self.grace_period.clone(),
        })
    }
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let all = context.api()?.call(LIST_INVENTORIES.call([])).await?.inventories;
    let mut table = Table::new(&["Name", "Source", "Devices", "Nodes", "Synced", "Valid until"]);
    for inventory in &all {
        let source = inventory.provider.as_ref().and_then(|provider| provider.url.clone());
        let texts = [
            inventory.name.clone(),
            source.unwrap_or_else(|| "imported file".to_owned()),
            inventory.devices.to_string(),
            inventory.nodes.to_string(),
            time::or_never(inventory.synced_at),
            or_empty(inventory.valid_until.map(time::shown)),
        ];
        table.row(texts.map(Into::into));
    }
    table.optional_column("Held removals", &all, |inventory| {
        or_empty((inventory.held > 0).then_some(inventory.held))
    });
    table.optional_column("Failure", &all, |inventory| or_empty(inventory.failure.as_ref()));
    context.out.list(&table, &all)
}

/// Waits for the poll that follows the state `before`, and prints its result.
async fn await_poll(before: InventoryJson, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let deadline = Instant::now() + POLL_WAIT;
    let name = &before.name;
    loop {
        let all = context.api()?.call(LIST_INVENTORIES.call([])).await?.inventories;
        let now = all
            .into_iter()
            .find(|inventory| inventory.name == *name)
            .with_context(|| format!("the inventory {name} was deleted"))?;
        if now.synced_at != before.synced_at {
            if now.held > 0 {
                context.warn(&[format!(
                    "the removal of attributes from {} is held; if the provider is right, run `inventories sync {name} --allow-removal`",
                    counted(now.held, "node")
                )]);
            }
            return context.out.result(
                &format!(
                    "{name} lists {}, and gives attributes to {}",
                    counted(now.devices, "device"),
                    counted(now.nodes, "node")
                ),
                &now,
            );
        }
        let is_late = Instant::now() >= deadline;
        match &now.failure {
            Some(failure) if is_late || now.failure != before.failure => bail!("{failure}"),
            None if is_late => {
                return context.out.result(
                    &format!("The poll of {name} is still running; see `inventories list`"),
                    &now,
                );
            }
            Some(_) | None => sleep(POLL_PAUSE).await,
        }
    }
}
