//! `mockoidc`: runs an OpenID provider for tests, configured by headscale's variables.

use anyhow::Context as _;
use hydrascale_cli::Context;
use hydrascale_identity::oidc::MockProvider;
use hydrascale_net::clock::{self, Clock};
use hydrascale_types::parse_go_duration;
use tokio::net::TcpListener;

pub(super) async fn run(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let environment = context.environment;
    let optional = |name, default| environment.variable(name).unwrap_or(default);
    let required = |name: &str| {
        let value = environment.variable(name);
        value.with_context(|| format!("the environment variable {name} is not set"))
    };
    let client_id = required("MOCKOIDC_CLIENT_ID")?.to_owned();
    let client_secret = required("MOCKOIDC_CLIENT_SECRET")?.to_owned();
    let port =
        required("MOCKOIDC_PORT")?.parse::<u16>().context("MOCKOIDC_PORT must be a port number")?;
    let lifetime = parse_go_duration(optional("MOCKOIDC_ACCESS_TTL", "2m"))
        .context("invalid MOCKOIDC_ACCESS_TTL")?;
    let users = serde_json::from_str(optional("MOCKOIDC_USERS", "[]"))
        .context("MOCKOIDC_USERS must be a JSON list of users")?;
    let host = optional("MOCKOIDC_ADDR", "127.0.0.1");
    let listener = TcpListener::bind(format!("{host}:{port}"))
        .await
        .with_context(|| format!("cannot listen on {host}:{port}"))?;
    let provider = MockProvider {
        issuer: format!("http://{}/oidc", listener.local_addr()?),
        client_id,
        client_secret,
        lifetime,
        users,
        clock: Clock::new(clock::now),
    };
    let warning = "warning: this provider signs in every caller; use it only in tests";
    context.out.note(warning);
    context.out.note(&format!("Issuer: {}", provider.issuer));
    Ok(axum::serve(listener, provider.router()?).await?)
}
