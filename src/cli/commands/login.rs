//! The commands `login`, `logout` and `whoami`.

mod browser;
mod device_code;
mod server;

use anyhow::Context as _;
use clap::Args;
use hydrascale_api_types::session::{DELETE_SESSION, GET_SESSION};
use hydrascale_config::Environment;

use self::server::Server;
use crate::client::ApiClient;
use crate::context::Context;
use crate::stored_login::StoredLogin;
use crate::time;
use crate::value::Value;

/// Arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// URL of the server [default: the first of cli.address, or the URL of the last login]
    url: Option<String>,
    /// Print a code to enter on another device [default: if this host has no browser]
    #[arg(long)]
    device_code: bool,
}

/// Logs in by single sign-on, and stores the key.
pub async fn login(args: LoginArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let environment = context.environment;
    let config = context.client_config()?;
    let last = || Some(StoredLogin::load(environment).ok()??.server);
    let url = args
        .url
        .or_else(|| config.addresses.first().cloned())
        .or_else(last)
        .context("no server is known: run `hydrascale login https://SERVER`")?;
    let path = StoredLogin::path(environment)?;
    let server = Server::new(&url, &config)?;
    if !server.url.is_https() {
        context.out.note("warning: the URL is not https, so the key is sent unencrypted");
    }
    let api_key = if args.device_code || !has_browser(environment) {
        device_code::log_in(&server, environment, context.out).await?
    } else {
        browser::log_in(&server, environment, context.out).await?
    };
    let server = server.url.as_str().to_owned();
    let login = StoredLogin { server, api_key };
    login.save(&path).with_context(|| format!("cannot write {}", path.display()))?;
    let config = login.configure(config);
    if context.api_config()? != config {
        context.out.note(
            "warning: other commands ignore this login, because the configuration selects \
             another key or replica; see `hydrascale whoami`",
        );
    }
    show_session(&ApiClient::new(config)?, context).await
}

/// Revokes the stored key. The file is deleted even if the server does not answer.
pub async fn logout(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut result = "Not logged in";
    if let Some(login) = StoredLogin::load(context.environment)? {
        let api = ApiClient::new(login.configure(context.client_config()?))?;
        if let Err(error) = api.call(DELETE_SESSION.call([])).await {
            context.out.note(&format!("warning: the key was not revoked: {error}"));
        }
        let path = StoredLogin::path(context.environment)?;
        std::fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
        result = "Logged out";
    }
    context.out.result(result, &Value::object(&[("Result", result)]))
}

/// Shows the caller and its permissions.
pub async fn whoami(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    show_session(&ApiClient::new(context.api_config()?)?, context).await
}

async fn show_session(api: &ApiClient, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let session = api.call(GET_SESSION.call([])).await?;
    let mut permissions = session.permissions.join(", ");
    if permissions.is_empty() {
        permissions.push_str("none");
    }
    let facts = [
        ("Server:", api.addresses()),
        ("Tailnet:", session.tailnet.clone().unwrap_or_default()),
        ("Caller:", session.actor.clone()),
        ("Role:", session.role.clone().unwrap_or_default()),
        ("Permissions:", permissions),
        ("Expiration:", time::shown(session.expiration)),
    ];
    let known_facts = facts.iter().filter(|(_, value)| !value.is_empty());
    let lines: Vec<String> = known_facts.map(|(name, value)| format!("{name:13}{value}")).collect();
    context.out.result(&lines.join("\n"), &session)
}

/// Returns true if a browser can be opened that reaches the loopback address of this host.
fn has_browser(environment: &Environment) -> bool {
    let is_set = |name: &str| environment.variable(name).is_some();
    let has_desktop = ["BROWSER", "DISPLAY", "WAYLAND_DISPLAY"].into_iter().any(is_set);
    (has_desktop || cfg!(any(target_os = "macos", windows))) && !is_set("SSH_CONNECTION")
}
