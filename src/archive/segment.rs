//! Entries of nodes in blocks, and blocks in objects. Entries have identities, so merging the same
//! ones twice changes nothing.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::net::IpAddr;

use bytes::Bytes;
use hydrascale_peer_proto::archive::v1::{Block, Entries, Party, Report, Segment};
use prost::Message as _;

/// Size of an object, above which the next block starts another one.
pub(crate) const OBJECT_BYTES: usize = 3 << 20;
/// Number of flows, above which the next report starts another block.
const BLOCK_FLOWS: usize = 20_000;

pub(crate) fn encode_block(node_id: u64, entries: &Entries) -> io::Result<Block> {
    let reporters = BTreeSet::from_iter(entries.reports.iter().map(|report| report.reporter));
    let own = reporters.into_iter().map(|index| party(entries, index));
    let names = own.flat_map(|party| party.tags.iter().chain([&party.node]));
    let users = entries.parties.iter().filter(|party| party.user_id != 0);
    let names = names.cloned().chain(users.map(|party| user_entry(&party.user)));
    let user_ids = entries.parties.iter().map(|party| party.user_id).filter(|id| *id != 0);
    Ok(Block {
        node_id,
        names: BTreeSet::from_iter(names).into_iter().collect(),
        user_ids: BTreeSet::from_iter(user_ids).into_iter().collect(),
        entries: zstd::bulk::compress(&entries.encode_to_vec(), 0)?.into(),
    })
}

/// Returns the form in which a user's name is among the names of a block.
pub(crate) fn user_entry(name: &str) -> String {
    format!("user:{}", name.to_ascii_lowercase())
}

/// Blocks are authenticated before they are decoded, so their size needs no limit.
pub(crate) fn decode_block(block: &Block) -> io::Result<Entries> {
    Ok(Entries::decode(Bytes::from(zstd::decode_all(&block.entries[..])?))?)
}

/// Divides blocks among objects.
pub(crate) fn pack(blocks: impl IntoIterator<Item = Block>) -> Vec<Segment> {
    let mut segments: Vec<Segment> = Vec::new();
    let mut room = 0;
    for block in blocks {
        let size = block.encoded_len();
        match segments.last_mut().filter(|_| size <= room) {
            Some(last) => last.blocks.push(block),
            None => {
                segments.push(Segment { blocks: vec![block] });
                room = OBJECT_BYTES;
            }
        }
        room = room.saturating_sub(size);
    }
    segments
}

pub(crate) fn party(entries: &Entries, index: u32) -> &Party {
    static NOBODY: Party = Party {
        node_id: 0,
        node: String::new(),
        user_id: 0,
        user: String::new(),
        tags: Vec::new(),
    };
    entries.parties.get(index as usize).unwrap_or(&NOBODY)
}

pub(crate) fn address_bytes(address: IpAddr) -> Bytes {
    match address {
        IpAddr::V4(v4) => Bytes::copy_from_slice(&v4.octets()),
        IpAddr::V6(v6) => Bytes::copy_from_slice(&v6.octets()),
    }
}

pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Entries under construction, with each party once.
#[derive(Default)]
pub(crate) struct Builder {
    pub(crate) entries: Entries,
    indexes: HashMap<Party, u32>,
}

impl Builder {
    pub(crate) fn index(&mut self, party: &Party) -> u32 {
        if let Some(index) = self.indexes.get(party) {
            return *index;
        }
        let index = u32::try_from(self.entries.parties.len()).unwrap_or(u32::MAX);
        self.entries.parties.push(party.clone());
        self.indexes.insert(party.clone(), index);
        index
    }
}

/// The distinct reports and recordings of one node.
#[derive(Default)]
pub(crate) struct Merger {
    full: Vec<Entries>,
    open: Builder,
    flows: usize,
    reports: HashSet<u64>,
    recordings: HashSet<(String, String)>,
}

impl Merger {
    /// Adds a report whose parties are in `source`. The digest of use keeps its view.
    pub(crate) fn add_report(&mut self, mut report: Report, source: &Entries) {
        if report.flows.is_empty() || !self.reports.insert(report.id) {
            return;
        }
        if self.flows >= BLOCK_FLOWS {
            self.full.push(std::mem::take(&mut self.open).entries);
            self.flows = 0;
        }
        self.flows += report.flows.len();
        report.view = None;
        report.reporter = self.open.index(party(source, report.reporter));
        for flow in &mut report.flows {
            flow.source = self.open.index(party(source, flow.source));
        }
        self.open.entries.reports.push(report);
    }

    pub(crate) fn add(&mut self, mut entries: Entries) {
        for report in std::mem::take(&mut entries.reports) {
            self.add_report(report, &entries);
        }
        for recording in entries.recordings {
            if self.recordings.insert((recording.id.clone(), recording.sha256.clone())) {
                self.open.entries.recordings.push(recording);
            }
        }
    }

    pub(crate) fn finish(self, node_id: u64) -> io::Result<Vec<Block>> {
        let all = self.full.iter().chain([&self.open.entries]);
        all.filter(|entries| **entries != Entries::default())
            .map(|entries| encode_block(node_id, entries))
            .collect()
    }
}
