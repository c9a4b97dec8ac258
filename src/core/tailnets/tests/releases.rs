//! Replays the logs of recent releases. Their replicas run beside ours during an upgrade, so at
//! their feature levels every command must keep its outcome and its rows. Never record the log of a
//! published release again: an intended difference needs the next feature level.
//!
//! `.ci/record-log` writes the log of a new release. It is text, compressed with zstd:
//!
//! ```text
//! INDEX TIME_MS TAILNET COMMAND = OUTCOME ROWS [STATE]
//! ```
//!
//! The command and its stored outcome are protobuf in hex. `ROWS` is a digest of the stored rows,
//! which include audit records and webhook events. Some lines also have the digest of the state in
//! memory. Each index 1 starts a new cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::{env, fs};

use bytes::{Buf, Bytes};
use data_encoding::HEXLOWER;
use hydrascale_machine::{FEATURE_LEVELS, Row, RowWrite};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Command, outcome};
use hydrascale_state::{ApplyContext, decode_outcome, encode_outcome, required_level};
use hydrascale_types::{TailnetId, Timestamp};
use prost::Message;

use crate::{Applied, Tailnets};

const RELEASES: [Release; 2] = [
    Release { version: "0.2.0", level: 5, commands: 140 },
    Release { version: "0.3.0", level: 6, commands: 162 },
];
/// Entries between two digests of the state, which are slow to compute.
const STATE_INTERVAL: u64 = 100;

struct Release {
    version: &'static str,
    /// Highest feature level.
    level: u32,
    /// Number of kinds of commands.
    commands: usize,
}

#[test]
fn the_log_of_each_release_gives_the_recorded_results() {
    RELEASES.iter().for_each(replay);
}

#[test]
fn the_log_of_each_release_has_every_command() {
    RELEASES.iter().for_each(check_coverage);
}

fn replay(&Release { version, level, .. }: &Release) {
    let mut replica = Replica::default();
    for (number, line) in (1..).zip(read_log(version).lines()) {
        let (input, recorded) = line.split_once(" = ").unwrap();
        let entry = Entry::parse(input, level);
        let op = entry.command.op.as_ref().unwrap();
        assert!(required_level(op) <= level, "{version}:{number} now needs a higher level: {op:?}");
        let (applied, result) = replica.apply(&entry);
        assert_eq!(
            result,
            recorded,
            "{version}:{number}: {entry:?}\n\nrecorded: {:?}\n\nnow: {applied:?}",
            outcome_of(recorded)
        );
    }
}

fn check_coverage(&Release { version, level, commands }: &Release) {
    let [mut accepted, mut in_additional] = [BTreeSet::new(), BTreeSet::new()];
    for line in read_log(version).lines() {
        let (input, recorded) = line.split_once(" = ").unwrap();
        let entry = Entry::parse(input, level);
        let op = entry.command.op.unwrap();
        let mut names = vec![op.name()];
        if let Op::Audited(audited) = op {
            names.extend(audited.command.and_then(|inner| Some(inner.op?.name())));
        }
        if entry.tailnet != TailnetId::FIRST {
            in_additional.extend(names);
        } else if !matches!(outcome_of(recorded), outcome::Result::Refusal(_)) {
            accepted.extend(names);
        }
    }
    assert_eq!(accepted.len(), commands, "{version}: accepted in the first tailnet");
    assert!(in_additional.len() > 100, "{in_additional:?}");
}

#[test]
#[ignore = "run by .ci/record-log"]
fn record_results() {
    let commands = fs::read_to_string(env::var_os("HYDRASCALE_COMMANDS").unwrap()).unwrap();
    let mut replica = Replica::default();
    let mut log = String::new();
    for input in commands.lines() {
        let (_, result) = replica.apply(&Entry::parse(input, FEATURE_LEVELS.max));
        log.extend([input, " = ", &result, "\n"]);
    }
    let path = concat!("testdata/", env!("CARGO_PKG_VERSION"), ".log.zst");
    let file = fs::File::create_new(path).expect("this version has no log yet");
    zstd::stream::copy_encode(log.as_bytes(), file, 19).unwrap();
}

fn read_log(version: &str) -> String {
    let path = format!("{}/testdata/{version}.log.zst", env!("CARGO_MANIFEST_DIR"));
    String::from_utf8(zstd::decode_all(fs::File::open(path).unwrap()).unwrap()).unwrap()
}

fn from_hex(text: &str) -> Bytes {
    HEXLOWER.decode(text.as_bytes()).unwrap().into()
}

fn outcome_of(result: &str) -> outcome::Result {
    let (hex, _) = result.split_once(' ').unwrap();
    decode_outcome(from_hex(hex)).unwrap().result.unwrap()
}

#[derive(Debug)]
struct Entry {
    ctx: ApplyContext,
    tailnet: TailnetId,
    command: Command,
}

impl Entry {
    fn parse(input: &str, level: u32) -> Self {
        let mut fields = input.split(' ');
        let mut next = || fields.next().unwrap();
        let index = next().parse().unwrap();
        let now = Timestamp::from_unix_ms(next().parse().unwrap());
        Self {
            ctx: ApplyContext { index, now, level },
            tailnet: TailnetId(next().parse().unwrap()),
            command: Command::decode(from_hex(next())).unwrap(),
        }
    }
}

#[derive(Default)]
struct Replica {
    tailnets: Tailnets,
    rows: BTreeMap<Bytes, Row>,
    /// Exclusive or of the hashes of `rows`.
    digest: u32,
}

impl Replica {
    /// Applies an entry. Also returns the result as the log has it.
    fn apply(&mut self, entry: &Entry) -> (Applied, String) {
        if entry.ctx.index == 1 {
            *self = Self::default();
        }
        let applied = self.tailnets.apply(&entry.ctx, entry.tailnet, &entry.command).unwrap();
        applied.writes.iter().for_each(|write| self.store(write));
        let outcome = HEXLOWER.encode(&encode_outcome(applied.outcome.clone()));
        let mut result = format!("{outcome} {:08x}", self.digest);
        if entry.ctx.index.is_multiple_of(STATE_INTERVAL) {
            result.extend([" ", &HEXLOWER.encode(&self.tailnets.digest())]);
            // As after a restart, so that the following entries also check the loader.
            self.tailnets = Tailnets::load(self.rows.values().cloned()).unwrap();
        }
        (applied, result)
    }

    fn store(&mut self, write: &RowWrite) {
        let hash = |row: &Row| {
            let hash = blake3::keyed_hash(blake3::hash(&row.key).as_bytes(), &row.value);
            hash.as_bytes().as_slice().get_u32()
        };
        let replaced = match write {
            RowWrite::Put(row) => {
                self.digest ^= hash(row);
                self.rows.insert(row.key.clone(), row.clone())
            }
            RowWrite::Delete(key) => self.rows.remove(key),
        };
        self.digest ^= replaced.as_ref().map_or(0, hash);
    }
}
