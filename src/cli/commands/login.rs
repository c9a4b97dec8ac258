//! The commands `login`, `logout`, `switch` and `whoami`.

mod browser;
mod device_code;
mod server;

use anyhow::Context as _;
use clap::Args;
use hydrascale_api_types::session::{DELETE_SESSION, GET_SESSION};
use hydrascale_config::{ClientConfig, Environment};
use serde_json::json;

use self::server::Server;
use crate::client::ApiClient;
use crate::context::Context;
use crate::stored_login::{Logins, StoredLogin};
use crate::table::{Cell, Table};
use crate::time;
use crate::value::Value;

/// Arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// URL of the server or tailnet [default: the first of cli.address, or the current login]
    url: Option<String>,
    /// Print a code to enter on another device [default: if this host has no browser]
    #[arg(long)]
    device_code: bool,
}

/// Logs in by single sign-on, and stores the key.
pub async fn login(args: LoginArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let environment = context.environment;
    let config = context.client_config()?;
    let last = || Logins::load(environment).ok()?.all().first().map(StoredLogin::url);
    let url = args
        .url
        .or_else(|| config.addresses.first().cloned())
        .or_else(last)
        .context("no server is known: run `hydrascale login https://SERVER`")?;
    // Do not create a key that cannot be stored.
    Logins::path(environment)?;
    let server = Server::new(&url, &config)?;
    if !server.url.is_https() {
        context.out.note("warning: the URL is not https, so the key is sent unencrypted");
    }
    let api_key = if args.device_code || !has_browser(environment) {
        device_code::log_in(&server, environment, context.out).await?
    } else {
        browser::log_in(&server, environment, context.out).await?
    };
    let login = StoredLogin {
        server: server.url.as_str().to_owned(),
        api_key,
        tailnet: server.tailnet,
        is_fallback: false,
    };
    // A new login replaces a damaged file.
    let config = make_current(login, Logins::load(environment).unwrap_or_default(), context)?;
    show_session(&ApiClient::new(config)?, context).await
}

/// Stores `login` as the current one, and returns the configuration that uses it.
fn make_current(
    login: StoredLogin,
    mut logins: Logins,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<ClientConfig> {
    logins.set_current(login.clone());
    logins.save(context.environment)?;
    let config = login.configure(context.client_config()?);
    if context.api_config().ok().as_ref() != Some(&config) {
        context.out.note(
            "warning: other commands ignore this login, because the configuration selects \
             another key or replica; see `hydrascale whoami`",
        );
    }
    Ok(config)
}

/// Makes another login the current one. Without a name, lists the logins.
pub fn switch(name: Option<&str>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let logins = Logins::load(context.environment)?;
    let Some(name) = name else {
        return list(&logins, context);
    };
    let login = logins.find(name)?.clone();
    let result = format!("Switched to {}", login.url());
    make_current(login, logins, context)?;
    context.out.result(&result, &Value::object(&[("Result", result.as_str())]))
}

fn list(logins: &Logins, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut table = Table::new(&["URL", "Tailnet", "Current"]);
    let mut items = Vec::new();
    for (position, login) in logins.all().iter().enumerate() {
        let (url, tailnet, is_current) = (login.url(), login.tailnet_name(), position == 0);
        table.row([url.as_str(), tailnet, if is_current { "yes" } else { "" }].map(Cell::from));
        items.push(json!({"current": is_current, "tailnet": tailnet, "url": url}));
    }
    if items.is_empty() {
        return context.out.result("Not logged in. Run `hydrascale login URL`.", &items);
    }
    context.out.list(&table, &items)
}

/// Revokes the key of a login. The login is deleted even if the server does not answer.
pub async fn logout(name: Option<&str>, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut logins = Logins::load(context.environment)?;
    let config = context.client_config()?;
    let login = match name {
        Some(name) => Some(logins.find(name)?),
        None => logins.select(&config).filter(|login| {
            config.tailnet.as_deref().is_none_or(|name| name == login.tailnet_name())
        }),
    };
    let mut result = "Not logged in";
    if let Some(login) = login.cloned() {
        logins.log_out(&login);
        logins.save(context.environment)?;
        let api = ApiClient::new(login.configure(ClientConfig { tailnet: None, ..config }));
        let failure = match api {
            Ok(api) => api.call(DELETE_SESSION.call([])).await.err(),
            Err(error) => Some(error),
        };
        if let Some(error) = failure {
            context.out.note(&format!("warning: the key was not revoked: {error}"));
        }
        result = "Logged out";
    } else if !logins.all().is_empty() {
        context.out.note(
            "warning: you have no login for the selected server and tailnet; to log out of \
             another one, run `hydrascale logout URL`",
        );
    }
    context.out.result(result, &Value::object(&[("Result", result)]))?;
    if let Some(current) = logins.all().first() {
        context.out.hint(&format!("Current login: {}", current.url()));
    }
    Ok(())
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
        ("Warning:", super::status::block_of(&session).unwrap_or_default()),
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
