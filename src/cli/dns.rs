//! The `dns` commands.

use std::net::IpAddr;

use clap::Subcommand;
use serde_json::json;

use super::client::escape;
use super::context::Context;
use super::table::Table;

#[derive(Debug, Subcommand)]
pub(super) enum DnsCommand {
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
    /// List DNS records, including those of the configuration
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
}

pub(super) async fn run(command: DnsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        DnsCommand::Add { name, value, kind } => {
            let body = json!({ "name": name, "type": kind, "value": value });
            let answer = context.api()?.post("/dns/record", body).await?;
            context.out.result("Record added", answer.get("record"))
        }
        DnsCommand::List => {
            let answer = context.api()?.get("/dns/record").await?;
            let records = answer.get("records");
            let mut table = Table::new(&["Name", "Type", "Value", "Source"]);
            for record in records.items() {
                table.row(["name", "type", "value", "source"].map(|key| record.text(key).into()));
            }
            context.out.list(&table, records)
        }
        DnsCommand::Delete { name, value } => {
            let value = value.map(|address| address.to_string()).unwrap_or_default();
            let path = format!("/dns/record/{}?value={}", escape(&name), escape(&value));
            let answer = context.api()?.delete(&path).await?;
            context.out.result("Records deleted", &answer)
        }
    }
}
