//! Moves the entries of the inbox to their days, and into the digests of use. Each step writes before
//! it deletes, so an interruption or a second leader only causes copies, which readers ignore.

use std::collections::BTreeMap;
use std::io;

use hydrascale_peer_proto::archive::v1::{Block, Entries};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_types::Timestamp;

use crate::digest::Digest;
use crate::key::{self, CONNECTIONS, SESSIONS, USAGE};
use crate::segment::{Merger, decode_block, encode_block};
use crate::tailnet::Objects;
use crate::{Error, TailnetArchive};

/// Bytes of the inbox in one step, which bound the memory.
const STEP_BYTES: u64 = 4 << 20;
/// Size from which an object is never merged again.
const SMALL_BYTES: u64 = 1 << 20;
/// Number of small objects in a directory that are merged with the next one.
const SMALL_OBJECTS_MAX: usize = 4;

/// New blocks by their kind, and by their directory below the tailnet.
type Sorted = BTreeMap<(&'static str, String), Vec<Block>>;

impl TailnetArchive {
    /// Compacts these objects of the inbox.
    pub(crate) async fn compact(&self, inbox: Objects) -> Result<(), Error> {
        let mut rest = inbox.into_iter().peekable();
        while rest.peek().is_some() {
            let mut bytes = 0;
            let step = std::iter::from_fn(|| {
                rest.next_if(|(_, size)| {
                    bytes += size;
                    bytes - size < STEP_BYTES
                })
            });
            let read = self.read(step.collect()).await?;
            let blocks = read.blocks;
            for ((kind, rest), new) in spawn_blocking(move || sort(&blocks)).await?? {
                self.extend(kind, &format!("{}/{rest}", self.dir(kind)), new).await?;
            }
            self.delete(read.objects).await?;
        }
        Ok(())
    }

    /// Adds blocks to a directory, and merges what is there if that is due.
    async fn extend(&self, kind: &'static str, dir: &str, new: Vec<Block>) -> Result<(), Error> {
        let mut old = self.list(dir).await?;
        old.retain(|_, size| kind == USAGE || *size < SMALL_BYTES);
        if kind != USAGE && old.len() < SMALL_OBJECTS_MAX {
            old.clear();
        }
        let read = self.read(old).await?;
        let (mut blocks, cutoff) = (read.blocks, self.cutoff);
        blocks.extend(new);
        let merge = move || {
            if kind == USAGE { merge_digests(&blocks, cutoff) } else { merge_records(&blocks) }
        };
        self.put_blocks(dir, spawn_blocking(merge).await??).await?;
        self.delete(read.objects).await
    }
}

fn sort(inbox: &[Block]) -> io::Result<Sorted> {
    let mut mergers: BTreeMap<(&str, String, u64), Merger> = BTreeMap::new();
    let mut sorted = Sorted::new();
    let day = |ms: i64| key::day(Timestamp::from_unix_ms(ms));
    for block in inbox {
        let (node, mut entries) = (block.node_id, decode_block(block)?);
        let shard = key::shard(node);
        if !entries.reports.is_empty() {
            sorted.entry((USAGE, shard.clone())).or_default().push(block.clone());
        }
        for report in std::mem::take(&mut entries.reports)
            .into_iter()
            .filter(|report| !report.flows.is_empty())
        {
            let place = (CONNECTIONS, format!("{}/{shard}", day(report.until_ms)), node);
            mergers.entry(place).or_default().add_report(report, &entries);
        }
        for recording in entries.recordings {
            let merger = mergers.entry((SESSIONS, day(recording.ended_ms), node)).or_default();
            merger.add(Entries { recordings: vec![recording], ..Entries::default() });
        }
    }
    for ((kind, rest, node), merger) in mergers {
        sorted.entry((kind, rest)).or_default().extend(merger.finish(node)?);
    }
    Ok(sorted)
}

fn merge_records(blocks: &[Block]) -> io::Result<Vec<Block>> {
    let mut by_node: BTreeMap<u64, Vec<&Block>> = BTreeMap::new();
    blocks.iter().for_each(|block| by_node.entry(block.node_id).or_default().push(block));
    let mut merged = Vec::new();
    for (node, own) in by_node {
        let mut merger = Merger::default();
        for block in own {
            merger.add(decode_block(block)?);
        }
        merged.extend(merger.finish(node)?);
    }
    Ok(merged)
}

/// Returns the digest of each node that has reports or a digest in the blocks.
pub(crate) fn digests(blocks: &[Block]) -> io::Result<BTreeMap<u64, Digest>> {
    let mut found: BTreeMap<u64, Digest> = BTreeMap::new();
    for block in blocks {
        let entries = decode_block(block)?;
        if entries.recordings.is_empty() {
            found.entry(block.node_id).or_default().add(&entries);
        }
    }
    Ok(found)
}

fn merge_digests(blocks: &[Block], cutoff: Option<Timestamp>) -> io::Result<Vec<Block>> {
    let kept = digests(blocks)?
        .into_iter()
        .filter_map(|(node, digest)| Some((node, digest.finish(cutoff)?)));
    kept.map(|(node, usage)| {
        encode_block(node, &Entries { usage: Some(usage), ..Entries::default() })
    })
    .collect()
}
