//! Streams of the audit log to real receivers.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::process::{Process, Signal};
use hydrascale_kit::program::Program::{Curl, Rsyslog, SeaweedFs, Server};
use hydrascale_kit::rest::Rest;
use hydrascale_kit::{Context, Group, certificate, scenarios, seaweedfs, wait};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::faults::checks::{wait_no_warning, wait_warning};
use crate::security::{all_records, create_users_under_kills};

const LIMIT: Duration = Duration::from_secs(600);
const WAIT_LIMIT: Duration = Duration::from_secs(120);
const OPTIONS: &str = "webhooks: {allowed_networks: [127.0.0.1/32]}\n";
const BUCKET: &str = "s3://example-backups/audit";

pub(crate) fn group() -> Group {
    Group::new("streams")
        .ci(scenarios! {
            LIMIT, &[Server, Rsyslog];
            "syslog over TLS misses nothing after leader kills, an outage and a restore" => to_syslog,
        })
        .release(scenarios! {
            LIMIT, &[Server, SeaweedFs, Curl];
            "the copy in a bucket matches the log after leader kills, an outage and a restore" => to_bucket,
        })
        .release(scenarios! {
            LIMIT, &[Server, Rsyslog];
            "measure the rate of a stream" => rate,
        })
}

async fn start(context: &Context) -> Result<(Cluster, Rest)> {
    let cluster =
        Cluster::start_with(context, 3, Options { blocks: OPTIONS, ..Options::default() }).await?;
    let rest = Rest::new(&cluster).await?;
    Ok((cluster, rest))
}

async fn to_syslog(context: Context) -> Result<()> {
    let (mut cluster, mut rest) = start(&context).await?;
    let mut syslog = Syslog::start(&context)?;
    syslog.subscribe(&rest).await?;
    let backup = back_up(&context, &cluster).await?;
    create_users_under_kills(&mut cluster, &rest, 2).await?;
    syslog.wait_for(&all_records(&rest).await?).await?;

    context.step("the receiver is down");
    syslog.process.terminate(WAIT_LIMIT).await?;
    cluster.retry_command(0, &["users", "create", "during-outage"]).await?;
    wait_warning(&cluster, 0, "log stream syslog").await?;
    ensure!(
        cluster.replica(0)?.metric("hydrascale_log_streams_stalled").await? >= 1.0,
        "no metric"
    );
    syslog = Syslog::start(&context)?;
    syslog.wait_for(&all_records(&rest).await?).await?;
    wait_no_warning(&cluster, 0, "log stream syslog").await?;

    restore(&context, &mut cluster, &mut rest, &backup).await?;
    syslog.wait_for(&all_records(&rest).await?).await?;
    cluster.replica(0)?.command(&["audit", "verify"]).await.map(drop)
}

async fn to_bucket(context: Context) -> Result<()> {
    let (mut cluster, mut rest) = start(&context).await?;
    let storage = seaweedfs::start(&context).await?;
    let [url, user, secret] = seaweedfs::VARIABLES.map(|variable| variable.1);
    let destination = json!({
        "format": "s3", "url": url, "user": user, "secret": secret, "bucket": "example-backups",
        "prefix": "audit", "compression": "zstd", "periodMinutes": 0,
    });
    let mut stream = json!({"name": "copy", "destination": destination});
    stream["destination"]["secret"] = json!("wrong");
    let (_, refusal) = rest.call("POST", "/log-stream", Some(stream.clone())).await?;
    ensure!(refusal.to_string().contains("SignatureDoesNotMatch"), "{refusal}");
    stream["destination"] = destination;
    rest.ok("POST", "/log-stream", stream).await?;
    let backup = back_up(&context, &cluster).await?;
    create_users_under_kills(&mut cluster, &rest, 2).await?;

    context.step("the bucket hangs");
    storage.signal(Signal::Stop).await?;
    cluster.retry_command(0, &["users", "create", "during-outage"]).await?;
    let has_failed = async || {
        let listed = rest.ok("GET", "/log-stream", json!({})).await.ok()?;
        listed["streams"][0]["failure"].is_string().then_some(())
    };
    wait::until("the stream reports its failure", WAIT_LIMIT, has_failed).await?;
    storage.signal(Signal::Continue).await?;
    check_copy(&cluster, &rest).await?;

    restore(&context, &mut cluster, &mut rest, &backup).await?;
    check_copy(&cluster, &rest).await
}

async fn check_copy(cluster: &Cluster, rest: &Rest) -> Result<()> {
    wait_delivered(rest).await?;
    cluster.replica(0)?.command(&["audit", "verify", "--bucket", BUCKET]).await.map(drop)
}

async fn wait_delivered(rest: &Rest) -> Result<()> {
    wait::until_ok("the stream has no backlog", WAIT_LIMIT, async || {
        let listed = rest.ok("GET", "/log-stream", json!({})).await?;
        ensure!(listed["streams"][0]["waitingSince"].is_null(), "{listed}");
        Ok(())
    })
    .await
}

