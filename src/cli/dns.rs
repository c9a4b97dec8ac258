//! The `dns` commands.

mod settings;

use std::net::IpAddr;

use clap::Subcommand;
use hydrascale_api_types::dns::{
    CREATE_DNS_RECORD, CreateRequest, DELETE_DNS_RECORDS, LIST_DNS_RECORDS, Source,
};

use crate::context::Context;
use crate::table::Table;

pub use self::settings::{ServersArgs, SetCommand};

/// The `dns` commands.
#[derive(Debug, Subcommand)]
pub enum DnsCommand {
    /// Add a DNS record that all nodes resolve
    #[command(visible_alias = "create")]
    Add {
        /// Full name, such as wiki.tailnet.example.com
        name: String,
        /// IPv4 or IPv6 address
        value: String,
        /// Record type, A or AAAA; by default it follows from the address
        #[arg(short = 't', long = "type", value_name = "TYPE")]
        kind: Option<String>,
    },
    /// List DNS records, including the configured records
    #[command(visible_aliases = ["ls", "show"])]
    List,
    /// Delete added DNS records
    #[command(visible_aliases = ["remove", "del"])]
    Delete {
        /// Full name of the records
        name: String,
        /// Address of the record to delete; by default all records of the name
        value: Option<IpAddr>,
    },
    /// Show the name servers, the search domains and the other DNS settings in effect
    Settings,
    /// Change a DNS setting; the new value overrides the configuration file
    #[command(subcommand)]
    Set(SetCommand),
    /// Take all DNS settings from the configuration file again; added records stay
    Reset,
}

/// Runs a command of this group.
pub async fn run(command: DnsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        DnsCommand::Add { name, value, kind } => {
            let body = CreateRequest {
                name,
                r#type: kind,
                value,
            };
            let answer = api.send(CREATE_DNS_RECORD.call([]), &body).await?;
            context.out.result("Record added", &answer.record)
        }
        DnsCommand::List => {
            let records = api.call(LIST_DNS_RECORDS.call([])).await?.records;
            let mut table = Table::new(&["Name", "Type", "Value", "Source"]);
            for record in &records {
                let source = match record.source {
                    Source::Config => "config",
                    Source::File => "file",
                    Source::Api => "api",
                };
                table.row([&record.name, &record.r#type, &record.value, source].map(Into::into));
            }
            context.out.list(&table, &records)
        }
        DnsCommand::Delete { name, value } => {
            let call = DELETE_DNS_RECORDS.call([&name]);
            let answer = api.call(call.optional_query("value", value)).await?;
            context.out.result("Records deleted", &answer)
        }
        DnsCommand::Settings => settings::show(context).await,
        DnsCommand::Set(command) => settings::set(command, context).await,
        DnsCommand::Reset => settings::reset(context).await,
    }
}
