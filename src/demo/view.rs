//! Output of the demo: instructions, then a live status of the cluster.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use comfy_table::{Table, presets};
use serde_json::Value;
use tokio::net::UnixListener;
use tokio::time::{MissedTickBehavior, interval};

use super::actions::{self, Action};
use super::cluster::Demo;
use super::program::quote;

/// Interval at which the status is refreshed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Escape sequence that clears the terminal from the cursor down.
const CLEAR_BELOW: &str = "\x1b[J";

/// Returns the text that says how to connect a device, run commands and test the failover.
pub(super) fn instructions(demo: &Demo, key: &str, link: &str) -> String {
    let Demo { server_url, .. } = demo;
    let [program, dir, config] =
        [&demo.program, &demo.dir, &demo.cli_config()].map(|path| quote(path));
    let [kill, restart, console] = [Action::KillLeader, Action::Restart, Action::Console]
        .map(|action| format!("{program} demo {} --data-dir {dir}", action.name()));
    let count = demo.replicas.len();
    let majority = demo.majority();
    format!(
        "
The cluster is ready at {server_url}

Connect this host (the key is valid for 24 hours and for any number of devices):

    tailscale up --login-server {server_url} --auth-key {key}

Open the console (the link works once and expires in an hour):

    {link}

To get a new link, run:

    {console}

Run a command against the cluster, for example to list the nodes:

    {program} --config {config} nodes list

Kill the leader, and start it again:

    {kill}
    {restart}

Direct connections between devices continue, and relayed ones move to another relay.
Changes, such as new devices, need {majority} of the {count} replicas.
With a majority, a killed leader is replaced in less than a second, and its clients connect to
another replica within seconds.

Press Ctrl-C to stop the demo.
"
    )
}

/// Refreshes the status until dropped: in place on a terminal, else only if it has changed.
/// Performs the requested actions between two refreshes.
pub(super) async fn print_status(
    out: &mut (dyn Write + Send),
    demo: &mut Demo,
    requests: &UnixListener,
) -> anyhow::Result<()> {
    let in_place = std::io::stdout().is_terminal();
    let mut ticks = interval(REFRESH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut shown = String::new();
    loop {
        tokio::select! {
            biased;
            Ok((stream, _)) = requests.accept() => actions::answer(stream, demo).await,
            _ = ticks.tick() => {}
        }
        let view = render(demo).await;
        if view == shown {
            continue;
        }
        if in_place && !shown.is_empty() {
            let lines = shown.lines().count();
            writeln!(out, "\x1b[{lines}A\r{CLEAR_BELOW}{view}")?;
        } else {
            writeln!(out, "{view}")?;
        }
        shown = view;
    }
}

async fn render(demo: &mut Demo) -> String {
    let status = demo.query(&["cluster", "status"]).await.unwrap_or(Value::Null);
    let nodes = demo.query(&["nodes", "list"]).await.unwrap_or(Value::Null);
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header(["replica", "id", "process", "role", "devices", "log"]);
    for replica in &mut demo.replicas {
        let pid = replica.pid();
        let process = pid.map_or_else(|| "stopped".to_owned(), |pid| format!("pid {pid}"));
        // The status keeps the last role and streams of a replica that has stopped.
        let member = member(&status, &replica.name);
        let running = pid.and(member);
        table.add_row([
            replica.name.clone(),
            id(member),
            process,
            role(&status, running),
            streams(running),
            replica.log_path().display().to_string(),
        ]);
    }
    let Some(all) = nodes.as_array() else {
        return format!("{table}\nnodes: unknown while there is no leader");
    };
    let online = all.iter().filter(|node| node.get("online") == Some(&Value::Bool(true))).count();
    format!("{table}\nnodes: {} ({online} online)", all.len())
}

fn member<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    let members = status.get("members")?.as_array()?;
    members.iter().find(|member| member.get("name").and_then(Value::as_str) == Some(name))
}

fn id(member: Option<&Value>) -> String {
    let id = member.and_then(|member| member.get("id"));
    id.map_or_else(|| "-".to_owned(), Value::to_string)
}

fn role(status: &Value, member: Option<&Value>) -> String {
    let Some(member) = member else {
        return "-".to_owned();
    };
    let leads =
        status.get("leader").is_some_and(|id| !id.is_null() && member.get("id") == Some(id));
    let votes = member.get("voter") == Some(&Value::Bool(true));
    match (leads, votes) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
    .to_owned()
}

fn streams(member: Option<&Value>) -> String {
    let count =
        member.and_then(|member| member.get("announced")?.get("streams")).and_then(Value::as_u64);
    count.map_or_else(|| "-".to_owned(), |count| count.to_string())
}
