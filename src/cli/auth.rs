//! The `auth` commands.

use clap::{Args, Subcommand};
use serde_json::json;

use super::context::Context;

#[derive(Debug, Subcommand)]
pub(super) enum AuthCommand {
    /// Register a pending node as a node of a user
    Register {
        /// User who will own the node
        #[arg(short, long)]
        user: String,
        #[command(flatten)]
        login: LoginArgs,
    },
    /// Approve a pending SSH login or web client sign-in
    Approve(LoginArgs),
    /// Reject a pending SSH login, web client sign-in or node registration
    Reject(LoginArgs),
}

#[derive(Debug, Args)]
pub(super) struct LoginArgs {
    /// Id shown on the login page
    #[arg(long)]
    auth_id: String,
}

pub(super) async fn run(command: AuthCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        AuthCommand::Register { user, login } => {
            let body = json!({ "user": user, "authId": login.auth_id });
            let answer = context.api()?.post("/auth/register", body).await?;
            let node = answer.get("node");
            context
                .out
                .result(&format!("Node {} registered", node.text("givenName")), node)
        }
        AuthCommand::Approve(login) => {
            decide(context, "/auth/approve", login, "Auth request approved").await
        }
        AuthCommand::Reject(login) => {
            decide(context, "/auth/reject", login, "Auth request rejected").await
        }
    }
}

async fn decide(
    context: &mut Context<'_, '_>,
    path: &str,
    login: LoginArgs,
    sentence: &str,
) -> anyhow::Result<()> {
    let answer = context
        .api()?
        .post(path, json!({ "authId": login.auth_id }))
        .await?;
    context.out.result(sentence, &answer)
}
