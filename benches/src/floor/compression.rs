//! CPU time of zstd for the JSON of nodes.

use anyhow::Result;
use data_encoding::HEXLOWER;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use zstd::bulk::Compressor;

use super::mean_cpu;

const LEVEL: i32 = 1;
const NODES_PER_FRAME: u8 = 64;
const FRAMES: usize = 100;
const ROUNDS: u32 = 5;

/// Returns the CPU seconds per byte of input, with a reused context.
pub(super) fn cpu_per_byte() -> Result<f64> {
    let mut random = StdRng::seed_from_u64(0);
    // All texts differ, because the processor learns the branches for a text that is repeated.
    let text = |_| {
        let nodes = (0..NODES_PER_FRAME).map(|id| node(id, &mut random));
        Value::from_iter(nodes).to_string()
    };
    let texts: Vec<String> = (0..FRAMES).map(text).collect();
    let bytes: usize = texts.iter().map(String::len).sum();
    let mut compressor = Compressor::new(LEVEL)?;
    let mut frame = Vec::with_capacity(bytes);
    let cpu = mean_cpu(ROUNDS, || {
        for text in &texts {
            compressor.compress_to_buffer(text.as_bytes(), &mut frame)?;
        }
        Ok(())
    })?;
    Ok(cpu.as_secs_f64() / bytes as f64)
}

/// Returns a peer as in a full map. Its three random keys are the part that does not compress.
fn node(id: u8, random: &mut StdRng) -> Value {
    let mut key = |kind: &str| format!("{kind}:{}", HEXLOWER.encode(&random.random::<[u8; 32]>()));
    let addresses = [format!("100.64.0.{id}/32"), format!("fd7a:115c:a1e0::{id:x}/128")];
    json!({
        "ID": id,
        "StableID": id.to_string(),
        "Name": format!("laptop-{id}.tail.test."),
        "User": 1,
        "Key": key("nodekey"),
        "Machine": key("mkey"),
        "DiscoKey": key("discokey"),
        "Addresses": addresses,
        "AllowedIPs": addresses,
        "Endpoints": [format!("192.0.2.{id}:41641"), format!("10.0.0.{id}:41641")],
        "HomeDERP": 1,
        "Hostinfo": { "OS": "linux", "Hostname": format!("laptop-{id}") },
        "Online": true,
        "MachineAuthorized": true,
    })
}
