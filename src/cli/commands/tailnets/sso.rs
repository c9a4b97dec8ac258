//! The `tailnets sso` commands.

use clap::{Args, Subcommand};
use hydrascale_api_types::tailnets::{
    DELETE_TAILNET_PROVIDER, ProviderRules, SET_TAILNET_PROVIDER,
};

use crate::context::Context;

/// The `tailnets sso` commands.
#[derive(Debug, Subcommand)]
pub enum SsoCommand {
    /// Set who can sign in with a provider; replaces the earlier rules for that provider
    ///
    /// An account must pass each of --domains, --users and --groups that is given. At least one of
    /// them is needed.
    Set(SetArgs),
    /// Disable sign-in with a provider; existing users and nodes are kept
    Remove(Selection),
}

/// A tailnet and one of the cluster's providers.
#[derive(Debug, Args)]
pub struct Selection {
    /// Name of the tailnet
    name: String,
    /// Name of the provider under oidc.providers, or default for the one directly under oidc
    #[arg(long, default_value = "default")]
    provider: String,
}

/// Arguments of `tailnets sso set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    #[command(flatten)]
    selection: Selection,
    /// Domains of the email addresses that may sign in, separated by commas
    #[arg(long, value_delimiter = ',')]
    domains: Vec<String>,
    /// Email addresses that may sign in, separated by commas
    #[arg(long, value_delimiter = ',')]
    users: Vec<String>,
    /// Groups whose members may sign in, separated by commas
    #[arg(long, value_delimiter = ',')]
    groups: Vec<String>,
    /// Role of the members of a group, such as owner=acme-admins; can be repeated
    #[arg(long, value_name = "ROLE=GROUP", value_parser = parse_role)]
    role: Vec<(String, String)>,
    /// Let the provider provision users by SCIM, and admit only those; prints the token once
    #[arg(long)]
    scim: bool,
}

/// Value of `--role` in another form.
#[derive(Debug, thiserror::Error)]
#[error("must be a role and a group, such as owner=acme-admins")]
struct InvalidRole;

fn parse_role(text: &str) -> Result<(String, String), InvalidRole> {
    let (role, group) =
        text.split_once('=').filter(|parts| !parts.1.is_empty()).ok_or(InvalidRole)?;
    Ok((role.replace('_', "-"), group.to_owned()))
}

pub(super) async fn run(command: SsoCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        SsoCommand::Set(args) => set(args, context).await,
        SsoCommand::Remove(Selection { name, provider }) => {
            let answer =
                context.api()?.call(DELETE_TAILNET_PROVIDER.call([&name, &provider])).await?;
            context
                .out
                .result(&format!("Disabled sign-in to {name} with provider {provider}"), &answer)
        }
    }
}

async fn set(args: SetArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let Selection { name, provider } = args.selection;
    let mut rules = ProviderRules {
        allowed_domains: args.domains,
        allowed_users: args.users,
        allowed_groups: args.groups,
        scim: args.scim,
        ..ProviderRules::default()
    };
    for (role, group) in args.role {
        rules.roles.entry(role).or_default().push(group);
    }
    let answer = context.api()?.send(SET_TAILNET_PROVIDER.call([&name, &provider]), &rules).await?;
    let url = &answer.tailnet.url;
    let mut text =
        format!("Enabled sign-in at {url} with provider {}", describe(&provider, &rules));
    if let Some(token) = &answer.scim_token {
        text += &format!("\nSCIM URL:   {url}/scim/v2\nSCIM token: {token}");
    }
    context.out.result(&text, &answer)
}

/// Returns the rules of a provider in one line.
pub(super) fn describe(provider: &str, rules: &ProviderRules) -> String {
    let all_lists = [
        ("domains", &rules.allowed_domains),
        ("users", &rules.allowed_users),
        ("groups", &rules.allowed_groups),
    ];
    let lists = all_lists.into_iter().filter(|(_, list)| !list.is_empty());
    let mut parts = Vec::from_iter(lists.map(|(name, list)| format!("{name} {}", list.join(", "))));
    parts.extend(
        rules
            .roles
            .iter()
            .map(|(role, groups)| format!("role {role} for members of {}", groups.join(", "))),
    );
    parts.extend(rules.scim.then(|| "SCIM".to_owned()));
    format!("{provider}: {}", parts.join("; "))
}
