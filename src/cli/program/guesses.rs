//! Suggestions for an unknown command, by its meaning. Unlike an alias, a suggestion runs nothing,
//! so it may be wrong, and it promises nothing to scripts.

mod words;

use clap::Command;

use self::words::{PHRASES, VERBS};

/// Returns the command that the unknown `word` in `argv` probably means. `argv` must have been
/// reordered.
pub(super) fn meant(root: &Command, argv: &[String], word: &str) -> Option<String> {
    let mut group = root;
    let mut path = Vec::new();
    let mut rest = argv.iter().skip(1).peekable();
    while let Some(below) = rest.peek().and_then(|name| group.find_subcommand(name)) {
        path.push(below.get_name());
        group = below;
        rest.next();
    }
    let next = rest.skip_while(|arg| *arg != word).nth(1).map(String::as_str);
    let found = match path.is_empty() {
        true => reversed(root, word, next).or_else(|| first_word(root, word, next)),
        false => in_group(root, &path.join(" "), word),
    };
    found.or_else(|| in_only_group(root, word))
}

/// Finds `nodes list` for `list nodes`.
fn reversed(root: &Command, verb: &str, noun: Option<&str>) -> Option<String> {
    in_group(root, root.find_subcommand(noun?)?.get_name(), verb)
}

fn first_word(root: &Command, word: &str, next: Option<&str>) -> Option<String> {
    let command = phrase(root, "", word)?;
    let below = next.into_iter().chain(["list"]).find_map(|verb| in_group(root, command, verb));
    Some(below.unwrap_or_else(|| command.to_owned()))
}

/// Returns the command that a verb means in the group with this path.
fn in_group(root: &Command, path: &str, verb: &str) -> Option<String> {
    let group = find(root, path)?;
    let own = |name: &str| Some(format!("{path} {}", group.find_subcommand(name)?.get_name()));
    own(verb).or_else(|| phrase(root, path, verb).map(str::to_owned)).or_else(|| {
        let rows = VERBS.iter().filter(|(words, _)| words.contains(&verb));
        rows.flat_map(|(_, names)| *names).find_map(|name| own(name))
    })
}

/// Returns the full name of a subcommand that exactly one group has.
fn in_only_group(root: &Command, word: &str) -> Option<String> {
    let mut groups = root.get_subcommands().filter(|group| {
        !group.is_hide_set() && group.get_name() != "help" && group.find_subcommand(word).is_some()
    });
    let group = groups.next()?;
    groups.next().is_none().then(|| format!("{} {word}", group.get_name()))
}

/// The program without the server lacks some of the commands.
fn phrase(root: &Command, path: &str, word: &str) -> Option<&'static str> {
    let row = PHRASES.iter().find(|(group, words, _)| *group == path && words.contains(&word));
    row.map(|(_, _, command)| *command).filter(|command| find(root, command).is_some())
}

fn find<'a>(root: &'a Command, command: &str) -> Option<&'a Command> {
    let mut names = command.split_whitespace().take_while(|name| !name.starts_with('-'));
    names.try_fold(root, |parent, name| parent.find_subcommand(name))
}

#[cfg(test)]
mod tests {
    use super::super::{CommonCommand, tree};
    use super::*;

    #[test]
    fn every_phrase_is_unknown_and_means_a_command_with_its_flag() {
        let root = tree::<CommonCommand>("hydrascale");
        let needs_server = |path: &str| {
            ["backup", "cluster", "config", "doctor"].iter().any(|name| path.starts_with(name))
        };
        let mut failures = Vec::new();
        for (path, words, meant) in PHRASES {
            if needs_server(path) || needs_server(meant) {
                continue;
            }
            let group = find(&root, path).unwrap();
            let known = words.iter().filter(|word| group.find_subcommand(word).is_some());
            failures.extend(known.map(|word| format!("`{path} {word}` exists")));
            let flag = meant.split_once(" --").map(|(_, flag)| flag);
            let exists = find(&root, meant).is_some_and(|command| {
                flag.is_none() || command.get_arguments().any(|arg| arg.get_long() == flag)
            });
            failures.extend((!exists).then(|| format!("`{meant}` does not exist")));
        }
        assert!(failures.is_empty(), "{failures:#?}");
    }
}
