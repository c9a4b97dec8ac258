//! The help of `hydrascale`: commands in groups, and examples. Called as `headscale`, the program has
//! neither, and lists its tools for tests.

use clap::{Command, CommandFactory as _, Subcommand};

use super::{Cli, aliases, dry_run, global_flags, wait};

/// One command line on each line, without the name of the program.
pub const EXAMPLES: &str = include_str!("examples.txt");
/// Number of examples in the help of a command that has subcommands, each of another one.
const OVERVIEW_EXAMPLES_MAX: usize = 3;
const FIRST_EXAMPLES: [&str; 3] =
    ["login https://vpn.example.com", "status", "nodes list --user alice"];
/// Commands that only tests need.
const TEST_TOOLS: [&str; 2] = ["mockoidc", "debug create-node"];

/// Commands that only `help --all` lists. They keep their help, man pages and completion.
const LESS_COMMON: &[&str] = &[
    "agent",
    "api",
    "apply",
    "certificate",
    "completion",
    "config",
    "configtest",
    "connections",
    "credentials",
    "debug",
    "demo",
    "export",
    "federated-identities",
    "generate",
    "health",
    "import",
    "ingress",
    "inventories",
    "logout",
    "oauth-clients",
    "recorder",
    "reservations",
    "sessions",
    "stun",
    "switch",
    "version",
    "whoami",
];
/// Rules from which a reader can guess the subcommands.
const CONVENTIONS: &str = "\
Most resources have the subcommands list, show, create and delete. Other common subcommands:
  nodes     approve, expire, rename, move, tag, posture
  users     rename, suspend, restore, offboard, role set
  policy    get, edit, set, check, diff, explain, history, rollback
  routes    approve, revoke
  dns       add, get, set, profiles, reset
  access    request, approve, deny, grant, revoke, report, reviews
  cluster   status, join-token create, drain, replace, remove, upgrade

Names follow the subcommand, as in `nodes delete laptop phone`. Times look like 30d or 2027-01-31.
Add --dry-run to preview a change to a tailnet, and --tailnet NAME to select another tailnet.
Run `hydrascale help --all` for more commands, such as apply, inventories, sessions and api.
";

/// Titles of the groups of commands, each with its commands.
pub const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Tailnet",
        &[
            "nodes",
            "users",
            "groups",
            "policy",
            "access",
            "routes",
            "dns",
            "services",
            "settings",
            "inventories",
            "reservations",
            "apply",
            "undo",
        ],
    ),
    (
        "Logins and keys",
        &[
            "keys",
            "preauthkeys",
            "auth",
            "oidc",
            "apikeys",
            "oauth-clients",
            "federated-identities",
            "credentials",
        ],
    ),
    (
        "Monitoring",
        &["status", "audit", "connections", "sessions", "webhooks", "health", "doctor", "debug"],
    ),
    (
        "Cluster",
        &[
            "cluster",
            "tailnets",
            "certificate",
            "backup",
            "import",
            "export",
            "config",
            "configtest",
        ],
    ),
    ("Servers", &["setup", "serve", "ingress", "recorder", "agent", "stun", "demo"]),
    (
        "Login and tools",
        &["login", "switch", "logout", "whoami", "api", "generate", "completion", "version"],
    ),
];

/// Returns the command tree of the program with this name.
pub fn tree<C: Subcommand>(program: &'static str) -> Command {
    let root = wait::add_flag(dry_run::add_flag(aliases::add(Cli::<C>::command())))
        .name(program)
        .bin_name(program);
    if program == "headscale" {
        return root;
    }
    let examples = Vec::from_iter(EXAMPLES.lines());
    let root = global_flags::arrange(root)
        .mut_subcommands(|command| with_examples(command, "", &examples));
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}{CONVENTIONS}\nOptions:\n{{options}}{{after-help}}",
        groups(&root, LESS_COMMON)
    );
    root.version(env!("CARGO_PKG_VERSION"))
        .help_template(template)
        .after_help(examples_text(FIRST_EXAMPLES))
}

/// Returns the output of `help --all`.
pub(super) fn all_commands(root: &Command) -> String {
    format!("{}Run `{} COMMAND --help` for details.\n", groups(root, &[]), root.get_name())
}

/// Lists the commands of each group with their descriptions.
fn groups(root: &Command, omitted: &[&'static str]) -> String {
    let mut text = String::new();
    for (title, names) in GROUPS {
        let shown = names.iter().filter(|&name| !omitted.contains(name));
        let commands = Vec::from_iter(shown.filter_map(|name| listed(root, name)));
        if commands.is_empty() {
            continue;
        }
        text += &format!("{title}:\n");
        for command in commands {
            let about = command.get_about().map(ToString::to_string);
            text += &format!("  {:22}{}\n", command.get_name(), about.unwrap_or_default());
        }
        text.push('\n');
    }
    text
}

/// Returns the subcommand with this name if the help lists it.
fn listed<'a>(parent: &'a Command, name: &str) -> Option<&'a Command> {
    parent.find_subcommand(name).filter(|subcommand| !subcommand.is_hide_set())
}

/// Adds the examples to a command and its subcommands. `parents` are the words before it, each with a space,
/// and `candidates` are the examples that begin with those words.
fn with_examples(command: Command, parents: &str, candidates: &[&'static str]) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    if command.is_hide_set() || TEST_TOOLS.contains(&path.trim_end()) {
        return command.hide(true);
    }
    let own = candidates.iter().copied().filter(|line| begins_with(line, path.trim_end()));
    let own = Vec::from_iter(own);
    let mut examples = own.clone();
    if command.has_subcommands() {
        let next_word = |line: &&'static str| line.get(path.len()..)?.split(' ').next();
        examples.retain(|line| {
            next_word(line)
                .is_none_or(|word| word.starts_with('-') || listed(&command, word).is_some())
        });
        examples.dedup_by_key(|line| next_word(line));
        examples.truncate(OVERVIEW_EXAMPLES_MAX);
    }
    let command = command.mut_subcommands(|below| with_examples(below, &path, &own));
    match examples.is_empty() {
        true => command,
        false => command.after_help(examples_text(examples)),
    }
}

/// Returns true if `words` are the first whole words of a command line.
pub(super) fn begins_with(line: &str, words: &str) -> bool {
    line.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

fn examples_text<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    let lines = lines.into_iter().map(|line| format!("\n  hydrascale {line}"));
    format!("Examples:{}", String::from_iter(lines))
}
