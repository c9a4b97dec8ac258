//! `audit verify --bucket`, which needs the client for buckets.

use std::pin::pin;

use anyhow::Context as _;
use futures::StreamExt as _;
use hydrascale_backups::{AuditObjects, Variables};
use hydrascale_cli::Context;
use hydrascale_cli::commands::audit::{LogCopy, VerifyArgs};

/// Reads the copy without the help of a replica, and compares the log with it.
pub(crate) async fn verify(args: VerifyArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let url = args.bucket.as_deref().context("no bucket specified")?;
    // Unlike a backup command, this ignores the environment file of a replica on this host.
    let listed = AuditObjects::list(url, &Variables::of_process()).await;
    let objects = listed.with_context(|| format!("cannot list {url}"))?;
    let mut contents = pin!(objects.read());
    let mut copy = LogCopy::default();
    while let Some((key, content)) = contents.next().await {
        let lines = content.with_context(|| format!("cannot read the object {key}"))?;
        copy.add(&lines).with_context(|| format!("object {key}"))?;
    }
    args.run_with_copy(copy, context).await
}
