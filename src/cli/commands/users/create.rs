//! The command `users create`, and the link that waits for the user's first sign-in.

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use hydrascale_api_types::UserJson;
use hydrascale_api_types::oidc::GET_OIDC;
use hydrascale_api_types::session::GET_SESSION;
use hydrascale_api_types::users::{
    CREATE_USER, CreateRequest, LINK_USERS, LIST_USERS, LinkRequest,
};
use hydrascale_state::rights::Rights;

use super::{find_any, label};
use crate::client::ApiClient;
use crate::context::Context;

/// Arguments of `users create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name of the user
    name: String,
    /// Display name of the user
    #[arg(short, long, default_value = "")]
    display_name: String,
    /// Email address of the user
    #[arg(short, long, default_value = "")]
    email: String,
    /// URL of the user's profile picture
    #[arg(short, long, default_value = "")]
    picture_url: String,
    /// Give this user to the person who first signs in with the email address [default: ask on a
    /// terminal]
    #[arg(long, requires = "email")]
    link: bool,
    /// Provider at which the person signs in, if several are configured
    #[arg(long, value_name = "NAME", requires = "link")]
    provider: Option<String>,
}

pub(super) async fn run(args: CreateArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let CreateArgs { name, display_name, email, picture_url, link, provider } = args;
    let mut can_link = false;
    if link || !email.is_empty() && context.shows_preview() {
        match check_link(context.api()?, &email, provider.as_deref()).await {
            Err(error) if link => return Err(error.context("no user was created")),
            checked => can_link = checked.is_ok(),
        }
    }
    let body = CreateRequest {
        name: Some(name),
        display_name: Some(display_name),
        email: Some(email),
        picture_url: Some(picture_url),
    };
    let made = context.api()?.send(CREATE_USER.call([]), &body).await?;
    context.warn(&made.warnings);
    let mut user = made.user;
    let mut sentence = format!("Created user {} (ID {})", user.name, user.id);
    let question =
        format!("Link {} to the person who first signs in as {}?", user.name, user.email);
    // The user exists by now, so a missing answer only means no.
    if can_link && (link || context.out.confirm(&question).unwrap_or(false)) {
        let failure = format!("user {} was created, but not linked; see `users link`", user.name);
        user = add_link(context.api()?, user.id, provider).await.context(failure)?;
        sentence += &format!(", for the person who first signs in as {}", user.email);
    }
    if context.is_headscale() {
        context.out.hint(&format!("The user has the id {}.", user.id));
        return context.out.result("User created", &user);
    }
    context.out.result(&sentence, &user)
}

/// Fails unless a link would wait for a sign-in. With a known address, it would take over an account.
async fn check_link(api: &ApiClient, email: &str, provider: Option<&str>) -> anyhow::Result<()> {
    ensure!(!email.is_empty(), "--link needs an email address");
    let session = api.call(GET_SESSION.call([])).await?;
    let can_link = Rights::of_scopes(&session.permissions).covers(Rights::ALL);
    ensure!(can_link, "--link needs the scope all, which owners and admins have");
    let mut providers = api.call(GET_OIDC.call([])).await?.providers;
    providers.retain(|known| provider.is_none_or(|name| known.name == name));
    ensure!(!providers.is_empty(), "the identity provider is not configured: see `oidc show`");
    ensure!(providers.len() == 1, "several providers are configured: add --provider NAME");
    let users = api.call(LIST_USERS.call([]).query("match", email)).await?.users;
    if let Some(other) = users.first() {
        bail!("{} already has the address {email}: see `users link`", label(other));
    }
    Ok(())
}

async fn add_link(api: &ApiClient, id: u64, provider: Option<String>) -> anyhow::Result<UserJson> {
    let body = LinkRequest { user: Some(id.into()), provider, ..LinkRequest::default() };
    let links = api.without_review().send(LINK_USERS.call([]), &body).await?.links;
    if let Some(link) = links.iter().find(|link| link.skipped) {
        bail!("{}", link.effect);
    }
    find_any(api, &format!("id:{id}")).await
}
