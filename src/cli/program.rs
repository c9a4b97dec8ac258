//! Parsing of the command line, help and completion. Each executable supplies its commands: the
//! server has all, and `main.rs` of this package only those that call the API.

mod aliases;
mod argv;
mod command;
mod completion;
mod dry_run;
mod global_flags;
mod guesses;
mod help;
mod version;
mod wait;

use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches as _, Parser, Subcommand};
use hydrascale_config::Environment;

pub use self::argv::{reorder, trim_lists};
pub use self::command::CommonCommand;
pub(crate) use self::dry_run::{TAILNET_COMMANDS, print_if_stopped};
pub use self::help::{EXAMPLES, GROUPS, tree};
use crate::time::spell_minutes;
use crate::{Context, GlobalArgs, Output};

/// Exit code that a shell reports for other programs whose reader has gone, as in `| head`.
const EXIT_BROKEN_PIPE: u8 = 141;

/// Replicated control plane for Tailscale clients.
#[derive(Debug, Parser)]
#[command(arg_required_else_help = true, args_override_self = true)]
struct Cli<C: Subcommand> {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: C,
}

/// Everything that a command gets beside its own arguments.
pub struct Invocation<'a, 'b> {
    /// Flags that all commands have.
    pub global: GlobalArgs,
    /// Definitions of all commands, under the name by which the program was called.
    pub tree: clap::Command,
    /// Environment variables and host name.
    pub environment: &'a Environment,
    /// Streams of the command.
    pub out: &'a mut Output<'b>,
}

impl<'a, 'b> Invocation<'a, 'b> {
    /// Returns the context of a command whose output has one form.
    pub fn context(self) -> Context<'a, 'b> {
        Context::new(self.environment, self.global, self.out, None)
    }
}

/// Parses `argv`, which begins with the name of the program, and passes the command to `execute`.
/// Returns the exit code: 0, 1 for invalid arguments, or 141 if standard output was closed.
///
/// # Errors
/// The error of the command, which is not printed yet.
pub fn run<C: Subcommand>(
    argv: &[OsString],
    environment: &Environment,
    out: &mut Output<'_>,
    execute: impl FnOnce(C, Invocation<'_, '_>) -> anyhow::Result<()>,
) -> anyhow::Result<u8> {
    let argv = Vec::from_iter(argv.iter().map(|arg| arg.to_string_lossy().into_owned()));
    if let Some((shell, words)) = completion::request(&argv, environment) {
        let tree = tree::<C>("hydrascale");
        return finish(completion::answer(tree, shell, words, environment, out), out);
    }
    let mut tree = tree::<C>(name(argv.first().map_or("", String::as_str)));
    if matches!(argv.as_slice(), [_, word, flag] if word == "help" && flag == "--all") {
        return finish(out.text(help::all_commands(&tree)), out);
    }
    tree.build();
    let argv = argv::resolve_api_alias(&tree, reorder(&tree, &argv));
    let argv = trim_lists(&tree, argv::resolve_switches(&tree, argv));
    out.set_format(argv::output_format(&argv));
    let parsed = tree
        .try_get_matches_from_mut(&argv)
        .and_then(|matches| Cli::<C>::from_arg_matches(&matches).map(|cli| (cli, matches)));
    match parsed {
        Ok((Cli { mut global, command }, matches)) => {
            let can_ask =
                out.is_interactive() && !global.skips_prompts() && tree.get_name() != "headscale";
            global.write_mode = dry_run::write_mode(&matches, can_ask);
            global.is_change = dry_run::is_change(&matches);
            global.enforcers_wait = wait::value(&matches);
            global.reports_enforcers = global.enforcers_wait.is_some()
                || (wait::is_offered(&matches) && out.is_text() && tree.get_name() != "headscale");
            if global.wide || tree.get_name() == "headscale" {
                out.widen_tables();
            }
            if tree.get_name() != "headscale" {
                hint_minutes(&matches, out);
            }
            let invocation = Invocation { global, tree, environment, out };
            let result = execute(command, invocation);
            finish(result.or_else(|error| print_if_stopped(error, out)), out)
        }
        Err(error) => usage(&error, &tree, &argv, out),
    }
}

/// Spells out a lifetime or an age that may have been meant as months.
fn hint_minutes(matches: &ArgMatches, out: &mut Output<'_>) {
    if let Some((_, below)) = matches.subcommand() {
        return hint_minutes(below, out);
    }
    let ids = matches.ids().map(clap::Id::as_str);
    for id in ids.filter(|id| ["expiration", "expiry", "not_seen"].contains(id)) {
        let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
        let text = matches.get_raw(id).and_then(|mut values| values.next()?.to_str());
        if let Some(minutes) = text.filter(|_| is_typed).and_then(spell_minutes) {
            let flag = id.replace('_', "-");
            out.hint(&format!("--{flag} is {minutes}. For months, give days, such as 180d."));
        }
    }
}

/// Runs a command that needs the async runtime.
pub fn block_on(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(command)
}

/// Returns `headscale` or `hydrascale` for the path by which the program was called.
pub fn name(called: &str) -> &'static str {
    let file = Path::new(called).file_name();
    match file.is_some_and(|file| file == "headscale" || file == "headscale.exe") {
        true => "headscale",
        false => "hydrascale",
    }
}

/// Prints requested help or version text as a result, and invalid arguments as an error.
fn usage(
    error: &clap::Error,
    tree: &clap::Command,
    argv: &[String],
    out: &mut Output<'_>,
) -> anyhow::Result<u8> {
    let text = error.render();
    let is_requested = matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    if is_requested {
        return finish(out.text(text), out);
    }
    let unknown = error.get(ContextKind::InvalidSubcommand);
    let meant = unknown.and_then(|word| guesses::meant(tree, argv, &word.to_string()));
    out.usage_error(&text.to_string(), meant.as_deref().or_else(|| similar_word(error)));
    Ok(1)
}

/// Returns the valid command, flag or value that is most similar to the invalid one.
fn similar_word(error: &clap::Error) -> Option<&str> {
    let kinds =
        [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::SuggestedValue];
    let similar = kinds.into_iter().find_map(|kind| error.get(kind))?;
    if let ContextValue::Strings(words) = similar {
        // The most similar word is last. Aliases of two letters, such as `ls`, resemble too much.
        let word = words.iter().rfind(|word| word.len() > 2);
        return word.or_else(|| words.last().filter(|word| word.len() > 1)).map(String::as_str);
    }
    let ContextValue::String(word) = similar else {
        return None;
    };
    Some(word)
}

fn finish(result: anyhow::Result<()>, out: &Output<'_>) -> anyhow::Result<u8> {
    match result {
        Ok(()) => Ok(0),
        Err(_) if out.is_closed() => Ok(EXIT_BROKEN_PIPE),
        Err(error) => Err(error),
    }
}
