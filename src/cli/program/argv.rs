//! Rewrites the arguments that headscale's command line accepts and clap does not: flags before
//! their command, as in `headscale -u NAME nodes register --key K`, and switches with a value, as in
//! `--reusable=true`.

use clap::Command;
use hydrascale_types::parse_go_bool;

use crate::Format;

/// Kinds of flags, by the value that follows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arity {
    Switch,
    Value,
    /// Some commands define the flag with a value, others without.
    Either,
}

/// Moves flags that precede a command behind it. `root` must have been built.
pub fn reorder(root: &Command, argv: &[String]) -> Vec<String> {
    let mut args = argv.iter().cloned();
    let mut words: Vec<String> = args.next().into_iter().collect();
    let mut flags = Vec::new();
    let mut command = root;
    let mut args = args.peekable();
    while command.has_subcommands() {
        let Some(arg) = args.next() else { break };
        if arg == "--" {
            flags.push(arg);
            break;
        }
        if is_flag(&arg) {
            let value = match arity(command, &arg) {
                Some(Arity::Value) => true,
                Some(Arity::Either) => {
                    args.peek().is_some_and(|next| command.find_subcommand(next).is_none())
                }
                Some(Arity::Switch) | None => false,
            };
            flags.push(arg);
            flags.extend(args.next_if(|_| value));
            continue;
        }
        let Some(sub) = command.find_subcommand(&arg) else {
            flags.push(arg);
            break;
        };
        words.push(arg);
        command = sub;
    }
    words.extend(flags);
    words.extend(args);
    words
}

/// Replaces `api` by `apikeys`, as in headscale, if a subcommand of `apikeys` follows. `argv` must
/// have been reordered.
pub(super) fn resolve_api_alias(root: &Command, argv: Vec<String>) -> Vec<String> {
    // In `api -X delete PATH`, the method is not a subcommand.
    let has_method = argv.iter().any(|arg| arg == "-X" || arg == "--method");
    if has_method || argv.get(1).is_none_or(|word| word != "api") {
        return argv;
    }
    let mut aliased = argv.clone();
    aliased[1] = "apikeys".to_owned();
    let aliased = reorder(root, &aliased);
    let group = root.find_subcommand("apikeys");
    let subcommand = aliased.get(2).and_then(|word| group?.find_subcommand(word));
    if subcommand.is_some() { aliased } else { argv }
}

/// Replaces `--switch=true` by `--switch`, and removes `--switch=false` with the earlier uses of the
/// switch. `argv` must have been reordered.
pub(super) fn resolve_switches(root: &Command, argv: Vec<String>) -> Vec<String> {
    let mut command = root;
    for word in argv.iter().skip(1) {
        let Some(sub) = command.find_subcommand(word) else {
            break;
        };
        command = sub;
    }
    let is_switch = |flag: &str| is_flag(flag) && arity(command, flag) == Some(Arity::Switch);
    let mut resolved: Vec<String> = Vec::new();
    let mut args = argv.into_iter();
    while let Some(arg) = args.next() {
        let switch = arg.split_once('=').filter(|(flag, _)| is_switch(flag));
        match switch.map(|(flag, value)| (flag, parse_go_bool(value))) {
            Some((flag, Some(true))) => resolved.push(flag.to_owned()),
            Some((flag, Some(false))) => resolved.retain(|earlier| earlier != flag),
            None if arg == "--" => resolved.extend([arg].into_iter().chain(&mut args)),
            Some(_) | None => resolved.push(arg),
        }
    }
    resolved
}

/// Returns the output format of the last `-o`, even if other arguments are invalid.
pub(super) fn output_format(argv: &[String]) -> Format {
    let mut format = Format::Human;
    let mut args = argv.iter().skip(1);
    while let Some(arg) = args.next() {
        let value = match arg.as_str() {
            "--" => break,
            "-o" | "--output" => args.next().map(String::as_str),
            _ => arg
                .strip_prefix("--output=")
                .or_else(|| arg.strip_prefix("-o").map(|rest| rest.trim_start_matches('='))),
        };
        if let Some(value) = value {
            format = Format::parse(value);
        }
    }
    format
}

fn is_flag(arg: &str) -> bool {
    arg.len() > 1 && arg.starts_with('-')
}

