//! The `oidc` commands.

use std::time::Duration;

use anyhow::ensure;
use clap::Subcommand;
use hydrascale_api_types::oidc::{
    END_GRACE_PERIOD, GET_GRACE_PERIOD, GET_OIDC_TEST, LIFT_GRACE_PERIOD, START_OIDC_TEST,
};
use tokio::time::sleep;

use crate::context::Context;
use crate::table::Table;
use crate::time;

/// Time between two requests for the result of a test.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The `oidc` commands.
#[derive(Debug, Subcommand)]
pub enum OidcCommand {
    /// Sign in once without changing a user, and show the claims, groups and role that result
    Test,
    /// Manage the grace period that starts when a provider refuses many refresh tokens
    #[command(subcommand)]
    Grace(GraceCommand),
}

/// The `oidc grace` commands.
#[derive(Debug, Subcommand)]
pub enum GraceCommand {
    /// List the users who got a grace period and have not logged in since
    #[command(visible_alias = "ls")]
    List,
    /// End the grace period: suspend its users now, until they log in
    End,
    /// Restore all users of the grace period; they are not checked until their next login
    Lift,
}

/// Runs a command of this group.
pub async fn run(command: OidcCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (endpoint, result) = match command {
        OidcCommand::Test => return test(context).await,
        OidcCommand::Grace(GraceCommand::List) => return list(context).await,
        OidcCommand::Grace(GraceCommand::End) => (END_GRACE_PERIOD, "Users suspended"),
        OidcCommand::Grace(GraceCommand::Lift) => (LIFT_GRACE_PERIOD, "Users restored"),
    };
    let answer = context.api()?.call(endpoint.call([])).await?;
    let sentence = format!("{result}: {}", answer.changed);
    context.out.result(&sentence, &answer)
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let users = context.api()?.call(GET_GRACE_PERIOD.call([])).await?.users;
    let mut table = Table::new(&["ID", "Username", "Email", "State"]);
    for user in &users {
        let state = match user.must_log_in_by {
            Some(end) => format!("must log in by {}", time::format(end)),
            None => "suspended".to_owned(),
        };
        let cells = [
            user.id.to_string(),
            user.name.clone(),
            user.email.clone(),
            state,
        ];
        table.row(cells.map(Into::into));
    }
    context.out.list(&table, &users)
}

/// The server refuses the request for the result once the link has expired.
async fn test(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let link = context.api()?.call(START_OIDC_TEST.call([])).await?;
    context
        .out
        .note(&format!("Open {} in a browser, and sign in", link.url));
    let report = loop {
        let answer = context.api()?.call(GET_OIDC_TEST.call([&link.id])).await?;
        if let Some(report) = answer.report {
            break report;
        }
        sleep(POLL_INTERVAL).await;
    };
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
        value => format!("{name:15}{}", value.replace(char::is_control, " ")),
    };
    context.out.result(&facts.map(line).join("\n"), &report)?;
    for warning in &report.warnings {
        context.out.note(&format!(
            "warning: {}",
            warning.replace(char::is_control, " ")
        ));
    }
    let refusal = report.refusal.replace(char::is_control, " ");
    ensure!(refusal.is_empty(), "a login would be refused: {refusal}");
    Ok(())
}
