//! Arguments that several commands share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use hydrascale_config::parse_prometheus_duration;

/// Flags accepted by every command.
#[derive(Clone, Debug, Args)]
pub(super) struct GlobalArgs {
    /// Configuration file [default: the first one found in /etc/hydrascale, /etc/headscale,
    /// ~/.hydrascale, ~/.headscale and .]
    #[arg(short, long, global = true, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// Output format: json, json-line or yaml, in the form of the headscale version that
    /// cli.output_form names [default: text and tables]
    #[arg(short, long, global = true, value_name = "FORMAT", value_parser = parse_format)]
    pub(super) output: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, global = true)]
    pub(super) force: bool,
}

/// Name by which a group of commands was called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spelling {
    /// `users` or `nodes`.
    Current,
    /// `namespaces` or `machines`, which headscale has removed: the output is that of 0.22.
    Old,
}

fn parse_format(text: &str) -> Result<String, String> {
    match text {
        "" | "json" | "json-line" | "yaml" => Ok(text.to_owned()),
        _ => Err("must be json, json-line or yaml".to_owned()),
    }
}

/// Options of commands that may create a new cluster.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct NewTailnetArgs {
    /// Start with an empty tailnet instead of importing headscale's database, and accept settings
    /// that are not supported; no effect on a replica with data
    #[arg(long)]
    pub(super) new_tailnet: bool,
}

/// Options of the demonstration cluster.
#[derive(Clone, Debug, Args)]
pub struct DemoArgs {
    /// Number of replicas, 1 to 7; each is a separate process
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub replicas: u8,
    /// Listen address for clients; connections are distributed over all replicas
    #[arg(long, default_value = "127.0.0.1:8080", value_name = "ADDR")]
    pub listen_addr: SocketAddr,
    /// Folder for the replicas' data [default: a temporary folder, deleted at exit]
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: Option<PathBuf>,
}

/// Parses a duration such as 90d or 1h30m.
pub(super) fn parse_duration(text: &str) -> Result<Duration, String> {
    parse_prometheus_duration(text).map_err(|error| error.to_string())
}
