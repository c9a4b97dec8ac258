//! Headless Chromium with the screen of a phone and without JavaScript.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::Deserialize;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use super::node;
use crate::Context;
use crate::network::address::balancer_address;
use crate::process::Process;
use crate::program::Program;

/// Time limit for an action. The first one includes the start of Chromium.
const ACTION_LIMIT: Duration = Duration::from_secs(120);
/// Password of the accounts in zitadel's example server.
const PASSWORD: &str = "verysecure";

/// Page that the browser shows after an action.
#[derive(Debug, Deserialize)]
pub struct View {
    /// URL after all redirects.
    pub url: String,
    /// HTTP status.
    pub status: u16,
    /// Visible text.
    pub text: String,
    /// URLs that the action requested, in order.
    pub visited: Vec<String>,
}

impl View {
    /// Checks that the page has this status and contains `text`.
    pub fn expect(&self, status: u16, text: &str) -> Result<()> {
        ensure!(
            self.status == status && self.text.contains(text),
            "expected status {status} and {text:?}: {self:?}"
        );
        Ok(())
    }
}

/// Browser with one tab. Over plain HTTP, each request is a new connection to the balancer.
///
/// An action fails if it leads to a page of the server that violates a rule of axe in light or dark
/// mode, is wider than the screen, has more than 50 KB or loads another resource.
pub struct Browser {
    process: Process,
}

impl Browser {
    /// Starts a browser without waiting for it. `name` names its directory and log.
    pub fn start(context: &Context, name: &str) -> Result<Self> {
        let dir = context.scratch().join(name);
        let mut command = node::command(include_str!("../../node/browser.js"), &dir)?;
        command.arg(Program::Chromium.path()).arg(balancer_address().to_string());
        let process = Process::start(name, command, &dir.with_extension("log"))?;
        Ok(Self { process })
    }

    /// Opens a URL.
    pub async fn open(&mut self, url: &str) -> Result<View> {
        self.perform(&["open", url]).await
    }

    /// Clicks the first button or link whose text contains `label`.
    pub async fn click(&mut self, label: &str) -> Result<View> {
        self.perform(&["click", label]).await
    }

    /// Fills in the field whose label contains `label`.
    pub async fn fill(&mut self, label: &str, value: &str) -> Result<()> {
        self.perform(&["fill", label, value]).await.map(drop)
    }

    /// Deletes all cookies, and with them the session at the provider.
    pub async fn forget(&mut self) -> Result<()> {
        self.perform(&["forget"]).await.map(drop)
    }

    /// Submits the provider's login form, which must be the current page.
    pub async fn submit_login(&mut self, account: &str) -> Result<View> {
        self.fill("Username", account).await?;
        self.fill("Password", PASSWORD).await?;
        self.click("Login").await
    }

    /// Opens a login link without cookies and signs in at its first provider. Returns the page to
    /// which the provider sends the browser back.
    pub async fn sign_in(&mut self, url: &str, account: &str) -> Result<View> {
        self.forget().await?;
        self.open(url).await?.expect(200, "Sign in with")?;
        self.click("Sign in with").await?;
        self.submit_login(account).await
    }

    async fn perform(&mut self, action: &[&str]) -> Result<View> {
        let action = json!(action);
        let log = self.process.log().clone();
        let mark = log.mark();
        let input = self.process.stdin().context("the browser has no stdin")?;
        input.write_all(format!("{action}\n").as_bytes()).await?;
        let what = format!("the browser performs {action}");
        let line = log.wait_for(&what, mark, ACTION_LIMIT, |line| line.starts_with('{')).await?;
        let answer: Result<View, String> = serde_json::from_str(&line.text)?;
        answer.map_err(|error| anyhow!("browser action {action} failed: {error}"))
    }
}
