//! The `keys` commands.

use std::time::Duration;

use clap::Subcommand;
use hydrascale_api_types::usage::{CredentialJson, CredentialList, LIST_CREDENTIALS};

use crate::context::Context;
use crate::table::Table;
use crate::{idle, time};

/// The `keys` commands.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// List all valid API keys, sessions, pre-auth keys, OAuth clients, federated identities,
    /// webhooks and join tokens
    ///
    /// The `credentials` commands take the IDs in this list.
    List {
        /// Show only those that existed and were not used for this time, such as 90d
        #[arg(long, value_name = "TIME", value_parser = time::parse_age)]
        unused: Option<Duration>,
    },
}

/// Runs a command of this group.
pub async fn run(command: KeysCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let KeysCommand::List { unused } = command;
    let CredentialList { mut credentials, missing_scopes, time: now } =
        context.api()?.call(LIST_CREDENTIALS.call([])).await?;
    if !missing_scopes.is_empty() {
        let scopes = missing_scopes.join(", ");
        context.out.note(&format!("Some kinds are not listed, because they need: {scopes}"));
    }
    if let Some(period) = unused {
        let describe = |key: &CredentialJson| (key.id.clone(), Some(key.usage));
        idle::retain(&mut credentials, now.saturating_sub(period), describe, context.out);
    }
    let mut table = Table::new(&["ID", "Kind", "Owner", "Rights", "Last used", "Expires"]);
    for key in &credentials {
        let owner = if key.owner.is_empty() { "unknown" } else { key.owner.as_str() };
        let last_use = idle::last_use(&key.usage, now);
        let expiry = time::or_never(key.expiration);
        table.row(
            [key.id.as_str(), &key.kind, owner, &key.rights, &last_use, &expiry].map(Into::into),
        );
    }
    table.optional_column("Description", &credentials, |key| key.description.clone());
    context.out.list(&table, &credentials)
}
