//! Posture attributes from a stand-in for Fleet.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use axum::http::Uri;
use futures::{StreamExt, TryStreamExt, stream};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::load::{cpu_time, raise_open_files_limit};
use hydrascale_kit::network::netns;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::program::Program::{Haproxy, Server, Tailscale};
use hydrascale_kit::rest::Rest;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Group, scenarios, wait};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

const LIMIT: Duration = Duration::from_secs(300);
const WAIT_LIMIT: Duration = Duration::from_secs(60);
const OPTIONS: &str = "webhooks: {allowed_networks: [127.0.0.1/32]}\n";
const COLLECT: &str = "settings set posture.collect_serial_numbers true";
const ADVICE: &str = "Turn on disk encryption.";
/// Unlike a TSMP ping, this one passes the packet filter.
const PING: &str = "ping --icmp --c=1 --timeout=1s 100.64.0.1";

pub(crate) fn group() -> Group {
    Group::new("inventories")
        .ci(scenarios! {
            LIMIT, &[Server, Haproxy, Tailscale];
            "only a device that complies reaches production, and not one that copies its serial number" => managed_device,
        })
        .on_request(scenarios! {
            6 * LIMIT, &[Server];
            #[alone = "measures CPU time"]
            "measure a poll of 10,000 devices with ten differences" => measure,
        })
}

fn serial_number(device: usize) -> String {
    format!("PF3X{device:05}")
}

/// Stand-in for Fleet. It has one host for each entry, which says whether the host complies.
struct Fleet {
    hosts: Arc<Mutex<Vec<bool>>>,
    /// Command that makes a tailnet poll it.
    set_up: String,
}

impl Fleet {
    async fn start(context: &Context, count: usize) -> Result<Self> {
        let hosts = Arc::new(Mutex::new(vec![true; count]));
        let shared = Arc::clone(&hosts);
        let page = move |uri: Uri| {
            let number = |name: &str| {
                let mut pairs = uri.query().unwrap_or_default().split('&');
                pairs
                    .find_map(|pair| pair.strip_prefix(name)?.parse::<usize>().ok())
                    .unwrap_or_default()
            };
            let (size, all) = (number("per_page="), shared.lock().clone());
            let listed = all.into_iter().enumerate().skip(number("page=") * size).take(size);
            std::future::ready(json!({"hosts": Vec::from_iter(listed.map(host))}).to_string())
        };
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, token) = (listener.local_addr()?, context.scratch().join("token"));
        tokio::spawn(axum::serve(listener, Router::new().fallback(page)).into_future());
        fs::write(&token, "token\n")?;
        let set_up = format!(
            "inventories set fleet --url http://{address} --secret-file {}",
            token.display()
        );
        Ok(Self { hosts, set_up })
    }
}

fn host((device, complies): (usize, bool)) -> Value {
    let encrypted = json!({"description": "Tailscale: fleetPolicy:encrypted", "response": if complies { "pass" } else { "fail" }});
    let other = json!({"name": "Screen lock", "description": "x".repeat(100), "response": "pass"});
    let policies = Vec::from_iter(std::iter::repeat_n(other, 9).chain([encrypted]));
    json!({"hardware_serial": serial_number(device), "seen_time": "2026-01-01T00:00:00Z", "policies": policies})
}

/// Gives all clients of the scenario SMBIOS 3.0 tables with this serial number.
fn install_firmware_tables(number: &str) -> Result<()> {
    netns::mount_small(Path::new("/sys/firmware"), 1)?;
    let dir = Path::new("/sys/firmware/dmi/tables");
    fs::create_dir_all(dir)?;
    // The system's structure names its first string as the serial number. Type 127 ends the table.
    let table =
        [&[1, 8, 0, 0, 0, 0, 0, 1], number.as_bytes(), &[0, 0, 127, 4, 1, 0, 0, 0]].concat();
    let mut entry =
        [&b"_SM3_"[..], &[0, 24, 3, 0, 0, 1, 0, u8::try_from(table.len())?], &[0; 11]].concat();
    entry[5] = entry.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte));
    fs::write(dir.join("smbios_entry_point"), entry)?;
    Ok(fs::write(dir.join("DMI"), table)?)
}

async fn expect_no_access(client: &Tailscaled) -> Result<()> {
    client.expect_status(ADVICE).await?;
    client.expect_status("\"Peer\": null").await?;
    ensure!(client.run(PING).await.is_err(), "{} reaches production", client.hostname());
    Ok(())
}

