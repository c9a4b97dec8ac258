//! Floor of a start: reads a backup and decodes the protobuf of each node, on one thread.
//!
//! It checks no checksum, parses no Hostinfo and builds no index. The layout of the file is in
//! `raft/src/log/snapshot/format.rs`.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, Bytes};
use hydrascale_proto::state::v1::NodeRow;
use prost::Message as _;

/// Magic and format version.
const START: &[u8] = b"HYDRSNAP\x01\0\0\0";
const TAG_BLOCK: u8 = 1;
/// Number of the table with the rows of the state.
const STATE: u8 = 1;
/// First byte of the key of a node's row.
const NODES: u8 = 0x30;

/// Returns the rows of all nodes of a backup.
pub(super) fn decode_nodes(backup: &Path) -> Result<Vec<NodeRow>> {
    let file = fs::read(backup).with_context(|| format!("read {}", backup.display()))?;
    let mut file = Bytes::from(file);
    ensure!(take(&mut file, START.len())? == START, "unknown format of the backup");
    let header_bytes = length(&mut file)?;
    let _checksum = file.try_get_u32()?;
    take(&mut file, header_bytes)?;
    let mut nodes = Vec::new();
    while file.try_get_u8()? == TAG_BLOCK {
        let table = file.try_get_u8()?;
        let raw_bytes = length(&mut file)?;
        let stored_bytes = length(&mut file)?;
        let _checksum = file.try_get_u32()?;
        let stored = take(&mut file, stored_bytes)?;
        if table == STATE {
            let block = zstd::bulk::decompress(&stored, raw_bytes)?;
            decode_block(block.into(), &mut nodes)?;
        }
    }
    Ok(nodes)
}

fn decode_block(mut block: Bytes, nodes: &mut Vec<NodeRow>) -> Result<()> {
    while !block.is_empty() {
        let key_bytes = length(&mut block)?;
        let value_bytes = length(&mut block)?;
        let key = take(&mut block, key_bytes)?;
        let value = take(&mut block, value_bytes)?;
        if key.first() == Some(&NODES) {
            nodes.push(NodeRow::decode(value)?);
        }
    }
    Ok(())
}

fn length(input: &mut Bytes) -> Result<usize> {
    Ok(usize::try_from(input.try_get_u32_le()?)?)
}

fn take(input: &mut Bytes, count: usize) -> Result<Bytes> {
    ensure!(count <= input.len(), "the backup is truncated");
    Ok(input.split_to(count))
}
