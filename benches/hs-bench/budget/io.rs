//! Output of replicas to their disks and TCP connections, as the kernel counts it.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::load::{Figure, written_bytes};
use hydrascale_kit::network::address::{CLIENT_PORT, PEER_PORT};
use tokio::process::Command;

/// Returns the output of each process since its start, without connections that are closed.
pub(super) async fn totals(pids: &[u32]) -> Result<Vec<Vec<Figure>>> {
    let options = ["--tcp", "--info", "--numeric", "--processes", "--oneline"];
    let listed = Command::new("ss").args(options).output().await.context("run ss")?;
    ensure!(listed.status.success(), "ss cannot list the sockets");
    let sockets = String::from_utf8(listed.stdout)?;
    let totals = pids.iter().map(|pid| {
        let sent = |port: u16, label: &str| {
            let (owner, port) = (format!("pid={pid},"), format!(":{port} "));
            // The statistics after the owner have numbers that look like ports.
            let all = sockets
                .lines()
                .filter_map(|line| line.split_once(&owner))
                .filter(|(addresses, _)| addresses.contains(&port));
            all.filter_map(|(_, statistics)| number_after(statistics, label)).sum()
        };
        Ok(vec![
            Figure::new("messages to replicas", sent(PEER_PORT, "data_segs_out:"), "1"),
            Figure::new("bytes to replicas", sent(PEER_PORT, "bytes_sent:"), "B"),
            Figure::new("bytes to clients", sent(CLIENT_PORT, "bytes_sent:"), "B"),
            Figure::new("bytes to disk", written_bytes(*pid)? as f64, "B"),
        ])
    });
    totals.collect()
}

fn number_after(text: &str, label: &str) -> Option<f64> {
    let (_, rest) = text.split_once(label)?;
    rest.split_whitespace().next()?.parse().ok()
}
