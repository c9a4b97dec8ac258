//! Strangers at the ports of a replica, and the audit log under faults. `make attack` runs all
//! attacks, and `make audit-kills` 100 kills.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use futures::future::join_all;
use hydrascale_chaos_tests::attack::{self, ATTACKS};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::Mark;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, Group, Scenario, wait};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::sleep;

const LIMIT: Duration = Duration::from_secs(1800);
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Number of leader kills, unless `HYDRASCALE_AUDIT_KILLS` has another.
const KILLS: usize = 3;
/// Number of changes in progress; with a pause between them, most kills interrupt one.
const WRITERS: usize = 4;
const WRITE_PAUSE: Duration = Duration::from_millis(60);

pub(crate) fn group() -> Group {
    Group::new("security")
        .release([Scenario::new(
            "registered clients are served during a flood of half-open handshakes",
            LIMIT,
            &[Program::Server],
            |context| flood(context).boxed_local(),
        )
        .alone("loads the CPU, and asserts the latency of clients")])
        .ci([
            Scenario::new(
                "log and audit log show the client behind the balancer",
                LIMIT,
                &[Program::Server, Program::Haproxy],
                |context| real_source(context).boxed_local(),
            ),
            Scenario::new(
                "every change has one audit record despite leader kills",
                LIMIT,
                &[Program::Server, Program::Rsyslog],
                |context| audit_under_kills(context).boxed_local(),
            ),
        ])
}

async fn flood(context: Context) -> Result<()> {
    attack::set_up_sources()?;
    let attack = ATTACKS
        .iter()
        .find(|attack| attack.name == "half-open handshakes")
        .context("no such attack")?;
    let figures = attack::run(&context, attack, Options::default(), Duration::from_secs(3)).await?;
    context.measured("figures", figures.row(attack).trim_end());
    Ok(())
}

