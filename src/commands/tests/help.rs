//! Groups and examples in the help.

use std::collections::BTreeSet;

use clap::Command;
use hydrascale_cli::program::{EXAMPLES, GROUPS, tree};

use super::forms::Replica;
use super::{call, environment, start_replica};

fn listed(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set())
}

#[test]
fn the_help_lists_at_most_25_commands_and_leads_to_the_others() {
    let root = tree::<crate::Command>("hydrascale");
    let print = |line| call(&environment(&[]), line, "").1;
    let count = |help: &str| {
        let entries = listed(&root).map(|command| format!("\n  {:22}", command.get_name()));
        entries.filter(|entry| help.contains(entry.as_str())).count()
    };
    let help = print("hydrascale --help");
    assert!(count(&help) <= 25 && help.contains("hydrascale help --all"), "{help}");
    assert_eq!(count(&print("hydrascale help --all")), listed(&root).count());
}

#[test]
fn every_listed_command_is_in_one_group() {
    let root = tree::<crate::Command>("hydrascale");
    let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| *names).copied());
    grouped.sort_unstable();
    let listed = BTreeSet::from_iter(listed(&root).map(Command::get_name));
    assert_eq!(grouped, Vec::from_iter(listed));
}

#[test]
fn every_listed_command_has_an_example_and_every_example_is_valid() {
    let mut root = tree::<crate::Command>("hydrascale");
    let mut open = vec![&root];
    while let Some(command) = open.pop() {
        assert!(command.get_after_help().is_some(), "{}", command.get_name());
        open.extend(listed(command));
    }
    for line in EXAMPLES.lines() {
        let words = std::iter::once("hydrascale").chain(line.split(' '));
        let parsed = root.try_get_matches_from_mut(words);
        assert!(parsed.is_ok(), "{line}: {parsed:?}");
    }
}

#[test]
fn only_headscale_lists_the_tools_for_tests_and_has_no_flag_for_the_version() {
    let print = |line| call(&environment(&[]), line, "").1;
    assert!(print("headscale --help").contains("mockoidc"));
    assert!(!print("hydrascale --help").contains("mockoidc"));
    assert_eq!(print("headscale --version"), "");
    let version = format!("hydrascale {}\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(print("hydrascale --version"), version);
}

#[test]
fn a_shell_completes_the_names_of_nodes_and_users() {
    let replica = Replica::start(start_replica);
    let socket = replica.environment.variable("HEADSCALE_UNIX_SOCKET").unwrap();
    let variables = [("HEADSCALE_UNIX_SOCKET", socket), ("_HYDRASCALE_COMPLETE", "fish")];
    for (line, expected) in [
        ("nodes show pr", "printer\n"),
        ("nodes posture list -i p", "printer\n"),
        ("users suspend c", "carol\n"),
        ("preauthkeys create --user c", "carol\n"),
        ("users create c", ""),
    ] {
        let line = format!("hydrascale -- hydrascale {line}");
        assert_eq!(call(&environment(&variables), &line, "").1, expected, "{line}");
    }
}

#[test]
fn the_help_has_the_own_flags_first_and_only_the_global_flags_that_matter() {
    for (command, expected) in [
        ("audit list", "--config --output --wide"),
        ("audit export", "--config"),
        ("nodes delete", "--config --output --yes"),
        ("cluster remove", "--config --output --yes --force"),
        ("users", "--config --output"),
        ("serve", "--config"),
        ("completion", ""),
    ] {
        let help = call(&environment(&[]), &format!("hydrascale {command} --help"), "").1;
        let (own, global) = help.split_once("Global options:").unwrap_or((&help, ""));
        let flags = |text: &str| {
            let lines = text.lines().map(str::trim).filter(|line| line.starts_with('-'));
            let names =
                lines.filter_map(|line| line.split(' ').find(|word| word.starts_with("--")));
            Vec::from_iter(names).join(" ")
        };
        assert_eq!(flags(global), expected, "{help}");
        assert!(!flags(own).contains("--config") && !flags(own).contains("--force"), "{help}");
    }
}

#[test]
fn a_global_flag_that_the_help_omits_is_still_accepted() {
    let replica = Replica::start(start_replica);
    let line = "hydrascale --force users --wide list --yes -o json-line";
    let (code, out, err) = call(&replica.environment, line, "");
    assert!(code == 0 && out.starts_with("[{"), "{out}{err}");
}
