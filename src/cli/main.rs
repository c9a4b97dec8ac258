//! The command line without the server, for an administrator's own computer. It has the commands
//! that call the API, and can be built for macOS and Windows.

use std::env;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use hydrascale_cli::Output;
use hydrascale_cli::commands::{cluster, tailnets};
use hydrascale_cli::program::{self, CommonCommand, Invocation, block_on};
use hydrascale_config::Environment;

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Common(CommonCommand),
    /// Manage the cluster and its replicas
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage additional tailnets in this cluster
    #[command(subcommand)]
    Tailnets(TailnetsCommand),
    #[command(aliases = [
        "agent", "backup", "config", "configtest", "demo", "doctor", "export", "generate", "import",
        "ingress", "recorder", "setup", "stun",
    ])]
    Serve(Missing),
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    #[command(flatten)]
    Api(cluster::ClusterCommand),
    #[command(aliases = ["join", "recover", "convert"])]
    Init(Missing),
}

#[derive(Debug, Subcommand)]
enum TailnetsCommand {
    #[command(flatten)]
    Api(tailnets::TailnetsCommand),
    Export(Missing),
}

// A command that only the server's executable has, with any arguments.
#[derive(Debug, Args)]
#[command(
    hide = true,
    disable_help_flag = true,
    about = "Only the program for Linux, with the server, has this command"
)]
struct Missing {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    _arguments: Vec<String>,
}

fn main() -> ExitCode {
    let argv = Vec::from_iter(env::args_os());
    let environment = Environment::of_process();
    ExitCode::from(Output::with_standard_streams(|out| run(&argv, &environment, out)))
}

fn run(argv: &[OsString], environment: &Environment, out: &mut Output<'_>) -> u8 {
    program::run(argv, environment, out, execute).unwrap_or_else(|error| {
        out.error(&format!("{error:#}"));
        1
    })
}

fn execute(command: Command, call: Invocation<'_, '_>) -> anyhow::Result<()> {
    match command {
        Command::Common(command) => command.run(call),
        Command::Cluster(ClusterCommand::Api(command)) => {
            block_on(cluster::run(command, &mut call.context()))
        }
        Command::Tailnets(TailnetsCommand::Api(command)) => {
            block_on(tailnets::run(command, &mut call.context()))
        }
        Command::Serve(_)
        | Command::Cluster(ClusterCommand::Init(_))
        | Command::Tailnets(TailnetsCommand::Export(_)) => anyhow::bail!(
            "this command needs parts of the server, and this program is the command line alone: \
             run the command on a replica, or on another host with the package for Linux"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(line: &str) -> String {
        let argv = Vec::from_iter(line.split(' ').map(OsString::from));
        let mut stdout = Vec::new();
        let mut stderr = Vec::new();
        let mut stdin = std::io::empty();
        let mut out = Output::new(&mut stdout, &mut stderr, &mut stdin, false);
        run(&argv, &Environment::new([], None), &mut out);
        String::from_utf8([stdout, stderr].concat()).unwrap()
    }

    #[test]
    fn every_example_of_the_server_is_a_command_or_names_the_remedy() {
        let mut tree = program::tree::<Command>("hydrascale");
        for line in program::EXAMPLES.lines() {
            let words = std::iter::once("hydrascale").chain(line.split(' '));
            let parsed = tree.try_get_matches_from_mut(words);
            assert!(parsed.is_ok(), "{line}: {parsed:?}");
        }
        for line in ["backup create --stale x", "serve --help", "cluster init"] {
            let printed = print(&format!("hydrascale {line}"));
            assert!(printed.contains("run the command on a replica"), "{printed}");
        }
    }

    #[test]
    fn the_help_lists_no_command_of_the_server() {
        let help = print("hydrascale --help") + &print("hydrascale cluster --help");
        assert!(help.contains("preauthkeys") && help.contains("drain"), "{help}");
        for word in ["Servers:", "  backup", "  init"] {
            assert!(!help.contains(word), "{word} in {help}");
        }
    }
}
