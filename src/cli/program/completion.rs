//! Completion in a shell. The script of `hydrascale` calls the program for each word, so that it can
//! offer the names of nodes and users; the script of `headscale` has only commands and flags.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, Command};
use clap_complete::env::Shells;
use clap_complete::{ArgValueCandidates, CompletionCandidate, Shell};
use hydrascale_config::Environment;

use crate::{Names, Output};

/// Variable in which the script names its shell.
const SHELL_VARIABLE: &str = "_HYDRASCALE_COMPLETE";
/// Longest time for which a shell waits for names.
const NAMES_TIMEOUT: Duration = Duration::from_secs(2);

/// Prints the script for a shell.
pub(super) fn script(
    shell: Shell,
    command: &mut Command,
    out: &mut Output<'_>,
) -> anyhow::Result<()> {
    let name = command.get_name().to_owned();
    let shells = Shells::builtins();
    let mut script = Vec::new();
    match shells.completer(&shell.to_string()).filter(|_| name != "headscale") {
        Some(shell) => {
            shell.write_registration(SHELL_VARIABLE, &name, &name, &name, &mut script)?
        }
        None => clap_complete::generate(shell, command, name, &mut script),
    }
    out.bytes(&script)
}

/// Returns the shell and the words of its line if the script has called the program.
pub(super) fn request<'a>(
    argv: &'a [String],
    environment: &'a Environment,
) -> Option<(&'a str, &'a [String])> {
    let [_, separator, words @ ..] = argv else {
        return None;
    };
    let shell = environment.variable(SHELL_VARIABLE)?;
    (separator == "--").then_some((shell, words))
}

/// Prints the candidates for a word of the line.
pub(super) fn answer(
    tree: Command,
    shell: &str,
    words: &[String],
    environment: &Environment,
    out: &mut Output<'_>,
) -> anyhow::Result<()> {
    let shells = Shells::builtins();
    let completer = shells
        .completer(shell)
        .with_context(|| format!("{SHELL_VARIABLE} names no shell: {shell:?}"))?;
    let mut command = with_names(tree, &Source::of(words, environment));
    command.build();
    let words = words.iter().map(OsString::from).collect();
    let dir = std::env::current_dir().ok();
    let mut candidates = Vec::new();
    completer.write_complete(&mut command, words, dir.as_deref(), &mut candidates)?;
    out.bytes(&candidates)
}

/// Settings with which the command on the line would call the API.
#[derive(Clone)]
struct Source {
    environment: Environment,
    config: Option<PathBuf>,
}

impl Source {
    fn of(words: &[String], environment: &Environment) -> Self {
        let mut pairs = words.iter().zip(words.iter().skip(1));
        let config = pairs.find(|(flag, _)| matches!(flag.as_str(), "-c" | "--config"));
        Self { environment: environment.clone(), config: config.map(|(_, file)| file.into()) }
    }

    /// Returns `None` if the API does not answer in time: a shell has no place for an error.
    fn fetch(&self, names: Names) -> Option<Vec<String>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let fetching = names.fetch(&self.environment, self.config.clone());
        let fetched =
            runtime.ok()?.block_on(async { tokio::time::timeout(NAMES_TIMEOUT, fetching).await });
        fetched.ok()?.ok()
    }
}

/// Gives candidates to the arguments that name a node or a user, in a command and all below it.
fn with_names(command: Command, source: &Source) -> Command {
    let command = command.mut_subcommands(|below| with_names(below, source));
    command.mut_args(|arg| {
        let (Some(names), source) = (names_of(&arg), source.clone()) else {
            return arg;
        };
        arg.add(ArgValueCandidates::new(move || {
            let names = source.fetch(names).unwrap_or_default();
            names.into_iter().map(CompletionCandidate::new).collect()
        }))
    })
}

/// Returns what an argument names, by the name of its value in the help.
fn names_of(arg: &Arg) -> Option<Names> {
    match arg.get_value_names()?.first()?.as_str() {
        "NODE" => Some(Names::Nodes),
        "USER" | "REQUEST" => Some(Names::Users),
        _ => None,
    }
}