async fn real_source(context: Context) -> Result<()> {
    const CLIENT: &str = "198.19.1.7";
    attack::set_up_sources()?;
    let cluster = Cluster::start(&context, 3).await?;
    let balancer = Balancer::start(&context).await?;
    balancer.wait_checked().await?;
    let http =
        reqwest::Client::builder().local_address(CLIENT.parse::<IpAddr>()?).no_proxy().build()?;
    for (key, status) in [(cluster.create_api_key().await?, 200), ("wrong".to_owned(), 401)] {
        let request = http
            .post(Balancer::url() + "/api/v1/user")
            .bearer_auth(key)
            .header("x-forwarded-for", "192.0.2.66");
        let response = request.body(r#"{"name": "ann"}"#).send().await?;
        ensure!(response.status() == status, "{}", response.text().await?);
    }
    let replica = cluster.replica(0)?;
    let both_recorded = async || {
        let records = replica.command(&["audit", "list", "--source", CLIENT]).await.ok()?;
        (records.as_array()?.len() == 2).then_some(())
    };
    wait::until("both requests are recorded", WAIT_LIMIT, both_recorded).await?;
    let is_refusal = |line: &str| line.contains("client refused") && line.contains(CLIENT);
    let replicas = cluster.replicas().iter();
    let lines: usize = replicas.map(|server| server.count_lines(Mark::START, is_refusal)).sum();
    ensure!(lines == 1, "{lines} lines name the refused client");
    let local = replica.command(&["audit", "list", "--action", "apikey"]).await?;
    ensure!(local[0]["actor"] == "local socket, uid 0", "{local}");
    Ok(())
}

async fn audit_under_kills(context: Context) -> Result<()> {
    let kills = env::var("HYDRASCALE_AUDIT_KILLS").map_or(Ok(KILLS), |count| count.parse())?;
    let _rsyslog = start_rsyslog(&context)?;
    let options = Options {
        blocks: "audit: {syslog: 'tcp://127.0.0.1:601'}\n",
        log_level: "info",
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let rest = Rest::new(&cluster).await?;
    let acknowledged = create_users_under_kills(&mut cluster, &rest, kills).await?;
    cluster.wait_equal(WAIT_LIMIT).await?;

    let records = all_records(&rest).await?;
    let users = rest.ok("GET", "/user", json!({})).await?;
    let users: BTreeSet<&str> = users["users"]
        .as_array()
        .context("no users")?
        .iter()
        .filter_map(|user| user["name"].as_str())
        .collect();
    let mut recorded: Vec<&str> = records.iter().filter_map(created_user).collect();
    recorded.sort_unstable();
    ensure!(recorded.iter().eq(&users), "the records differ from the users");
    let is_kept = |name: &String| users.contains(name.as_str());
    ensure!(acknowledged.len() > kills && acknowledged.iter().all(is_kept), "a change was lost");
    for replica in cluster.replicas() {
        replica.command(&["audit", "verify"]).await?;
    }
    wait_for_syslog(&context, &records).await?;
    let changes = users.len();
    let acknowledged = acknowledged.len();
    context
        .measured("changes", format!("{changes}, {acknowledged} acknowledged, over {kills} kills"));
    Ok(())
}

/// Returns the names of the users whose creation was acknowledged.
pub(crate) async fn create_users_under_kills(
    cluster: &mut Cluster,
    rest: &Rest,
    kills: usize,
) -> Result<Vec<String>> {
    let is_done = Cell::new(false);
    let killing = async {
        let killed = kill_leaders(cluster, kills).await;
        is_done.set(true);
        killed
    };
    let writers = join_all((0..WRITERS).map(|writer| create_users(rest, writer, &is_done)));
    let (killed, acknowledged) = tokio::join!(killing, writers);
    killed?;
    Ok(acknowledged.concat())
}

async fn kill_leaders(cluster: &mut Cluster, kills: usize) -> Result<()> {
    for _ in 0..kills {
        sleep(Duration::from_millis(rand::random_range(200..700))).await;
        let leader = cluster.leader().await?;
        cluster.kill(leader).await?;
        cluster.up(leader).await?;
    }
    Ok(())
}

async fn create_users(rest: &Rest, writer: usize, is_done: &Cell<bool>) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for number in (0_u64..).take_while(|_| !is_done.get()) {
        let name = format!("user-{writer}-{number}");
        if rest.ok("POST", "/user", json!({ "name": name })).await.is_ok() {
            acknowledged.push(name);
        }
        sleep(WRITE_PAUSE.mul_f64(rand::random())).await;
    }
    acknowledged
}

pub(crate) async fn all_records(rest: &Rest) -> Result<Vec<Value>> {
    let mut records = Vec::new();
    let mut next = json!("0");
    while let Some(after) = next.as_str() {
        let path = format!("/audit?limit=1000&after={after}");
        let mut page = rest.ok("GET", &path, json!({})).await?;
        records.append(page["records"].as_array_mut().context("no records")?);
        next = page["next"].take();
    }
    Ok(records)
}

fn created_user(record: &Value) -> Option<&str> {
    let mut changes = record["changes"].as_array()?.iter();
    changes.find(|change| change["field"] == "name")?["after"].as_str()
}

/// Starts a syslog server that writes the text of each message into the file `syslog`.
fn start_rsyslog(context: &Context) -> Result<Process> {
    let file = |name| context.scratch().join(name);
    let configuration = format!(
        r#"module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="601")
template(name="text" type="string" string="%msg%\n")
if $msgid == "audit" then action(type="omfile" file="{}" template="text")
"#,
        file("syslog").display()
    );
    fs::write(file("rsyslog.conf"), configuration)?;
    let mut command = Command::new(Program::Rsyslog.path());
    command.args(["-n", "-iNONE", "-f"]).arg(file("rsyslog.conf"));
    Process::start("rsyslogd", command, &file("rsyslog.log"))
}

async fn wait_for_syslog(context: &Context, records: &[Value]) -> Result<()> {
    let has_all = async || {
        let text = fs::read_to_string(context.scratch().join("syslog")).ok()?;
        let sent: BTreeSet<String> = text
            .lines()
            .filter_map(|line| line.parse::<Value>().ok())
            .map(|record| record.to_string())
            .collect();
        records.iter().all(|record| sent.contains(&record.to_string())).then_some(())
    };
    wait::until("syslog has all records", WAIT_LIMIT, has_all).await.map(drop)
}
