//! The `apply` command.

mod document;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{ArgGroup, Args};
use hydrascale_api_types::config::{
    APPLY_CONFIG, ApplyRequest, ApplyResponse, CHECK_CONFIG, CONFIG_BYTES_MAX, ConfigChange,
    GET_CONFIG, SECTIONS, TailnetConfig, file_schema,
};
use hydrascale_runtime::text;

use self::document::{Reference, Resolved};
use crate::context::Context;
use crate::plural::counted;

/// Time for a file with many changes in addition to `cli.timeout`: a replica's own limit for a request.
const PLAN_TIME: Duration = Duration::from_secs(30);

/// Arguments of `apply`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true))]
pub struct ApplyArgs {
    /// File in YAML or JSON, or - for standard input; sections that it omits stay as they are
    #[arg(short, long, group = "source")]
    file: Option<PathBuf>,
    /// Print the configuration as such a file, with references in place of secrets
    #[arg(long, group = "source")]
    print: bool,
    /// Print the JSON Schema of the file, for editors
    #[arg(long, group = "source")]
    schema: bool,
    /// Also delete what the file's sections do not list
    #[arg(long, conflicts_with_all = ["print", "schema"])]
    prune: bool,
    /// Change nothing, and fail if the tailnet differs from the file; needs only read scopes
    #[arg(long, conflicts_with_all = ["print", "schema"])]
    check: bool,
    /// Stop marking the file's sections as managed in the console
    #[arg(long, conflicts_with_all = ["print", "schema", "check"])]
    release: bool,
}

/// Runs the command.
pub async fn run(args: ApplyArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let Some(path) = &args.file else {
        return if args.schema {
            context.out.text(format_args!("{:#}", file_schema()))
        } else {
            print(context).await
        };
    };
    let config = read(path, args.check, context)?;
    if args.check {
        let response =
            context.api()?.waiting_longer(PLAN_TIME).send(CHECK_CONFIG.call([]), &config).await?;
        if response.changes.is_empty() {
            return context.out.result("The tailnet matches the file", &response);
        }
        context.out.result(&lines(&response.changes).join("\n"), &response)?;
        bail!(
            "the tailnet differs from {} in {}; with --prune in place of --check, the changes above are made",
            path.display(),
            counted(response.changes.len(), "item")
        );
    }
    let name = path
        .file_name()
        .filter(|name| *name != "-")
        .map_or_else(|| "a file".into(), |name| name.to_string_lossy());
    let request = ApplyRequest {
        config,
        prune: args.prune,
        file: if args.release { String::new() } else { name.into_owned() },
    };
    context.describe_response(describe);
    let response =
        context.api()?.waiting_longer(PLAN_TIME).send(APPLY_CONFIG.call([]), &request).await?;
    context.warn(&response.warnings);
    context.out.result(&describe(&response), &response)
}

async fn print(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let response = context.api()?.call(GET_CONFIG.call([])).await?;
    if response.unreadable.len() == SECTIONS.len() {
        bail!("this key may read no section of the configuration: use one with the scope all:read");
    }
    if !response.unreadable.is_empty() {
        context.warn(&[format!(
            "left out, because this key may not read them: {}",
            response.unreadable.join(", ")
        )]);
    }
    let document = document::printed(&response)?;
    match context.out.is_text() {
        true => context.out.bytes(document::to_yaml(&document)?.as_bytes()),
        false => context.out.text_or("", &document),
    }
}

fn read(
    path: &Path,
    is_check: bool,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<TailnetConfig> {
    let read_file =
        |path: &Path| text::read(path).with_context(|| format!("cannot read {}", path.display()));
    let text =
        if path == "-" { context.out.read_input(CONFIG_BYTES_MAX)? } else { read_file(path)? };
    let directory = path.parent().unwrap_or_else(|| Path::new(""));
    let Resolved { config, unset } = document::parse(&text, &|reference| match reference {
        Reference::Variable(name) => Ok(std::env::var(name).ok()),
        Reference::File(name) => read_file(&directory.join(name)).map(Some),
    })
    .with_context(|| path.display().to_string())?;
    if !unset.is_empty() && !is_check {
        context.out.note(&format!("Not set, so the stored values stay: {}", unset.join(", ")));
    }
    Ok(config)
}

fn lines(changes: &[ConfigChange]) -> Vec<String> {
    changes.iter().map(|change| format!("{} {}", change.action, change.item)).collect()
}

fn describe(response: &ApplyResponse) -> String {
    let mut lines = lines(&response.changes);
    if lines.is_empty() {
        lines.push("No changes".to_owned());
    }
    lines.extend(
        response
            .unlisted
            .iter()
            .map(|item| format!("keep {item}, which the file does not list; --prune deletes it")),
    );
    lines.extend(
        response
            .secrets
            .iter()
            .map(|(item, secret)| format!("Secret of the {item}, shown only now: {secret}")),
    );
    lines.join("\n")
}
