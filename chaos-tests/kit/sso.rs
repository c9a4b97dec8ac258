//! Tailnet whose users sign in at a real identity provider with a real browser.

mod browser;
mod node;
mod provider;
mod user;

use std::time::Duration;

use anyhow::Result;

pub use browser::{Browser, View};
pub use node::command as node_command;
pub use provider::Provider;
pub use user::User;

use crate::{Context, clients::Tailscaled, cluster::Options, program::Program, tailnet::Tailnet};

/// Processes of a scenario with single sign-on.
pub struct Sso {
    /// Replicas and balancer.
    pub tailnet: Tailnet,
    /// Provider with the name `default`.
    pub provider: Provider,
    /// Browser of the user.
    pub browser: Browser,
}

impl Sso {
    /// Starts all processes. `oidc_lines` are passed to [`Provider::config`].
    pub async fn start(context: &Context, oidc_lines: &str) -> Result<Self> {
        Self::start_with(context, oidc_lines, Options::default()).await
    }

    /// Like [`Self::start`], with the given options.
    pub async fn start_with(context: &Context, oidc_lines: &str, options: Options) -> Result<Self> {
        let provider = Provider::start(context, Duration::ZERO).await?;
        let browser = Browser::start(context, "browser")?;
        let blocks = (Provider::config(oidc_lines) + options.blocks).leak();
        let tailnet = Tailnet::start_with(context, Options { blocks, ..options }).await?;
        Ok(Self { tailnet, provider, browser })
    }

    /// Starts a client with these flags of `tailscale up`. Returns it and its login link.
    pub async fn begin(&self, hostname: &str, flags: &str) -> Result<(Tailscaled, String)> {
        let client = Tailscaled::start(Program::Tailscale, &self.tailnet.client(hostname)).await?;
        let url = client.begin_login(flags).await?;
        Ok((client, url))
    }

    /// Signs in at a login link and confirms the device, each request through another replica.
    /// Returns the last page.
    pub async fn confirm(&mut self, url: &str, account: &str) -> Result<View> {
        let Self { tailnet, browser, .. } = self;
        browser.forget().await?;
        tailnet.route_to_next().await?;
        browser.open(url).await?.expect(200, "Sign in with")?;
        tailnet.route_to_next().await?;
        browser.click("Sign in with").await?;
        tailnet.route_to_next().await?;
        browser.submit_login(account).await?.expect(200, "Connect this device")?;
        tailnet.route_to_next().await?;
        let last = browser.click("Connect this device").await?;
        tailnet.balancer.route_to(|_| true).await?;
        Ok(last)
    }

    /// Starts a client, logs it in as `account` and waits until it is running.
    pub async fn join(&mut self, hostname: &str, account: &str, flags: &str) -> Result<Tailscaled> {
        let (client, url) = self.begin(hostname, flags).await?;
        self.confirm(&url, account).await?.expect(200, "")?;
        client.expect_state("Running").await?;
        Ok(client)
    }
}
