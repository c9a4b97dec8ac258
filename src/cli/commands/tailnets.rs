//! The `tailnets` commands.

pub mod sso;

use anyhow::ensure;
use clap::{Args, Subcommand};
use hydrascale_api_types::readable::format_amount;
use hydrascale_api_types::tailnets::{
    CREATE_TAILNET, DELETE_TAILNET, GET_TAILNET, LIST_RESERVED_NAMES, LIST_TAILNETS, NewTailnet,
    RELEASE_TAILNET_NAME, TailnetChange, TailnetJson, UPDATE_TAILNET,
};

use self::sso::SsoCommand;
use crate::args::{Switch, without_empty};
use crate::context::Context;
use crate::table::{Table, on_or_off};
use crate::targets::for_each;
use crate::time;

/// The `tailnets` commands.
#[derive(Debug, Subcommand)]
pub enum TailnetsCommand {
    /// Create a tailnet with its own users, nodes, keys and policy
    Create(CreateArgs),
    /// List the tailnets with their usage
    List,
    /// Show the URL, the quotas and the settings of a tailnet
    Show {
        /// Names of the tailnets
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Rename a tailnet; its old URL keeps working, and its base domain is unchanged
    Rename {
        /// Name of the tailnet
        name: String,
        /// Its new name
        new_name: String,
    },
    /// Change the quotas or the settings of a tailnet
    Set(SetArgs),
    /// Choose who can sign in to a tailnet with single sign-on
    #[command(subcommand)]
    Sso(SsoCommand),
    /// Revoke the access of all nodes and credentials of a tailnet, until `tailnets restore`
    Suspend {
        /// Names of the tailnets
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Lift a suspension, or restore deleted tailnets
    Restore {
        /// Names of the tailnets
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Delete tailnets; `tailnets restore` can undo this for seven days
    Delete {
        /// Names of the tailnets
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Delete the data immediately; this cannot be undone
        #[arg(long)]
        now: bool,
    },
    /// List the reserved names of deleted tailnets
    Reserved,
    /// Let another tailnet take the name of a deleted one
    Release {
        /// Reserved names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Arguments of `tailnets create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name in its URL, such as staging
    name: String,
    /// Display name, such as "Acme, Inc."
    #[arg(long, default_value = "", hide_default_value = true)]
    display_name: String,
    /// MagicDNS domain of its nodes; cannot be changed later [default: NAME.ts.internal]
    #[arg(long, value_name = "DOMAIN")]
    base_domain: Option<String>,
    /// IPv4 address range; cannot be changed later [default: 100.64.0.0/10]
    #[arg(long, value_name = "CIDR")]
    prefix_v4: Option<String>,
    /// IPv6 address range; cannot be changed later [default: fd7a:115c:a1e0::/48]
    #[arg(long, value_name = "CIDR")]
    prefix_v6: Option<String>,
    /// Quota that differs from the default, such as nodes=500; can be repeated
    #[arg(long, value_name = "NAME=NUMBER", value_parser = parse_quota)]
    quota: Vec<(String, u64)>,
}

/// Arguments of `tailnets set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Name of the tailnet
    name: String,
    /// Display name
    #[arg(long)]
    display_name: Option<String>,
    /// New value of a quota, such as nodes=500; can be repeated
    #[arg(long, value_name = "NAME=NUMBER", value_parser = parse_quota)]
    quota: Vec<(String, u64)>,
    /// Let its nodes get certificates; the DNS provider must serve its base domain
    #[arg(long)]
    certificates: Option<Switch>,
    /// Public addresses of its Funnel ingresses, separated by commas; "" for none
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',')]
    funnel_addresses: Option<Vec<String>>,
}

/// Value of `--quota` in another form.
#[derive(Debug, thiserror::Error)]
#[error("must be a name and a whole number, such as nodes=500")]
struct InvalidQuota;

fn parse_quota(text: &str) -> Result<(String, u64), InvalidQuota> {
    let (name, number) = text.split_once('=').ok_or(InvalidQuota)?;
    Ok((name.replace('-', "_"), number.parse().ok().ok_or(InvalidQuota)?))
}

/// Runs a command of this group.
pub async fn run(command: TailnetsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let unchanged = TailnetChange::default();
    match command {
        TailnetsCommand::Create(args) => create(args, context).await,
        TailnetsCommand::List => list(context).await,
        TailnetsCommand::Show { names } => {
            for_each(names, context, async |name, context| {
                let tailnet = context.api()?.call(GET_TAILNET.call([&name])).await?;
                context.out.result(&describe(&tailnet), &tailnet)
            })
            .await
        }
        TailnetsCommand::Rename { name, new_name } => {
            let change = TailnetChange { name: Some(new_name), ..unchanged };
            update(
                &name,
                &change,
                |tailnet| {
                    format!("Tailnet renamed to {}; its URL is {}", tailnet.name, tailnet.url)
                },
                context,
            )
            .await
        }
        TailnetsCommand::Set(args) => {
            let change = TailnetChange {
                display_name: args.display_name,
                quotas: args.quota.into_iter().collect(),
                certificates: args.certificates.map(Switch::is_on),
                funnel_addresses: args.funnel_addresses.map(without_empty),
                ..unchanged
            };
            update(&args.name, &change, describe, context).await
        }
        TailnetsCommand::Sso(command) => sso::run(command, context).await,
        TailnetsCommand::Suspend { names } => {
            set_state(names, &TailnetChange { suspended: Some(true), ..unchanged }, context).await
        }
        TailnetsCommand::Restore { names } => {
            let change = TailnetChange { suspended: Some(false), undelete: true, ..unchanged };
            set_state(names, &change, context).await
        }
        TailnetsCommand::Delete { names, now } => {
            for_each(names, context, async |name, context| delete(&name, now, context).await).await
        }
        TailnetsCommand::Reserved => list_reserved(context).await,
        TailnetsCommand::Release { names } => {
            for_each(names, context, async |name, context| release(&name, context).await).await
        }
    }
}

async fn set_state(
    names: Vec<String>,
    change: &TailnetChange,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let sentence: fn(&TailnetJson) -> String =
        |tailnet| format!("Tailnet {} is {}", tailnet.name, tailnet.state);
    for_each(names, context, async |name, context| {
        if change.suspended == Some(true) && context.shows_preview() {
            let question = format!("Suspend {name}, and disconnect all of its nodes?");
            context.confirm(&question, "Tailnet not suspended")?;
        }
        update(&name, change, sentence, context).await
    })
    .await
}

async fn create(args: CreateArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let body = NewTailnet {
        name: args.name,
        display_name: args.display_name,
        base_domain: args.base_domain.unwrap_or_default(),
        ipv4_prefix: args.prefix_v4.unwrap_or_default(),
        ipv6_prefix: args.prefix_v6.unwrap_or_default(),
        quotas: args.quota.into_iter().collect(),
    };
    let tailnet = context.api()?.send(CREATE_TAILNET.call([]), &body).await?;
    let TailnetJson { name, url, base_domain, .. } = &tailnet;
    let sentence =
        format!("Tailnet {name} created, with the URL {url} and the base domain {base_domain}");
    context.out.result(&sentence, &tailnet)?;
    context.out.hint(&format!("Add --tailnet {name} to other commands, such as `users create`."));
    Ok(())
}

async fn update(
    name: &str,
    change: &TailnetChange,
    sentence: fn(&TailnetJson) -> String,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let tailnet = context.api()?.send(UPDATE_TAILNET.call([&name]), change).await?;
    context.out.result(&sentence(&tailnet), &tailnet)
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(LIST_TAILNETS.call([])).await?;
    let mut table =
        Table::new(&["Name", "Display name", "Base domain", "State", "Users", "Nodes", "Online"]);
    for tailnet in &answer.tailnets {
        let usage =
            |name: &str| tailnet.usage.get(name).copied().unwrap_or_default().to_string().into();
        table.row([
            tailnet.name.as_str().into(),
            tailnet.display_name.as_str().into(),
            tailnet.base_domain.as_str().into(),
            tailnet.state.as_str().into(),
            usage("users"),
            usage("nodes"),
            tailnet.online_nodes.to_string().into(),
        ]);
    }
    context.out.list(&table, &answer.tailnets)
}

/// The tailnet is deleted by its ID, so that a concurrent rename cannot make the name mean another.
async fn delete(name: &str, now: bool, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let tailnet = context.api()?.call(GET_TAILNET.call([&name])).await?;
    let name = &tailnet.name;
    let nodes = tailnet.usage.get("nodes").copied().unwrap_or_default();
    let effect = match now {
        true => "This cannot be undone".to_owned(),
        false => format!("`tailnets restore {name}` can undo this for seven days"),
    };
    let call = DELETE_TAILNET.call([&tailnet.id]).optional_query("now", now.then_some(true));
    let question = format!(
        "This revokes the access of all nodes of {name} ({nodes}). {effect}. Type its name to \
         delete it:"
    );
    context.confirm_name(&question, name)?;
    let answer = context.api()?.call(call).await?;
    context.out.result(&format!("Tailnet {name} deleted. {effect}"), &answer)
}

async fn list_reserved(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(LIST_RESERVED_NAMES.call([])).await?;
    let mut table = Table::new(&["Name", "Tailnet ID", "Reserved since"]);
    for reserved in &answer.names {
        table.row([
            reserved.name.as_str().into(),
            reserved.tailnet_id.as_str().into(),
            time::shown(Some(reserved.reserved_at)).into(),
        ]);
    }
    context.out.list(&table, &answer.names)
}

async fn release(name: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question = format!(
        "The next tailnet named {name} gets the URL and the token issuer of the deleted one. \
         Release the name?"
    );
    let is_accepted = match context.shows_preview() {
        true => context.confirm(&question, "The name stays reserved")?,
        false => context.skips_prompts() || context.out.confirm(&question)?,
    };
    ensure!(is_accepted, "the name stays reserved");
    let answer = context.api()?.call(RELEASE_TAILNET_NAME.call([&name])).await?;
    context.out.result(&format!("Name {name} released"), &answer)
}

fn describe(tailnet: &TailnetJson) -> String {
    let mut facts = vec![
        ("Name", tailnet.name.clone()),
        ("Display name", tailnet.display_name.clone()),
        ("URL", tailnet.url.clone()),
        ("State", tailnet.state.clone()),
        ("Removed at", time::shown(tailnet.removed_at)),
        ("Base domain", tailnet.base_domain.clone()),
        ("Prefixes", tailnet.prefixes.join(", ")),
        ("Certificates", on_or_off(tailnet.certificates).to_owned()),
        ("Funnel", tailnet.funnel_addresses.join(", ")),
    ];
    facts.extend(
        tailnet.providers.iter().map(|(name, rules)| ("Sign-in", sso::describe(name, rules))),
    );
    let unlimited = tailnet.usage.iter().filter(|(name, _)| !tailnet.quotas.contains_key(*name));
    facts.extend(
        unlimited.map(|(name, used)| ("Usage", format!("{name}: {}", format_amount(name, *used)))),
    );
    facts.extend(tailnet.quotas.iter().map(|(name, max)| {
        let amounts = tailnet.usage.get(name).into_iter().chain([max]);
        let amounts = Vec::from_iter(amounts.map(|amount| format_amount(name, *amount)));
        ("Quota", format!("{name}: {}", amounts.join(" of ")))
    }));
    facts.extend(tailnet.warnings.iter().map(|warning| ("Warning", warning.clone())));
    let facts = facts.iter().filter(|(_, value)| !value.is_empty());
    Vec::from_iter(facts.map(|(name, value)| format!("{:14}{value}", format!("{name}:"))))
        .join("\n")
}
