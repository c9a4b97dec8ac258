//! Services of the client that depend on the netmap.

use std::fs;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::Options;
use serde_json::json;

use crate::tailscaled::tailnet::Tailnet;

pub(crate) async fn extra_records(context: Context) -> Result<()> {
    let publish = |address: &str| {
        let records = json!([{"name": "wiki.tail.test", "type": "A", "value": address}]);
        fs::write(context.scratch().join("records.json"), records.to_string())
    };
    publish("100.64.0.9")?;
    let options =
        Options { dns_lines: "\n  extra_records_path: ../records.json", ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let laptop = tailnet.join("laptop", "").await?;
    laptop.resolve("wiki.tail.test", "100.64.0.9").await?;
    tailnet.kill_leader().await?;
    publish("100.64.0.10")?;
    laptop.resolve("wiki.tail.test", "100.64.0.10").await
}

pub(crate) async fn taildrop(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    tailnet.kill_leader().await?;
    let phone = tailnet.join("phone", "").await?;
    laptop.reach("phone").await?;
    fs::write(laptop.home().join("note.txt"), "hello")?;
    laptop.expect("file cp note.txt phone:", "").await?;
    phone.run("file get --wait .").await?;
    let received = fs::read_to_string(phone.home().join("note.txt"))?;
    ensure!(received == "hello", "the file contains {received:?}");
    Ok(())
}
