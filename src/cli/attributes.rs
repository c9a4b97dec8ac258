//! The `nodes attributes` and `nodes posture` commands.

use clap::{Args, Subcommand};
use hydrascale_config::OutputForm;
use serde_json::{Value, json};

use super::context::Context;
use super::table::Table;

#[derive(Debug, Subcommand)]
pub(super) enum AttributesCommand {
    /// List the attributes of a node with their sources
    #[command(visible_alias = "ls")]
    List {
        /// Id of the node
        #[arg(short, long)]
        identifier: u64,
    },
    /// Set an attribute of a node
    Set {
        #[command(flatten)]
        attribute: AttributeArgs,
        /// Text, number, true or false for a posture [default: true], else a JSON list
        /// [default: an empty one]
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
    },
    /// Delete an attribute that was set for this node; those of the policy stay
    Unset(AttributeArgs),
}

#[derive(Debug, Args)]
pub(super) struct AttributeArgs {
    /// Id of the node
    #[arg(short, long)]
    identifier: u64,
    /// Name of the attribute
    name: String,
}

/// Attributes that a command works on.
#[derive(Clone, Copy)]
pub(super) enum Group {
    Node,
    Posture,
}

pub(super) async fn run(
    group: Group,
    command: AttributesCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let (route, default) = match group {
        Group::Node => ("attributes", json!([])),
        Group::Posture => ("posture", json!(true)),
    };
    let path = |id| format!("/node/{id}/{route}");
    let parse = |text: String| serde_json::from_str(&text).unwrap_or(Value::String(text));
    let (attribute, value) = match command {
        AttributesCommand::List { identifier } => return list(&path(identifier), context).await,
        AttributesCommand::Set { attribute, value } => (attribute, value.map_or(default, parse)),
        AttributesCommand::Unset(attribute) => (attribute, Value::Null),
    };
    let AttributeArgs { identifier, name } = attribute;
    let body = json!({ "attributes": { name: value } });
    let answer = context.api()?.post(&path(identifier), body).await?;
    context.out.result("Node updated", &answer)
}

async fn list(path: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get(path).await?;
    let attributes = answer.get("attributes");
    let mut table = Table::new(&["Name", "Value", "Source"]);
    for attribute in attributes.items() {
        table.row([
            attribute.text("name").into(),
            serde_json::to_string(attribute.get("value"))?.into(),
            attribute.text("source").into(),
        ]);
    }
    // The form of headscale 0.29 would omit the values false and 0.
    context.out.set_form(OutputForm::RestApi);
    context.out.list(&table, attributes)
}
