//! The `debug` commands.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use hydrascale_config::parse_go_duration;
use serde_json::json;

use super::client::escape;
use super::context::Context;

#[derive(Debug, Subcommand)]
pub(super) enum DebugCommand {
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

#[derive(Debug, Args)]
pub(super) struct NodeArg {
    /// Id, name or address of the node
    node: String,
}

impl NodeArg {
    fn path(&self, request: &str) -> String {
        format!("/node/{}/debug/{request}", escape(&self.node))
    }
}

#[derive(Debug, Args)]
pub(super) struct LogLevelArgs {
    #[command(flatten)]
    target: NodeArg,
    /// Level of the log, which stays on the node
    level: LogLevel,
    /// Component of the client: magicsock, sockstats or syspolicy
    #[arg(long, default_value = "magicsock")]
    component: String,
    /// Time after which the level is info again
    #[arg(long = "for", default_value = "1h", value_parser = parse_go_duration)]
    duration: Duration,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogLevel {
    Info,
    Debug,
}

#[derive(Debug, Args)]
pub(super) struct CreateNodeArgs {
    /// Hostname of the node
    #[arg(long)]
    name: String,
    /// User who will own the node
    #[arg(short, long, short_alias = 'n', alias = "namespace")]
    user: String,
    /// Registration id, as used by `auth register --auth-id`
    #[arg(short, long)]
    key: String,
    /// Routes that the node advertises, separated by commas
    #[arg(short, long, value_delimiter = ',')]
    route: Vec<String>,
}

pub(super) async fn run(
    command: DebugCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        DebugCommand::CreateNode(args) => {
            let body = json!({
                "user": args.user, "key": args.key, "name": args.name, "routes": args.route,
            });
            let answer = context.api()?.post("/debug/node", body).await?;
            context.out.result("Node created", answer.get("node"))
        }
        DebugCommand::Ping(node) => {
            let answer = context.api()?.post(&node.path("ping"), json!({})).await?;
            let (name, latency) = (answer.text("name"), answer.text("latencyMs"));
            context
                .out
                .result(&format!("{name} answered in {latency} ms"), &answer)
        }
        DebugCommand::Prefs(node) => {
            let answer = context.api()?.get(&node.path("prefs")).await?;
            context.out.result(answer.text("text").trim_end(), &answer)
        }
        DebugCommand::Sockstats(node) => {
            let answer = context
                .api()?
                .post(&node.path("sockstats"), json!({}))
                .await?;
            context.out.result(answer.text("text").trim_end(), &answer)
        }
        DebugCommand::LogLevel(args) => {
            let seconds = match args.level {
                LogLevel::Info => 0,
                LogLevel::Debug => args.duration.as_secs().max(1),
            };
            let body = json!({"component": args.component, "seconds": seconds});
            let answer = context.api()?.post(&args.target.path("log"), body).await?;
            context.out.result("Log level set", &answer)
        }
    }
}