/// Returns the kind of a flag in `command` and all its subcommands; `None` if the value is attached
/// to the flag or no command defines it.
fn arity(command: &Command, arg: &str) -> Option<Arity> {
    let (long, short) = match arg.strip_prefix("--") {
        Some(long) if !long.contains('=') => (Some(long), None),
        Some(_) => return None,
        None => {
            let mut letters = arg.chars().skip(1);
            let short = letters.next()?;
            if letters.next().is_some() {
                return None;
            }
            (None, Some(short))
        }
    };
    let own = command
        .get_arguments()
        .filter(|flag| {
            let longs =
                flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
            let shorts = flag
                .get_short()
                .into_iter()
                .chain(flag.get_all_short_aliases().unwrap_or_default());
            long.is_some_and(|name| longs.into_iter().any(|other| other == name))
                || short.is_some_and(|letter| shorts.into_iter().any(|other| other == letter))
        })
        .map(|flag| if flag.get_action().takes_values() { Arity::Value } else { Arity::Switch });
    let below = command.get_subcommands().filter_map(|sub| arity(sub, arg));
    own.chain(below).reduce(|left, right| if left == right { left } else { Arity::Either })
}

#[cfg(test)]
mod tests {
    use super::super::{CommonCommand, tree};
    use super::*;

    fn reordered(line: &str) -> String {
        let mut command = tree::<CommonCommand>("headscale");
        command.build();
        let argv: Vec<String> = line.split(' ').map(str::to_owned).collect();
        resolve_switches(&command, reorder(&command, &argv)).join(" ")
    }

    #[test]
    fn leaf_flags_move_behind_the_words() {
        for (given, expected) in [
            ("h -u alice nodes register --key k", "h nodes register -u alice --key k"),
            ("h -n guest node ls -t", "h node ls -n guest -t"),
            ("h nodes -o json list", "h nodes list -o json"),
            ("h -uNAME nodes ls", "h nodes ls -uNAME"),
            ("h --user=a --force nodes ls", "h nodes ls --user=a --force"),
            ("h preauthkeys -u 1 create --reusable", "h preauthkeys create -u 1 --reusable"),
            ("h users create -d x bob", "h users create -d x bob"),
            ("h -d nodes expire -i 1", "h nodes expire -d -i 1"),
            ("h --unknown nodes ls", "h nodes ls --unknown"),
            ("h nonsense -o json", "h nonsense -o json"),
            ("h", "h"),
        ] {
            assert_eq!(reordered(given), expected, "{given}");
        }
    }

    #[test]
    fn switches_take_the_boolean_values_of_go() {
        for (given, expected) in [
            ("h pre c --reusable=true --ephemeral=0", "h pre c --reusable"),
            ("h --force nodes del --force=false", "h nodes del"),
            ("h -d=T nodes expire", "h nodes expire -d"),
            ("h users create -d=true a=1", "h users create -d=true a=1"),
            ("h pre c --reusable=maybe", "h pre c --reusable=maybe"),
            ("h users c -- --force=true", "h users c -- --force=true"),
        ] {
            assert_eq!(reordered(given), expected, "{given}");
        }
    }

    #[test]
    fn the_output_format_is_found_in_every_spelling() {
        let format = |line: &str| {
            let argv: Vec<String> = line.split(' ').map(str::to_owned).collect();
            output_format(&argv)
        };
        assert_eq!(format("h users ls -o json"), Format::Json);
        assert_eq!(format("h -oyaml users"), Format::Yaml);
        assert_eq!(format("h users --output=json-line"), Format::JsonLine);
        assert_eq!(format("h -o json users ls -o yaml"), Format::Yaml);
        assert_eq!(format("h users ls"), Format::Human);
        assert_eq!(format("h users -- -o json"), Format::Human);
    }

    proptest::proptest! {
        #[test]
        fn no_arguments_panic_and_none_are_lost(
            argv in proptest::collection::vec("(-{0,2}[a-z]{0,6}=?|nodes|users|list|--)", 0..8)
        ) {
            let mut command = tree::<CommonCommand>("headscale");
            command.build();
            let mut got = reorder(&command, &argv);
            let mut expected = argv;
            got.sort();
            expected.sort();
            proptest::prop_assert_eq!(got, expected);
        }
    }
}
