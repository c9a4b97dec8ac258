//! Arguments that several commands share.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::client::WriteMode;

/// Flags accepted by every command.
#[derive(Clone, Debug, Default, Args)]
pub struct GlobalArgs {
    /// Configuration file [default: the first one found in /etc/hydrascale, /etc/headscale,
    /// ~/.hydrascale, ~/.headscale and .]
    #[arg(short, long, global = true, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Output format: json, json-line or yaml; the cli.output_form setting selects the
    /// schema [default: text and tables]
    #[arg(short, long, global = true, value_name = "FORMAT", value_parser = parse_format)]
    pub(super) output: Option<String>,
    /// Tailnet to which the command applies; `tailnets --help` describes it
    #[arg(long, global = true, hide = true, value_name = "NAME", value_parser = parse_tailnet)]
    pub tailnet: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long, global = true)]
    pub(super) yes: bool,
    /// Same as --yes, but also disconnects the clients of a replica that is being removed
    #[arg(long, global = true)]
    pub(super) force: bool,
    /// Print tables with all their columns, and do not wrap them on a terminal
    #[arg(long, global = true)]
    pub(super) wide: bool,
    /// Follows from `--dry-run`, `--yes`, `--force` and the terminal.
    #[arg(skip)]
    pub(super) write_mode: WriteMode,
    /// True if the command changes a tailnet.
    #[arg(skip)]
    pub(super) is_change: bool,
    /// True if the command reports whether its change has reached the nodes that must enforce it.
    #[arg(skip)]
    pub(super) reports_enforcers: bool,
    /// Longest wait for these nodes, from `--wait`.
    #[arg(skip)]
    pub(super) enforcers_wait: Option<Duration>,
}

impl GlobalArgs {
    pub(super) const fn skips_prompts(&self) -> bool {
        self.yes || self.force
    }
}

/// Name by which a group of commands was called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    /// `users` or `nodes`.
    Current,
    /// `namespaces` or `machines`, which headscale has removed: they print what version 0.22 printed.
    Old,
}

/// Value of a setting that is on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    /// Turn the setting on
    On,
    /// Turn the setting off
    Off,
}

impl Switch {
    pub(super) fn is_on(self) -> bool {
        self == Self::On
    }
}

/// Returns the values of a list argument, for which `""` is the empty list.
pub(super) fn without_empty(mut values: Vec<String>) -> Vec<String> {
    values.retain(|value| !value.is_empty());
    values
}

/// Accepts the name of a group with or without `group:`.
pub(super) fn parse_group(text: &str) -> Result<String, Infallible> {
    Ok(format!("group:{}", text.strip_prefix("group:").unwrap_or(text)))
}

/// Value of `--output` that names no format.
#[derive(Debug, thiserror::Error)]
#[error("must be json, json-line or yaml")]
struct UnknownFormat;

fn parse_format(text: &str) -> Result<String, UnknownFormat> {
    match text {
        "" | "json" | "json-line" | "yaml" => Ok(text.to_owned()),
        _ => Err(UnknownFormat),
    }
}

/// Value of `--tailnet` that cannot be part of a URL.
#[derive(Debug, thiserror::Error)]
#[error("must be the name of a tailnet, as `tailnets list` shows it")]
struct InvalidTailnet;

fn parse_tailnet(text: &str) -> Result<String, InvalidTailnet> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.'));
    match is_plain && text.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        true => Ok(text.to_owned()),
        false => Err(InvalidTailnet),
    }
}
