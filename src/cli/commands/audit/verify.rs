//! The `audit verify` command.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use hydrascale_api_types::audit::{AuditRecord, ChainSummary, Verifier};
use serde::Serialize;

use super::copy::{Agreement, Comparison, LogCopy, Origin};
use super::{Filter, for_each_record};
use crate::context::Context;
use crate::table::{Cell, Table};

/// Arguments of `audit verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// File from `audit export` [default: the records of the cluster]
    file: Option<PathBuf>,
    /// Also compare the log with the copy that a stream has written to s3://BUCKET/PREFIX; this
    /// host reads the bucket with your AWS_* variables
    #[arg(long, value_name = "URL")]
    pub bucket: Option<String>,
}

#[derive(Serialize)]
struct Verified {
    chains: Vec<ChainSummary>,
    copy: Agreement,
}

impl VerifyArgs {
    pub(super) async fn run(self, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
        ensure!(
            self.bucket.is_none(),
            "this executable cannot read buckets; run the command with the server's executable"
        );
        let chains = self.verify_chains(context, |_| Ok(())).await?;
        context.out.list(&table(&chains), &chains)
    }

    /// Verifies the log, and compares it with a copy. The copy must be read first, because records
    /// that reach it later would seem to be missing from the log.
    pub async fn run_with_copy(
        self,
        copy: LogCopy,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        let origin = if self.file.is_some() { Origin::Export } else { Origin::Cluster };
        let mut comparison = Comparison::new(copy, origin)?;
        let chains = self.verify_chains(context, |record| Ok(comparison.push(record)?)).await?;
        let copy = comparison.finish()?;
        let text = table(&chains).render(context.out.table_style()) + "\n\n" + &copy.describe();
        let warnings = copy.warnings();
        context.out.result(&text, &Verified { chains, copy })?;
        context.warn(&warnings);
        Ok(())
    }

    /// Calls `visit` for each record that has passed the check of its chain.
    async fn verify_chains(
        &self,
        context: &mut Context<'_, '_>,
        mut visit: impl FnMut(&AuditRecord) -> anyhow::Result<()>,
    ) -> anyhow::Result<Vec<ChainSummary>> {
        let mut verifier = Verifier::default();
        let push = |record: &AuditRecord| {
            verifier.push(record)?;
            visit(record)
        };
        match &self.file {
            Some(path) => for_each_line(path, push)?,
            None => for_each_record(context.api()?, 0, &Filter::default(), push).await?,
        }
        let chains = verifier.finish()?;
        ensure!(!chains.is_empty(), "there are no records to verify");
        Ok(chains)
    }
}

fn for_each_line(
    path: &Path,
    mut visit: impl FnMut(&AuditRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let unreadable = || format!("cannot read {}", path.display());
    let text = hydrascale_runtime::text::read(path).with_context(unreadable)?;
    for (number, line) in (1_u64..).zip(text.lines()) {
        let record: AuditRecord = serde_json::from_str(line)
            .with_context(|| format!("line {number} is not a record of `audit export`"))?;
        visit(&record)?;
    }
    Ok(())
}

fn table(chains: &[ChainSummary]) -> Table {
    let mut table = Table::new(&["Chain", "Records", "First", "Last", "Last hash"]);
    for chain in chains {
        let start = if chain.is_complete { "" } else { " (older ones are absent)" };
        let cells = [
            chain.chain.clone(),
            chain.records.to_string(),
            format!("{}{start}", chain.first_id),
            chain.last_id.to_string(),
            chain.last_hash.clone(),
        ];
        table.row(cells.map(Cell::from));
    }
    table
}
