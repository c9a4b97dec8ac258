//! A Linux client that gets its server and its key from the file of how-to/deploy-with-mdm.md.

use anyhow::{Context as _, Result};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::tailnet::Tailnet;
use serde_json::Value;

const GUIDE: &str = include_str!("../../../deploy/docs/how-to/deploy-with-mdm.md");

pub(crate) async fn joins(context: Context) -> Result<()> {
    if !is_tailscale_at_least(102) {
        context.step("NOT APPLICABLE: clients before 1.102 read no file with a system policy");
        return Ok(());
    }
    let mut tailnet = Tailnet::start(&context).await?;
    let server = tailnet.join("server", "").await?;
    let options = tailnet.client("kiosk");
    let example = GUIDE.split("```json").nth(1).and_then(|block| block.split("```").next());
    let mut policy: Value = serde_json::from_str(example.context("the guide has no example")?)?;
    for (key, value) in [("LoginURL", &options.control_url), ("AuthKey", &options.auth_key)] {
        *policy.get_mut(key).context(key)? = value.as_str().into();
    }
    let kiosk = Tailscaled::start(Program::Tailscale, &options).await?;
    std::fs::write(kiosk.home().join("syspolicy.json"), policy.to_string())?;
    let kiosk = kiosk.restart(Program::Tailscale).await?;
    kiosk.expect("syspolicy list", &options.control_url).await?;
    // Without the flag, client 1.102.5 takes its own default for an unintended change of `LoginURL`.
    kiosk.run(&format!("up --login-server={}", options.control_url)).await?;
    kiosk.reach(server.hostname()).await
}
