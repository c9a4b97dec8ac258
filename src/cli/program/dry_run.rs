//! The flag `--dry-run`, which every command that changes a tailnet gets. The API client implements
//! it. Other commands refuse it as an unknown argument, unless they declare their own.

use clap::{Arg, ArgAction, ArgMatches, Command};
use hydrascale_config::OutputForm;

use crate::client::WriteMode;
use crate::{ClientError, Output, Value};

const FLAG: &str = "dry-run";

/// Commands that manage a tailnet through the API, and write nothing on this host.
pub(crate) const TAILNET_COMMANDS: &[&str] = &[
    "access",
    "apikeys",
    "apply",
    "auth",
    "connections",
    "credentials",
    "debug",
    "dns",
    "federated-identities",
    "inventories",
    "machines",
    "namespaces",
    "nodes",
    "oauth-clients",
    "policy",
    "preauthkeys",
    "reservations",
    "routes",
    "services",
    "settings",
    "tailnets",
    "undo",
    "users",
    "webhooks",
];

/// Their subcommands that leave the tailnet as it is, or whose effect comes from a later poll.
const READS: &[&str] = &[
    "access",
    "check",
    "deleted",
    "diff",
    "explain",
    "export",
    "get",
    "history",
    "hosts",
    "list",
    "list-routes",
    "log-level",
    "ping",
    "prefs",
    "preview",
    "report",
    "reserved",
    "serials",
    "settings",
    "show",
    "sockstats",
    "status",
    "sync",
    "test",
];

/// Adds the flag to the commands that change a tailnet.
pub(super) fn add_flag(root: Command) -> Command {
    root.mut_subcommands(|command| match command.get_name() {
        // The identity provider belongs to the cluster.
        "oidc" => command.mut_subcommand("grace", add_to_writes),
        "audit" => command.mut_subcommand("streams", add_to_writes),
        name if TAILNET_COMMANDS.contains(&name) => add_to_writes(command),
        _ => command,
    })
}

fn add_to_writes(command: Command) -> Command {
    if command.has_subcommands() {
        return command.mut_subcommands(add_to_writes);
    }
    if READS.contains(&command.get_name()) {
        return command;
    }
    let help = "Show the effects of the command, and change nothing";
    command.arg(Arg::new(FLAG).long(FLAG).action(ArgAction::SetTrue).help(help))
}

/// Returns true if the command has got the flag.
pub(super) fn has_flag(command: &Command) -> bool {
    command.get_arguments().any(|arg| arg.get_id() == FLAG)
}

/// Returns true if the parsed command changes a tailnet.
pub(super) fn is_change(matches: &ArgMatches) -> bool {
    write_mode(matches, true) != WriteMode::Send
}

/// Returns what the client does with the write of the parsed command.
pub(super) fn write_mode(matches: &ArgMatches, can_ask: bool) -> WriteMode {
    if let Some((_, subcommand)) = matches.subcommand() {
        return write_mode(subcommand, can_ask);
    }
    match matches.try_get_one::<bool>(FLAG) {
        Ok(Some(true)) => WriteMode::DryRun,
        Ok(Some(false)) if can_ask => WriteMode::Ask,
        Ok(_) | Err(_) => WriteMode::Send,
    }
}

/// Prints the result of a command that the client has stopped before its write, and returns any
/// other error.
pub(crate) fn print_if_stopped(error: anyhow::Error, out: &mut Output<'_>) -> anyhow::Result<()> {
    if let Some(ClientError::Previewed { text, dry_run }) = error.downcast_ref() {
        out.set_form(OutputForm::RestApi);
        return out.result(&format!("{text}\n\nDry run: nothing was changed."), dry_run);
    }
    if let Some(ClientError::Declined(result)) = error.downcast_ref() {
        return out.result(result, &Value::object(&[("Result", result.as_str())]));
    }
    Err(error)
}
