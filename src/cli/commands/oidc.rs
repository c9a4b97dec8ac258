//! The `oidc` commands.

pub mod stored;

use std::time::Duration;

use anyhow::ensure;
use clap::Subcommand;
use hydrascale_api_types::oidc::{
    END_GRACE_PERIOD, GET_GRACE_PERIOD, GET_OIDC, GET_OIDC_TEST, LIFT_GRACE_PERIOD, ProviderStatus,
    START_OIDC_TEST, TestReport,
};
use tokio::time::sleep;

use crate::context::Context;
use crate::plural::counted;
use crate::table::Table;
use crate::time;

/// Time between two requests for the result of a test.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The `oidc` commands.
#[derive(Debug, Subcommand)]
pub enum OidcCommand {
    /// Set up or change single sign-on for all replicas, after a test login
    ///
    /// Prints a link, and waits until you have signed in there. If that fails, nothing changes. Settings that you leave out keep their values, unless the issuer changes.
    Set(Box<stored::SetArgs>),
    /// Remove the provider that `oidc set` stored; users and nodes are kept
    Remove,
    /// Show each provider with its allowed users, roles, last refresh and SCIM
    Show,
    /// Sign in once without changing a user, and show the resulting claims, groups and role
    Test,
    /// Manage the grace period that starts when a provider refuses many refresh tokens
    #[command(subcommand)]
    Grace(GraceCommand),
}

/// The `oidc grace` commands.
#[derive(Debug, Subcommand)]
pub enum GraceCommand {
    /// List the users who got a grace period and have not logged in since
    List,
    /// End the grace period: suspend its users now, until they log in
    End,
    /// Restore all users of the grace period; they are not checked until their next login
    Lift,
}

/// Runs a command of this group.
pub async fn run(command: OidcCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (endpoint, result) = match command {
        OidcCommand::Set(args) => return stored::set(&args, context).await,
        OidcCommand::Remove => return stored::remove(context).await,
        OidcCommand::Show => return show(context).await,
        OidcCommand::Test => return test(context).await,
        OidcCommand::Grace(GraceCommand::List) => return list(context).await,
        OidcCommand::Grace(GraceCommand::End) => (END_GRACE_PERIOD, "Users suspended"),
        OidcCommand::Grace(GraceCommand::Lift) => (LIFT_GRACE_PERIOD, "Users restored"),
    };
    let answer = context.api()?.call(endpoint.call([])).await?;
    let sentence = format!("{result}: {}", answer.changed);
    context.out.result(&sentence, &answer)
}

async fn show(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let status = context.api()?.call(GET_OIDC.call([])).await?;
    let mut parts = Vec::from_iter(status.providers.iter().map(describe));
    if parts.is_empty() {
        let advice = "Single sign-on is off. To turn it on, run `oidc set`, or for an \
                      additional tailnet `tailnets sso set`.";
        parts.push(advice.to_owned());
    }
    parts.push(format!("Redirect URL: {}", status.redirect_url));
    context.out.result(&parts.join("\n\n"), &status)?;
    status.providers.iter().for_each(|provider| context.warn(&provider.alarms));
    context.warn(&status.warnings);
    Ok(())
}

fn describe(provider: &ProviderStatus) -> String {
    let or = |parts: Vec<String>, absent: &str| match parts.is_empty() {
        true => absent.to_owned(),
        false => parts.join(", "),
    };
    let roles =
        provider.roles.iter().map(|role| format!("{} ({})", role.role, role.groups.join(", ")));
    let claims = provider.claims.iter().map(|(key, name)| format!("{key} from {name}"));
    let refresh = provider.refresh_interval_ms.map(|ms| {
        let interval = time::duration(Duration::from_millis(ms));
        format!("every {interval}, last: {}", time::or_never(provider.last_refresh))
    });
    let scim = provider.scim.as_ref().map(|scim| {
        let mode = if scim.required { "required" } else { "optional" };
        let last = time::or_never(scim.last_change);
        format!(
            "{mode}, {}, {}, last change: {last}",
            counted(scim.users, "user"),
            counted(scim.groups, "group")
        )
    });
    let source = if provider.is_stored { "oidc set" } else { "configuration file" };
    let facts = [
        ("Provider:", provider.name.clone()),
        ("Issuer:", provider.issuer.clone()),
        ("Client:", provider.client_id.clone()),
        ("Source:", source.to_owned()),
        ("Users:", provider.users.to_string()),
        ("Allowed domains:", or(provider.allowed_domains.clone(), "all")),
        ("Allowed users:", or(provider.allowed_users.clone(), "all")),
        ("Allowed groups:", or(provider.allowed_groups.clone(), "all")),
        ("Claims:", or(claims.collect(), "")),
        ("Roles:", or(roles.collect(), "set by administrators")),
        (
            "Refresh:",
            refresh.unwrap_or_else(|| "off; users are checked only when they log in".to_owned()),
        ),
        ("SCIM:", scim.unwrap_or_else(|| "off".to_owned())),
    ];
    facts.map(|(name, value)| format!("{name:17}{value}")).join("\n")
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let users = context.api()?.call(GET_GRACE_PERIOD.call([])).await?.users;
    let mut table = Table::new(&["ID", "Username", "Email", "State"]);
    for user in &users {
        let state = match user.must_log_in_by {
            Some(end) => format!("must log in by {}", time::format(end)),
            None => "suspended".to_owned(),
        };
        let cells = [user.id.to_string(), user.name.clone(), user.email.clone(), state];
        table.row(cells.map(Into::into));
    }
    context.out.list(&table, &users)
}

async fn test(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let link = context.api()?.call(START_OIDC_TEST.call([])).await?;
    let report = wait_for_sign_in(&link.id, &link.url, context).await?;
    context.out.result(&describe_report(&report), &report)?;
    context.warn(&report.warnings);
    let refusal = &report.refusal;
    ensure!(refusal.is_empty(), "a login would be refused: {refusal}");
    Ok(())
}

/// The server refuses the request for the result once the link has expired.
async fn wait_for_sign_in(
    id: &str,
    url: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<TestReport> {
    context.out.note(&format!("Open {url} in a browser, and sign in"));
    loop {
        let answer = context.api()?.call(GET_OIDC_TEST.call([&id])).await?;
        if let Some(report) = answer.report {
            return Ok(report);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn describe_report(report: &TestReport) -> String {
    let groups = report.groups.join(", ");
    let facts = [
        ("Provider:", &report.provider),
        ("Claims:", &report.claims),
        ("User name:", &report.name),
        ("Email:", &report.email),
        ("Groups:", &groups),
        ("Role:", &report.role),
        ("Refresh token:", &report.refresh_token),
    ];
    let line = |(name, value): (&str, &String)| match value.as_str() {
        "" => format!("{name:15}none"),
        value => format!("{name:15}{value}"),
    };
    facts.map(line).join("\n")
}