/// A new stream sends the existing log, so the rate does not depend on that of the writers.
async fn rate(context: Context) -> Result<()> {
    const RECORDS: usize = 20_000;
    let (_cluster, rest) = start(&context).await?;
    let syslog = Syslog::start(&context)?;
    let write = async |writer: usize| {
        let created = rest.ok("POST", "/user", json!({"name": format!("u{writer}")})).await?;
        let id = created["user"]["id"].as_str().context("no ID")?.to_owned();
        for number in 0..RECORDS / 16 {
            rest.ok("POST", &format!("/user/{id}/rename/u{writer}-{number}"), json!({})).await?;
        }
        anyhow::Ok(())
    };
    futures::future::try_join_all((0..16).map(write)).await?;
    syslog.subscribe(&rest).await?;
    let has_all = async || {
        let text = fs::read(&syslog.file).ok()?;
        (text.split(|byte| *byte == b'\n').count() > RECORDS).then_some(())
    };
    let ((), time) = wait::until("the records have arrived", WAIT_LIMIT, has_all).await?;
    context.measured("records per second", format!("{:.0}", RECORDS as f64 / time.as_secs_f64()));
    syslog.wait_for(&all_records(&rest).await?).await
}

async fn back_up(context: &Context, cluster: &Cluster) -> Result<String> {
    let file = context.scratch().join("backup").display().to_string();
    cluster.retry_command(0, &["backup", "create", &file]).await?;
    Ok(file)
}

/// Replaces the cluster with one replica from a backup, and makes a change there.
async fn restore(
    context: &Context,
    cluster: &mut Cluster,
    rest: &mut Rest,
    backup: &str,
) -> Result<()> {
    context.step("the cluster is restored from before these records");
    for index in 0..3 {
        cluster.kill(index).await?;
    }
    cluster.restore(0, Path::new(backup)).await?;
    rest.servers.truncate(1);
    cluster.retry_command(0, &["users", "create", "after-restore"]).await.map(drop)
}

/// rsyslog with TLS, which appends the text of each message to a file.
struct Syslog {
    process: Process,
    file: PathBuf,
    authority: String,
}

impl Syslog {
    fn start(context: &Context) -> Result<Self> {
        let dir = context.scratch().join("rsyslog");
        if fs::create_dir(&dir).is_ok() {
            certificate::make(&dir, "127.0.0.1")?;
        }
        let (file, configuration) = (dir.join("messages"), dir.join("rsyslog.conf"));
        let [pem, key, output] =
            [certificate::certificate(&dir), certificate::key(&dir), file.clone()]
                .map(|path| path.display().to_string());
        let text = format!(
            r#"global(defaultNetstreamDriverCAFile="{pem}" defaultNetstreamDriverCertFile="{pem}" defaultNetstreamDriverKeyFile="{key}")
module(load="imtcp" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="anon")
input(type="imtcp" address="127.0.0.1" port="6514")
template(name="text" type="string" string="%msg%\n")
if $app-name == "hydrascale" then action(type="omfile" file="{output}" template="text")
"#
        );
        fs::write(&configuration, text)?;
        let mut command = Command::new(Rsyslog.path());
        command.args(["-n", "-iNONE", "-f"]).arg(configuration);
        let process = Process::start("rsyslogd", command, &dir.join("log"))?;
        Ok(Self { process, file, authority: fs::read_to_string(pem)? })
    }

    async fn subscribe(&self, rest: &Rest) -> Result<()> {
        let destination =
            json!({"format": "syslog", "url": "tls://127.0.0.1", "caCertificate": self.authority});
        let stream = json!({"name": "syslog", "destination": destination});
        let create = async || rest.ok("POST", "/log-stream", stream.clone()).await.map(drop);
        wait::until_ok("the stream is created", WAIT_LIMIT, create).await
    }

    /// Waits for all records. The first arrivals must be in order, and an ID must have one content.
    async fn wait_for(&self, records: &[Value]) -> Result<()> {
        let last =
            records.last().context("the log is empty")?["hash"].as_str().context("no hash")?;
        let has_last = async || {
            fs::read_to_string(&self.file)
                .ok()
                .filter(|text| text.contains(last) && text.ends_with('\n'))
        };
        let (text, _) = wait::until("the last record has arrived", WAIT_LIMIT, has_last).await?;
        let mut arrived: BTreeMap<u64, Value> = BTreeMap::new();
        for line in text.lines() {
            let record: Value = line.parse()?;
            if record["notice"] == "test" {
                continue;
            }
            let id = id_of(&record).with_context(|| format!("unexpected: {record}"))?;
            match arrived.get(&id) {
                Some(known) => ensure!(*known == record, "the ID {id} is reused"),
                None => {
                    ensure!(arrived.keys().next_back() < Some(&id), "record {id} is out of order")
                }
            }
            arrived.insert(id, record);
        }
        let missing = records
            .iter()
            .find(|record| id_of(record).and_then(|id| arrived.get(&id)) != Some(record));
        ensure!(missing.is_none(), "a record is missing: {missing:?}");
        Ok(())
    }
}

fn id_of(record: &Value) -> Option<u64> {
    record["id"].as_str()?.parse().ok()
}
