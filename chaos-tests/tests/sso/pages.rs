//! Pages that no login at a provider shows. The browser audits each page that it opens.

use anyhow::Result;
use hydrascale_kit::Context;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::Browser;
use hydrascale_kit::tailnet::Tailnet;

pub(crate) async fn without_provider(context: Context) -> Result<()> {
    let mut browser = Browser::start(&context, "browser")?;
    let tailnet = Tailnet::start(&context).await?;
    let laptop = Tailscaled::start(Program::Tailscale, &tailnet.client("laptop")).await?;
    let url = laptop.begin_login("").await?;
    browser.open(&url).await?.expect(200, "auth register")?;
    for path in ["/register/unknown", "/auth/unknown"] {
        browser.open(&(Balancer::url() + path)).await?;
    }
    Ok(())
}
