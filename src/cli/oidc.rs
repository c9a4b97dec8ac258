//! The `oidc` commands.

use std::time::Duration;

use anyhow::ensure;
use clap::Subcommand;
use serde_json::json;
use tokio::time::sleep;

use super::client::escape;
use super::context::Context;
use super::table::Table;
use super::time;
use super::value::Value;

/// Time between two requests for the result of a test.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum OidcCommand {
    /// Sign in once without changing a user, and show the claims, groups and role that result
    Test,
    /// Manage the grace period that starts when a provider refuses many refresh tokens
    #[command(subcommand)]
    Grace(GraceCommand),
}

#[derive(Debug, Subcommand)]
pub(super) enum GraceCommand {
    /// List the users who got a grace period and have not logged in since
    #[command(visible_alias = "ls")]
    List,
    /// End the grace period: suspend its users now, until they log in
    End,
    /// Restore all users of the grace period; they are not checked until their next login
    Lift,
}

pub(super) async fn run(command: OidcCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (path, result) = match command {
        OidcCommand::Test => return test(context).await,
        OidcCommand::Grace(GraceCommand::List) => return list(context).await,
        OidcCommand::Grace(GraceCommand::End) => ("/oidc/grace/end", "Users suspended"),
        OidcCommand::Grace(GraceCommand::Lift) => ("/oidc/grace/lift", "Users restored"),
    };
    let answer = context.api()?.post(path, json!({})).await?;
    let sentence = format!("{result}: {}", answer.text("changed"));
    context.out.result(&sentence, &answer)
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get("/oidc/grace").await?;
    let users = answer.get("users");
    let mut table = Table::new(&["ID", "Username", "Email", "State"]);
    for user in users.items() {
        let state = match time::of(user, "mustLogInBy") {
            Some(end) => format!("must log in by {}", time::format(end)),
            None => "suspended".to_owned(),
        };
        let texts = ["id", "name", "email"].map(|name| user.text(name));
        table.row(texts.into_iter().chain([state]).map(Into::into));
    }
    context.out.list(&table, users)
}

/// The server refuses the request for the result once the link has expired.
async fn test(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let link = context.api()?.post("/oidc/test", json!({})).await?;
    context.out.note(&format!(
        "Open {} in a browser, and sign in",
        link.text("url")
    ));
    let path = format!("/oidc/test/{}", escape(&link.text("id")));
    let report = loop {
        let answer = context.api()?.get(&path).await?;
        if *answer.get("report") != Value::Null {
            break answer.get("report").clone();
        }
        sleep(POLL_INTERVAL).await;
    };
    let groups = report.texts("groups").join(", ");
    let facts = [
        ("Provider:", report.text("provider")),
        ("Claims:", report.text("claims")),
        ("User name:", report.text("name")),
        ("Email:", report.text("email")),
        ("Groups:", groups),
        ("Role:", report.text("role")),
        ("Refresh token:", report.text("refreshToken")),
    ];
    let line = |(name, value): (&str, String)| match value.as_str() {
        "" => format!("{name:15}none"),
        value => format!("{name:15}{}", value.replace(char::is_control, " ")),
    };
    context.out.result(&facts.map(line).join("\n"), &report)?;
    for warning in report.texts("warnings") {
        context.out.note(&format!(
            "warning: {}",
            warning.replace(char::is_control, " ")
        ));
    }
    let refusal = report.text("refusal").replace(char::is_control, " ");
    ensure!(refusal.is_empty(), "a login would be refused: {refusal}");
    Ok(())
}
