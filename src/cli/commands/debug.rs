//! The `debug` commands.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use hydrascale_api_types::logins::{DEBUG_CREATE_NODE, DebugNodeRequest};
use hydrascale_api_types::nodes::c2n::{
    GET_NODE_PREFS, LogRequest, NODE_SOCKSTATS, PING_NODE, SET_NODE_LOG,
};

use crate::context::Context;
use crate::time;

/// The `debug` commands.
#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Create a pending registration of a fictitious node, to test its approval
    CreateNode(CreateNodeArgs),
    /// Check that the client of a node answers the control plane
    Ping(NodeArg),
    /// Print the preferences of a node's client
    Prefs(NodeArg),
    /// Flush the socket statistics of a node's client and print their summary (macOS, iOS, Android)
    Sockstats(NodeArg),
    /// Set the log level of a component of a node's client
    LogLevel(LogLevelArgs),
}

/// Selection of a node by id, name or address.
#[derive(Debug, Args)]
pub struct NodeArg {
    /// ID, name or address of the node
    node: String,
}

/// Arguments of `debug log-level`.
#[derive(Debug, Args)]
pub struct LogLevelArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Log level; the log is not sent to the server
    level: LogLevel,
    /// Component of the client: magicsock, sockstats or syspolicy
    #[arg(long, default_value = "magicsock")]
    component: String,
    /// Time until the level returns to info
    #[arg(long = "for", default_value = "1h")]
    #[arg(value_name = "DURATION", value_parser = time::parse_duration_or_nanos)]
    duration: Duration,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogLevel {
    Info,
    Debug,
}

/// Arguments of `debug create-node`.
#[derive(Debug, Args)]
pub struct CreateNodeArgs {
    /// Hostname of the node
    #[arg(long)]
    name: String,
    /// User who will own the node
    #[arg(short, long)]
    user: String,
    /// Registration ID, as used by `auth register --auth-id`
    #[arg(short, long)]
    key: String,
    /// Routes that the node advertises, separated by commas
    #[arg(short, long, value_delimiter = ',')]
    route: Vec<String>,
}

/// Runs a command of this group.
pub async fn run(command: DebugCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        DebugCommand::CreateNode(args) => {
            let body = DebugNodeRequest {
                user: Some(args.user),
                key: Some(args.key),
                name: Some(args.name),
                routes: Some(args.route),
            };
            let answer = api.send(DEBUG_CREATE_NODE.call([]), &body).await?;
            context.out.result("Node created", &answer.node)
        }
        DebugCommand::Ping(NodeArg { node }) => {
            let answer = api.call(PING_NODE.call([&node])).await?;
            let sentence = format!("{} answered in {} ms", answer.name, answer.latency_ms);
            context.out.result(&sentence, &answer)
        }
        DebugCommand::Prefs(NodeArg { node }) => {
            let answer = api.call(GET_NODE_PREFS.call([&node])).await?;
            context.out.result(answer.text.trim_end(), &answer)
        }
        DebugCommand::Sockstats(NodeArg { node }) => {
            let answer = api.call(NODE_SOCKSTATS.call([&node])).await?;
            context.out.result(answer.text.trim_end(), &answer)
        }
        DebugCommand::LogLevel(args) => {
            let seconds = match args.level {
                LogLevel::Info => 0,
                LogLevel::Debug => args.duration.as_secs().max(1),
            };
            let body = LogRequest {
                component: args.component,
                seconds: seconds.try_into().unwrap_or(u32::MAX),
            };
            let call = SET_NODE_LOG.call([&args.target.node]);
            let answer = api.send(call, &body).await?;
            context.out.result("Log level set", &answer)
        }
    }
}