async fn managed_device(context: Context) -> Result<()> {
    install_firmware_tables(&serial_number(0))?;
    let fleet = Fleet::start(&context, 1).await?;
    let mut tailnet =
        Tailnet::start_with(&context, Options { blocks: OPTIONS, ..Options::default() }).await?;
    let policy = json!({
        "tagOwners": {"tag:prod": []},
        "postures": {"posture:managed": {"assertions": ["fleetPolicy:encrypted == true"], "onFailure": {"endUserMessage": ADVICE}}},
        "grants": [{"src": ["alice@"], "dst": ["tag:prod"], "ip": ["*"], "srcPosture": ["posture:managed"]}],
    });
    tailnet.set_policy(&policy).await?;
    tailnet.administer(COLLECT).await?;
    let mut options = tailnet.client("prod");
    options.auth_key = tailnet.create_key("--tags tag:prod").await?;
    let _prod = tailnet.join_through(0, &options).await?;
    let laptop = tailnet.join("laptop", "--report-posture").await?;
    expect_no_access(&laptop).await?;
    tailnet.administer(&fleet.set_up).await?;
    laptop.expect(PING, "pong").await?;

    context.step("a second device reports the same number");
    let copy = tailnet.join("copy", "--report-posture").await?;
    wait::until("the copy is flagged", WAIT_LIMIT, async || {
        let flagged = tailnet.administer("nodes posture serials --flagged").await.ok()?;
        (flagged[0]["name"] == "copy").then_some(())
    })
    .await?;
    tailnet.administer("inventories sync fleet").await?;
    expect_no_access(&copy).await?;
    laptop.expect(PING, "pong").await?;

    context.step("the laptop stops complying under a new leader");
    fleet.hosts.lock()[0] = false;
    tailnet.kill_leader().await?;
    tailnet.administer("inventories sync fleet").await?;
    expect_no_access(&laptop).await?;

    context.step("the second device is confirmed as the reinstalled laptop");
    tailnet.administer("nodes posture confirm copy").await?;
    fleet.hosts.lock()[0] = true;
    tailnet.administer("inventories sync fleet").await?;
    copy.expect(PING, "pong").await?;
    expect_no_access(&laptop).await
}

/// Registers a simulated client, which leaves after it has reported its serial number.
async fn report(server: SocketAddr, auth_key: String, device: usize) -> Result<()> {
    let (key, identity) = (fetch_server_key(server).await?, Identity::generate(&mut rand::rng()));
    let mut connection = Connection::open(server, &key, &identity, CAPVER).await?;
    let hostname = format!("laptop{device}");
    connection.register(&Registration { auth_key, hostname, ..Registration::default() }).await?;
    let mut stream = connection.stream_with(json!({})).await?;
    let request = stream.next_request().await?;
    connection.answer(&request, &json!({"SerialNumbers": [serial_number(device)]})).await
}

async fn measure(context: Context) -> Result<()> {
    const DEVICES: usize = 10_000;
    raise_open_files_limit()?;
    let fleet = Fleet::start(&context, DEVICES).await?;
    let cluster =
        Cluster::start_with(&context, 1, Options { blocks: OPTIONS, ..Options::default() }).await?;
    let (rest, server) = (Rest::new(&cluster).await?, cluster.client_addresses()[0]);
    let run = async |line: &str| cluster.retry_command(0, &Vec::from_iter(line.split(' '))).await;
    rest.ok("PUT", "/policy", json!({"policy": r#"{"grants": []}"#})).await?;
    run(COLLECT).await?;
    let auth_key = rest.user_with_key("ann", json!({"reusable": true})).await?;
    let reports = stream::iter(0..DEVICES).map(|device| report(server, auth_key.clone(), device));
    reports.buffer_unordered(250).boxed().try_collect::<()>().await?;
    run(&fleet.set_up).await?;
    let replica = cluster.replica(0)?;
    wait::until("all nodes have attributes, and the replica is idle", LIMIT, async || {
        let nodes =
            replica.get("/posture/inventory").await.ok()?["inventories"][0]["nodes"].as_u64()?;
        let connected =
            replica.get("/node/clients").await.ok()?.to_string().contains(r#""online":true"#);
        (nodes == DEVICES as u64 && !connected).then_some(())
    })
    .await?;

    fleet.hosts.lock().iter_mut().step_by(DEVICES / 10).for_each(|complies| *complies = false);
    let before = cpu_time(&cluster.pids())?;
    run("inventories sync fleet").await?;
    context.measured(
        "CPU of the leader",
        format!("{:?}", cpu_time(&cluster.pids())?.saturating_sub(before)),
    );
    let record = replica.get("/audit?limit=1").await?["records"][0].take();
    let changed = record["changes"].as_array().context("no changes")?.len();
    ensure!(record["action"] == "inventory.sync" && changed == 10, "{record}");
    Ok(())
}
