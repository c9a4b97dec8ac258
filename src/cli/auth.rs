//! The `auth` commands.

use clap::{Args, Subcommand};
use hydrascale_api_types::logins::{
    AUTH_APPROVE, AUTH_REGISTER, AUTH_REJECT, DecisionRequest, RegisterRequest,
};

use crate::context::Context;

/// The `auth` commands.
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Register a pending node as a node of a user
    Register {
        /// User who will own the node
        #[arg(short, long)]
        user: String,
        /// Pending login.
        #[command(flatten)]
        login: LoginArgs,
    },
    /// Approve a pending SSH login or web client sign-in
    Approve(LoginArgs),
    /// Reject a pending SSH login, web client sign-in or node registration
    Reject(LoginArgs),
}

/// Selection of a pending login.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Id shown on the login page
    #[arg(long)]
    auth_id: String,
}

/// Runs a command of this group.
pub async fn run(command: AuthCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (endpoint, login, sentence) = match command {
        AuthCommand::Register { user, login } => return register(user, login, context).await,
        AuthCommand::Approve(login) => (AUTH_APPROVE, login, "Auth request approved"),
        AuthCommand::Reject(login) => (AUTH_REJECT, login, "Auth request rejected"),
    };
    let body = DecisionRequest {
        auth_id: Some(login.auth_id),
    };
    let answer = context.api()?.send(endpoint.call([]), &body).await?;
    context.out.result(sentence, &answer)
}

async fn register(
    user: String,
    login: LoginArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let body = RegisterRequest {
        user: Some(user),
        auth_id: Some(login.auth_id),
    };
    let node = context
        .api()?
        .send(AUTH_REGISTER.call([]), &body)
        .await?
        .node;
    let sentence = format!("Node {} registered", node.given_name);
    context.out.result(&sentence, &node)
}
