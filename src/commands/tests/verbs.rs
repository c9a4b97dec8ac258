//! Rules that make commands predictable: the same verbs, names as arguments, several targets, and
//! one syntax for times.

use std::any::TypeId;
use std::time::Duration;

use clap::{Arg, ArgAction, Command};
use hydrascale_cli::program::tree;
use hydrascale_types::Timestamp;

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, serve};

/// Verbs that take one or more names.
const TARGET_VERBS: [&str; 7] =
    ["approve", "delete", "expire", "release", "revoke", "suspend", "unset"];
/// Commands whose second argument narrows the first one.
const ONE_TARGET: [&str; 1] = ["services approve"];
/// Flags for a length of time without a fixed start, which a date cannot express.
const LENGTHS: [&str; 6] = ["for", "idle-limit", "max", "timeout", "to", "wait"];

/// Fails with the problems that `check` finds in all listed commands.
fn check_tree(check: impl Fn(&str, &Command) -> Vec<String>) {
    let root = tree::<crate::Command>("hydrascale");
    let mut open = vec![(String::new(), &root)];
    let mut problems = Vec::new();
    while let Some((parents, parent)) = open.pop() {
        for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
            let path = format!("{parents}{}", command.get_name());
            problems.extend(check(&path, command).iter().map(|text| format!("{path}: {text}")));
            open.push((format!("{path} "), command));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

fn takes_names(command: &Command) -> bool {
    command.get_positionals().any(|arg| matches!(arg.get_action(), ArgAction::Append))
}

fn start() -> Replica {
    Replica::start(async |socket| serve(office().await, socket))
}

#[test]
fn every_resource_that_can_be_created_has_the_same_verbs() {
    check_tree(|path, command| {
        // Backups are files.
        if command.find_subcommand("create").is_none() || path == "backup" {
            return Vec::new();
        }
        let mut missing = vec!["list", "ls", "show", "get", "add", "delete", "remove", "rm"];
        missing.retain(|verb| command.find_subcommand(verb).is_none());
        if !command.find_subcommand("show").is_some_and(takes_names) {
            missing.push("show NAME...");
        }
        missing.iter().map(|verb| format!("has no `{verb}`")).collect()
    });
}

#[test]
fn every_plural_resource_also_has_a_singular_name() {
    check_tree(|path, command| {
        let singular = path.replace("ies", "ys");
        let singular = singular.strip_suffix('s').filter(|name| {
            command.has_subcommands() && !name.contains(' ') && !matches!(path, "access" | "dns")
        });
        let missing = singular.filter(|name| command.get_all_aliases().all(|alias| alias != *name));
        Vec::from_iter(missing.map(|name| format!("has no alias `{name}`")))
    });
}

#[test]
fn every_verb_with_a_target_takes_several_names() {
    check_tree(|path, command| {
        let has_targets = TARGET_VERBS.contains(&command.get_name()) && !ONE_TARGET.contains(&path);
        Vec::from_iter((has_targets && !takes_names(command)).then(|| "needs NAME...".to_owned()))
    });
}

#[test]
fn every_time_argument_has_the_same_syntax() {
    check_tree(|path, command| {
        // Services have short periods, in the syntax of the configuration file.
        if matches!(path, "agent" | "recorder") {
            return Vec::new();
        }
        let refused = command.get_arguments().filter(|arg| is_time(arg) && !has_time_syntax(arg));
        refused.map(|arg| format!("{} needs a parser from time.rs", arg.get_id())).collect()
    });
}

fn is_time(arg: &Arg) -> bool {
    let parsed = arg.get_value_parser().type_id();
    parsed == TypeId::of::<Duration>() || parsed == TypeId::of::<Timestamp>()
}

fn has_time_syntax(arg: &Arg) -> bool {
    let accepts = |text: &str| {
        let value = Arg::new("value").value_parser(arg.get_value_parser().clone());
        Command::new("test").arg(value).try_get_matches_from(["test", text]).is_ok()
    };
    let accepts_dates = |day: &str| accepts(day) && accepts(&format!("{day}T09:30:00Z"));
    let is_length = arg.get_long().is_some_and(|name| LENGTHS.contains(&name));
    accepts("30d")
        && accepts("1.5h")
        && (is_length || accepts_dates("2001-01-31") || accepts_dates("2999-01-31"))
}

#[test]
fn guessed_commands_work_as_typed() {
    let replica = start();
    let mut failures = Vec::new();
    for (line, expected) in [
        ("users show alice", "group:eng"),
        ("user get alice", "laptop"),
        ("nodes show laptop --wide", "alice"),
        ("users set-role bob admin", "admin"),
        ("users list --group leads", "bob"),
        ("access grant bob prod --duration 30m --reason on-call", "group:prod"),
        ("groups members prod", "temporary access"),
        ("nodes expire laptop -e 30d", "Key expiry: never -> 2"),
        ("nodes posture set laptop custom:score -1", "custom:score set to -1"),
        ("nodes posture set laptop custom:score=2", "custom:score set to 2"),
        ("nodes posture set -i laptop custom:score -3", "custom:score set to -3"),
        ("nodes tag db-1 web-1 tag:ci", "web-1:\n  Tags: added tag:ci"),
        ("routes approve 10.1.0.0/16 --node router", "Approved route 10.1.0.0/16 on node router"),
        ("dns records add wiki.example.com 100.64.0.9", "wiki.example.com"),
        ("service add shop", "Created service svc:shop"),
        ("apikeys new ci --expires 30d", "hskey-api-"),
        ("apikeys revoke ci", "Expired API key hskey-api-"),
        ("node rm laptop phone -y", "Deleted node laptop\n\nDeleted node phone"),
        ("audit list --since 2025-06-15 --wide", "node.delete"),
    ] {
        match run(&replica, line) {
            Ok(out) if out.contains(expected) => {}
            result => failures.push(format!("{line}: {result:?}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_typo_in_one_name_deletes_no_node() {
    let replica = start();
    assert!(run(&replica, "nodes delete laptop phoen").unwrap_err().contains("\"phoen\""));
    run(&replica, "nodes delete laptop 99").unwrap_err();
    run(&replica, "nodes delete laptop phoen --stolen").unwrap_err();
    run(&replica, "nodes show laptop").unwrap();
}

#[test]
fn a_description_does_not_select_the_key_of_another_user() {
    let replica = start();
    run(&replica, "preauthkeys create --user bob --description onboarding").unwrap();
    let error = run(&replica, "preauthkeys delete --user alice onboarding").unwrap_err();
    assert!(error.contains("no pre-auth key matches"), "{error}");
    run(&replica, "preauthkeys delete --user bob onboarding").unwrap();
}

#[test]
fn an_error_says_at_which_target_the_command_stopped() {
    let error = run(&start(), "nodes show laptop phoen").unwrap_err();
    assert!(error.contains("stopped at target 2 of 2 (phoen)"), "{error}");
}

#[test]
fn no_user_is_deleted_if_one_of_them_owns_a_node() {
    let replica = start();
    for line in ["users delete frank alice", "users delete alice --dry-run"] {
        let error = run(&replica, line).unwrap_err();
        assert!(error.contains("`nodes move`"), "{error}");
    }
    run(&replica, "users show frank").unwrap();
}

#[test]
fn each_target_gets_its_own_preview_and_question() {
    let replica = start();
    let previews = run(&replica, "nodes delete laptop phone --dry-run").unwrap();
    assert_eq!(previews.matches("nothing was changed").count(), 2, "{previews}");
    let (_, out, err) =
        call(&replica.environment, "hydrascale nodes delete laptop phone", "n\ny\n");
    assert_eq!(err, "Delete node laptop? [y/n] Delete node phone? [y/n] ");
    assert_eq!(out, "Node not deleted\n\nDeleted node phone\n");
}

#[test]
fn a_key_that_is_named_twice_is_deleted_once() {
    let replica = start();
    run(&replica, "apikeys new ci").unwrap();
    let text = run(&replica, "apikeys delete ci ci").unwrap();
    assert_eq!(text.matches("Deleted API key").count(), 1, "{text}");
}

#[test]
fn dns_records_are_deleted_by_several_names_or_by_name_and_value() {
    let replica = start();
    for record in ["a.test 10.0.0.1", "a.test 10.0.0.2", "b.test 10.0.0.3", "c.test b"] {
        run(&replica, &format!("dns add {record}")).unwrap();
    }
    for refused in ["a.test typo.test", "a.test 10.0.0.1 10.0.0.2", "c.test b.test"] {
        run(&replica, &format!("dns delete {refused}")).unwrap_err();
    }
    for (arguments, left) in [("a.test 10.0.0.1", 3), ("a.test b.test", 1), ("c.test b", 0)] {
        run(&replica, &format!("dns delete {arguments}")).unwrap();
        let list = run(&replica, "dns list").unwrap();
        assert_eq!(list.matches("| api").count(), left, "{list}");
    }
}
