//! The global flags in the help. Every command accepts all of them, because scripts pass the same
//! flags to each command. Its help lists only those with an effect, after its own flags.

use clap::{Arg, Command};

use super::dry_run;
use super::help::begins_with;

const HEADING: &str = "Global options";

/// Commands that read no configuration file. In all lists, a group stands for its commands.
const WITHOUT_CONFIG: &[&str] =
    &["agent", "completion", "demo", "generate", "ingress", "recorder", "stun"];
/// Commands whose result has only one format.
const WITHOUT_OUTPUT: &[&str] = &[
    "agent",
    "audit export",
    "completion",
    "demo",
    "ingress",
    "policy get",
    "recorder",
    "serve",
    "sessions play",
    "stun",
];
/// Commands that ask a question, beside those that change a tailnet.
const ASKING: &[&str] = &[
    "backup create",
    "backup restore-tailnet",
    "certificate disable",
    "cluster convert",
    "cluster keep",
    "cluster leave",
    "cluster recover",
    "cluster remove",
    "cluster replace",
    "cluster reset-time",
    "cluster upgrade finalize",
    "import headscale",
    "oidc remove",
    "oidc set",
    "setup",
];
/// Commands for which `--force` does more than `--yes`.
const FORCEABLE: &[&str] = &["cluster leave", "cluster remove", "cluster replace"];
/// Subcommands that print a table in every group.
const TABLE_VERBS: &[&str] = &["deleted", "history", "hosts", "list", "list-routes", "reserved"];
/// Other commands that print a table.
const WITH_TABLES: &[&str] = &[
    "access report",
    "access reviews show",
    "audit verify",
    "cluster conflicts",
    "cluster reset-time",
    "cluster status",
    "connections status",
    "credentials revoke",
    "credentials show",
    "dns get",
    "dns settings",
    "nodes posture import",
    "nodes posture serials",
    "nodes prune",
    "nodes update",
    "policy access",
    "settings get",
    "settings reset",
    "settings set",
    "settings show",
    "switch",
    "users link",
    "users offboard",
    "users show",
];

/// Gives each command its own copy of the global flags, which clap then leaves in place.
pub(super) fn arrange(root: Command) -> Command {
    let flags = Vec::from_iter(root.get_arguments().filter(|arg| arg.is_global_set()).cloned());
    root.mut_subcommands(|command| add_below(command, "", &flags))
        .mut_arg("force", |force| force.hide(true))
}

fn add_below(mut command: Command, parents: &str, flags: &[Arg]) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    for flag in flags {
        if command.get_arguments().all(|own| own.get_id() != flag.get_id()) {
            let is_hidden = flag.is_hide_set() || !affects(flag, &command, &path);
            command = command.arg(flag.clone().help_heading(HEADING).hide(is_hidden));
        }
    }
    command.mut_subcommands(|below| add_below(below, &path, flags))
}

/// `path` is the full name of the command, with a space at its end.
fn affects(flag: &Arg, command: &Command, path: &str) -> bool {
    let is_in = |list: &[&str]| list.iter().any(|name| begins_with(path, name));
    match flag.get_id().as_str() {
        "config" => !is_in(WITHOUT_CONFIG),
        "output" => !is_in(WITHOUT_OUTPUT),
        "yes" => dry_run::has_flag(command) || is_in(ASKING),
        "force" => is_in(FORCEABLE),
        "wide" => TABLE_VERBS.contains(&command.get_name()) || is_in(WITH_TABLES),
        _ => true,
    }
}
