//! CPU time of an agent under a steady rate of new connections.
//!
//! The server connects to itself from the address of a peer. The agent cannot tell the difference,
//! and the two clients would need more CPU time for this load than a test machine has.

use std::io;
use std::net::{IpAddr, Ipv6Addr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::load::{cpu_time, resident_bytes};
use hydrascale_kit::{Context, wait};
use serde_json::json;
use tokio::time::sleep_until;

use super::site::{LIMIT, Node, Site};
use super::traffic;

/// Each port gets 100 connections a second, so that the client has enough source ports.
const PORTS: std::ops::Range<u16> = 8000..8010;
const PAUSE: Duration = Duration::from_millis(10);
/// The kernel keeps a closed connection for two minutes, so its table is full only after that.
const WARM_UP: Duration = Duration::from_secs(130);
/// The default interval, so that the measurement includes one report.
const WINDOW: Duration = Duration::from_mins(1);
const PERCENT_MAX: f64 = 5.0;

pub(crate) async fn measure(context: Context) -> Result<()> {
    let policy = json!({"grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"]}]});
    let mut site = Site::start(&context, &policy).await?;
    site.tailnet.administer("settings set connection_logs.enabled true").await?;
    let laptop = Node::join(&site.client("laptop", "--user alice").await?, "").await?;
    let db = Node::join(&site.client("db", "--user bob").await?, "--netfilter-mode=off").await?;
    let mut agent = db.start_agent("60s").await?;
    for port in PORTS {
        let listener = db.host.enter(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))?;
        thread::spawn(move || listener.incoming().for_each(drop));
    }
    db.client.expect_status("laptop").await?;
    let (from, to) = (laptop.ipv4, db.ipv4);
    db.host.configure(&format!(
        "addr add {from} dev lo
        route replace table local local {to} dev tailscale0 src {from}"
    ))?;

    let start = Instant::now();
    let load = PORTS.map(|port| traffic::on(&db.host, move || connect(to, port, start)));
    let pids = [agent.pid()];
    let watch = async {
        sleep_until((start + WARM_UP).into()).await;
        let before = cpu_time(&pids)?;
        sleep_until((start + WARM_UP + WINDOW).into()).await;
        Ok(cpu_time(&pids)? - before)
    };
    let (counts, used) = tokio::try_join!(try_join_all(load), watch)?;
    let made: u64 = counts.iter().sum();
    let rate = made as f64 / (WARM_UP + WINDOW).as_secs_f64();
    let percent = 100.0 * used.div_duration_f64(WINDOW);
    context.measured("new connections a second", format!("{rate:.0}"));
    context.measured("CPU time of the agent", format!("{percent:.1} % of a core"));
    context.measured("memory of the agent", format!("{} MiB", resident_bytes(&pids)? >> 20));

    agent.terminate(LIMIT).await?;
    let _agent = db.start_agent("1s").await?;
    wait::until_ok("each connection is reported once", LIMIT, async || {
        let rows = site.connections("--to db").await?;
        let of_peer = rows.iter().filter(|row| row["source"]["node"] == "laptop");
        let reported: u64 = of_peer.filter_map(|row| row["connections"].as_u64()).sum();
        ensure!(reported == made, "{reported} of {made}");
        Ok(())
    })
    .await?;
    ensure!(rate >= 990.0, "this machine is too slow for the load");
    ensure!(percent < PERCENT_MAX, "the bound is {PERCENT_MAX} %");
    Ok(())
}

/// Connects at a steady rate until the end of the window, and returns the number of connections.
fn connect(to: IpAddr, port: u16, start: Instant) -> io::Result<u64> {
    let mut count = 0;
    while start.elapsed() < WARM_UP + WINDOW {
        TcpStream::connect((to, port))?;
        count += 1;
        thread::sleep((PAUSE * count).saturating_sub(start.elapsed()));
    }
    Ok(count.into())
}
