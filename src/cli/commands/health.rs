//! The `health` command.

use hydrascale_api_types::health::HEALTH;

use crate::context::Context;

/// Prints an empty line in text format, as headscale does: the exit code is the result.
pub async fn run(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let health = context.api()?.call(HEALTH.call([])).await?;
    context.out.result("", &health)
}
