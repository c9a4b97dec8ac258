//! The `dns` commands.

mod profiles;
mod settings;

use std::net::IpAddr;

use clap::Subcommand;
use hydrascale_api_types::dns::{
    CREATE_DNS_RECORD, CreateRequest, DELETE_DNS_RECORDS, LIST_DNS_RECORDS, RecordJson, Source,
};

use crate::context::Context;
use crate::table::Table;
use crate::targets::{Kind, for_each};

pub use self::profiles::{ProfileArgs, ProfilesCommand};
pub use self::settings::{ServersArgs, SetCommand};

const RECORDS: Kind<RecordJson> = Kind {
    noun: "DNS record",
    command: "dns",
    has_id: |record, text| record.name.eq_ignore_ascii_case(text.trim_end_matches('.')),
    name: |_| "",
};

/// The `dns` commands.
#[derive(Debug, Subcommand)]
pub enum DnsCommand {
    /// Commands for records.
    #[command(flatten)]
    Record(RecordsCommand),
    /// Manage DNS records; the same as `dns add`, `dns list` and `dns delete`
    #[command(subcommand, hide = true)]
    Records(RecordsCommand),
    /// Show the DNS settings and the records; with names or with -o, only the records
    Get {
        /// Show only the records with these names
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Show the name servers, the search domains and the other DNS settings in effect
    Settings {
        /// Show the settings, profiles and records that apply to this node
        #[arg(long)]
        node: Option<String>,
    },
    /// Change a DNS setting; the new value overrides the configuration file
    #[command(subcommand)]
    Set(SetCommand),
    /// Manage the DNS settings of groups and tags
    #[command(subcommand)]
    Profiles(ProfilesCommand),
    /// Reset the DNS settings to the configuration file; records and profiles are kept
    Reset,
}

/// The commands for DNS records.
#[derive(Debug, Subcommand)]
pub enum RecordsCommand {
    /// Add a DNS record with an address, or an alias of a node or a service
    ///
    /// All nodes resolve a record with an address. An alias follows the addresses and the name of
    /// its target, and only nodes that see the target resolve it.
    Add {
        /// Full name, such as wiki.tailnet.example.com
        name: String,
        /// IPv4 or IPv6 address, name of a node, or svc:NAME
        value: String,
        /// Record type, A, AAAA or ALIAS; inferred from the value by default
        #[arg(short = 't', long = "type", value_name = "TYPE")]
        kind: Option<String>,
    },
    /// List DNS records, including those from the configuration file
    List {
        /// Show only the records with these names
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Delete DNS records that were created with `dns add`
    Delete {
        /// Full names of the records; to delete only one record, its name and its address or target
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

/// Runs a command of this group.
pub async fn run(command: DnsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        DnsCommand::Record(command) | DnsCommand::Records(command) => {
            run_records(command, context).await
        }
        DnsCommand::Get { names } => {
            // Scripts read the list of records.
            if names.is_empty() && context.out.is_text() {
                settings::show(context).await?;
                context.out.separate_results()?;
            }
            run_records(RecordsCommand::List { names }, context).await
        }
        DnsCommand::Settings { node: None } => settings::show(context).await,
        DnsCommand::Settings { node: Some(node) } => settings::show_node(&node, context).await,
        DnsCommand::Profiles(command) => profiles::run(command, context).await,
        DnsCommand::Set(command) => settings::set(command, context).await,
        DnsCommand::Reset => settings::reset(context).await,
    }
}

async fn run_records(command: RecordsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        RecordsCommand::Add { name, value, kind } => {
            let body = CreateRequest { name, r#type: kind, value };
            let answer = api.send(CREATE_DNS_RECORD.call([]), &body).await?;
            context.warn(&answer.warnings);
            context.out.result(&format!("Added DNS record {}", answer.record.name), &answer.record)
        }
        RecordsCommand::List { names } => {
            let mut records = api.call(LIST_DNS_RECORDS.call([])).await?.records;
            RECORDS.retain(&mut records, &names)?;
            let mut table = Table::new(&["Name", "Type", "Value", "Source"]);
            for record in &records {
                let source = match record.source {
                    Source::Config => "config",
                    Source::File => "file",
                    Source::Api => "api",
                };
                let value = match record.addresses.as_deref() {
                    None => record.value.clone(),
                    Some([]) => format!("{} (no target)", record.value),
                    Some(addresses) => format!("{} ({})", record.value, addresses.join(", ")),
                };
                table.row([&record.name, &record.r#type, &value, source].map(Into::into));
            }
            context.out.list(&table, &records)
        }
        RecordsCommand::Delete { names } => delete(names, context).await,
    }
}

/// Deletes the records of `NAME...`, or the one record of `NAME VALUE`.
async fn delete(mut names: Vec<String>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut value = None;
    if names.len() > 1 {
        let mut records = context.api()?.call(LIST_DNS_RECORDS.call([])).await?.records;
        if matches!(names.as_slice(), [name, second] if is_value(&records, name, second)) {
            value = names.pop();
        } else {
            // Check all names before deleting anything.
            RECORDS.retain(&mut records, &names)?;
        }
    }
    for_each(names, context, async |name, context| {
        let call = DELETE_DNS_RECORDS.call([&name]).optional_query("value", value.as_deref());
        let answer = context.api()?.call(call).await?;
        context.out.result(&format!("Deleted DNS records for {name}"), &answer)
    })
    .await
}

/// Returns true unless `text` can only be the full name of another added record. An ambiguous
/// argument counts as a value of `name`, because that deletes less.
fn is_value(records: &[RecordJson], name: &str, text: &str) -> bool {
    let Some((label, _)) = text.split_once('.') else { return true };
    let is_target = records
        .iter()
        .any(|record| (RECORDS.has_id)(record, name) && record.value.eq_ignore_ascii_case(label));
    let is_name = records
        .iter()
        .any(|record| (RECORDS.has_id)(record, text) && matches!(record.source, Source::Api));
    is_target || !is_name || text.parse::<IpAddr>().is_ok()
}
