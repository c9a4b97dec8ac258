//! The commands of the executable that need parts of the server.
//!
//! `cluster init`, `cluster join`, `cluster recover`, `cluster convert` and `backup restore` work on the data
//! directory of a stopped replica. Commands that only call the API are in [`hydrascale_cli`]. All
//! output goes through [`Output`]. The exit code is 0 on success, 78 for a replica that stopped and
//! that no restart helps, 141 if standard output was closed, 2 if `doctor` finds only warnings, and
//! 1 for every other error.

mod args;
mod audit;
mod backup;
mod cluster;
mod command;
mod config;
mod data_owner;
mod local;
mod man;
mod migration;
mod mockoidc;
mod new_keys;
mod sealing;
mod setup;
mod stun;
mod tailnets;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::path::Path;

use hydrascale_agent::AgentArgs;
use hydrascale_cli::Output;
use hydrascale_cli::commands::access::AccessCommand;
use hydrascale_cli::commands::audit::AuditCommand;
use hydrascale_cli::program::{self, CommonCommand, Invocation, block_on};
use hydrascale_config::{Config, DirContent, Environment};
use hydrascale_demo::DemoArgs;
use hydrascale_doctor::Found;
use hydrascale_ingress::IngressArgs;
use hydrascale_raft::Replica;
use hydrascale_recorder::RecorderArgs;
use hydrascale_server::ServeError;

use self::args::NewTailnetArgs;
use self::command::Command;

/// Exit code of a replica that must not be restarted before an operator has acted (`EX_CONFIG` of
/// sysexits). A failed disk has its own code, 74, after which a restart is right.
pub const EXIT_NO_RESTART: u8 = 78;
/// Functions behind the commands that do not call the API of a replica.
pub struct Hooks {
    /// Runs a replica until a signal stops it.
    pub serve: fn(Config) -> anyhow::Result<()>,
    /// Runs a small cluster on this host.
    pub demo: fn(DemoArgs, &Environment) -> anyhow::Result<()>,
    /// Runs an ingress of Funnel until a signal stops it.
    pub ingress: fn(&IngressArgs) -> anyhow::Result<()>,
    /// Runs a recorder of SSH sessions until a signal stops it.
    pub recorder: fn(&RecorderArgs) -> anyhow::Result<()>,
    /// Runs an agent for connection logs until a signal stops it.
    pub agent: fn(&AgentArgs) -> anyhow::Result<()>,
}

/// Runs one command and returns the exit code. `argv` includes the name under which the program
/// was called: `hydrascale` or `headscale`.
pub fn run(
    argv: &[OsString],
    environment: &Environment,
    hooks: &Hooks,
    out: &mut Output<'_>,
) -> u8 {
    let environment = environment.clone().with_dirs(dir_content);
    let result = program::run(argv, &environment, out, |command, invocation| {
        execute(command, invocation, hooks)
    });
    result.unwrap_or_else(|error| match error.downcast_ref::<Found>() {
        Some(printed) => printed.exit_code(),
        None => {
            out.error(&format!("{error:#}"));
            exit_code(&error)
        }
    })
}

/// Returns the exit code, by which service managers decide whether to restart the replica.
fn exit_code(error: &anyhow::Error) -> u8 {
    match error.downcast_ref::<ServeError>() {
        Some(error) if error.needs_operator() => EXIT_NO_RESTART,
        Some(error) if error.is_disk_failure() => hydrascale_raft::EXIT_IO_ERROR,
        Some(_) | None => 1,
    }
}

fn dir_content(dir: &Path) -> DirContent {
    match Replica::is_initialised(dir) {
        Ok(true) => DirContent::Replica,
        Ok(false) => DirContent::Nothing,
        Err(_) => DirContent::Unreadable,
    }
}

fn execute(command: Command, call: Invocation<'_, '_>, hooks: &Hooks) -> anyhow::Result<()> {
    let environment = call.environment;
    let config = call.global.config.as_deref();
    let with_flag = |mut config: Config, NewTailnetArgs { new_tailnet }| {
        config.new_tailnet = new_tailnet;
        config
    };
    match command {
        Command::Common(CommonCommand::Access(AccessCommand::Report(args)))
            if args.backup.is_some() =>
        {
            block_on(backup::access_report::run(args, &mut call.context()))
        }
        Command::Common(CommonCommand::Audit(AuditCommand::Verify(args)))
            if args.bucket.is_some() =>
        {
            block_on(audit::verify(args, &mut call.context()))
        }
        Command::Common(command) => command.run(call),
        Command::Setup(args) => {
            let path = config.map(Path::to_owned);
            block_on(setup::run(*args, path.as_deref(), &mut call.context()))
        }
        Command::Serve(args) => {
            (hooks.serve)(with_flag(Config::load_for_start(environment, config)?, args))
        }
        Command::Demo(args) => (hooks.demo)(args, environment),
        Command::Ingress(args) => (hooks.ingress)(&args),
        Command::Recorder(args) => (hooks.recorder)(&args),
        Command::Agent(args) => (hooks.agent)(&args),
        Command::Configtest(args) => {
            config::test(&with_flag(Config::load(environment, config)?, args), call.out)
        }
        Command::Config(command) => config::run(command, environment, config, call.out),
        Command::DumpConfig => config::dump(&Config::load(environment, config)?, call.out),
        Command::Generate(command) => local::generate(command, call.tree.get_name(), call.out),
        Command::Doctor(args) => {
            hydrascale_doctor::run(&args, &mut call.context(), config::problems)
        }
        Command::Mockoidc => block_on(mockoidc::run(&mut call.context())),
        Command::Stun { listen, metrics_listen } => {
            block_on(stun::run(listen, metrics_listen, &mut call.context()))
        }
        Command::Cluster(command) => block_on(cluster::run(command, &mut call.context())),
        Command::Backup(command) => block_on(backup::run(command, &mut call.context())),
        Command::Import(command) => block_on(migration::import(command, &mut call.context())),
        Command::Export(args) => block_on(migration::export(args, &mut call.context())),
        Command::Tailnets(command) => block_on(tailnets::run(command, &mut call.context())),
    }
}
