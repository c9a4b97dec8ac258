//! The flag `--wait` of the commands that can take access away.

use std::time::Duration;

use clap::{Arg, ArgMatches, Command};

use crate::enforcement::{DEFAULT_WAIT, parse_wait};

/// Differs from the name of the flag, which other commands use for other purposes.
const ID: &str = "enforcers-wait";

/// Commands that can take access away.
const REVOKING: &[&str] = &[
    "access groups delete",
    "access groups set",
    "access reviews apply",
    "access revoke",
    "credentials revoke",
    "nodes approve-routes",
    "nodes attributes set",
    "nodes attributes unset",
    "nodes delete",
    "nodes expire",
    "nodes move",
    "nodes posture set",
    "nodes posture unset",
    "nodes prune",
    "nodes tag",
    "oidc grace end",
    "policy edit",
    "policy rollback",
    "policy set",
    "routes delete",
    "routes revoke",
    "services delete",
    "services refuse",
    "services reset",
    "undo",
    "users delete",
    "users offboard",
    "users rename",
    "users role set",
    "users suspend",
];

/// Adds the flag to these commands.
pub(super) fn add_flag(root: Command) -> Command {
    root.mut_subcommands(|command| add_below("", command))
}

fn add_below(parents: &str, command: Command) -> Command {
    let path = format!("{parents}{}", command.get_name());
    if !REVOKING.contains(&path.as_str()) {
        return command.mut_subcommands(|child| add_below(&format!("{path} "), child));
    }
    let help = format!(
        "Wait until the connected nodes that must enforce the change have received it, and fail \
         after this time [without a value: {DEFAULT_WAIT}]"
    );
    let flag = Arg::new(ID)
        .long("wait")
        .value_name("DURATION")
        .num_args(0..=1)
        .default_missing_value(DEFAULT_WAIT)
        .value_parser(parse_wait)
        .help(help);
    command.arg(flag)
}

/// Returns true if the parsed command has the flag.
pub(super) fn is_offered(matches: &ArgMatches) -> bool {
    let levels = std::iter::successors(matches.subcommand(), |(_, parent)| parent.subcommand());
    REVOKING.contains(&Vec::from_iter(levels.map(|(name, _)| name)).join(" ").as_str())
}

/// Returns the value of the flag, if it was given.
pub(super) fn value(matches: &ArgMatches) -> Option<Duration> {
    match matches.subcommand() {
        Some((_, subcommand)) => value(subcommand),
        None => matches.try_get_one::<Duration>(ID).ok().flatten().copied(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::{CommonCommand, tree};

    #[test]
    fn each_listed_command_exists_and_has_the_flag() {
        let root = tree::<CommonCommand>("hydrascale");
        for path in REVOKING {
            let command =
                path.split(' ').try_fold(&root, |parent, name| parent.find_subcommand(name));
            assert!(command.unwrap().get_arguments().any(|arg| arg.get_id() == ID), "{path}");
        }
    }
}
