//! Tests of the spool's files, without a network.

use std::fs;
use std::iter;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use hydrascale_types::uploads::{Ending, RECORDING_BYTES_MAX, RecordingHead};
use tempfile::TempDir;
use tokio::time::Instant;

use super::{HEADER, LINE};
use crate::SpoolError;
use crate::recording::{Recording, Sender};
use crate::spool::{Entry, Spool};

fn open(dir: &Path) -> Arc<Spool> {
    Arc::new(Spool::open(dir, 128 << 20).unwrap())
}

fn write(spool: &Arc<Spool>, text: &str) -> Recording {
    let sender = Sender {
        node: 7,
        address: Ipv4Addr::new(100, 64, 0, 7).into(),
        origin: crate::spool::Origin(1),
    };
    let mut recording = Recording::begin(Arc::clone(spool), sender).unwrap();
    for chunk in text.as_bytes().chunks(16_381) {
        recording.append(chunk).unwrap();
    }
    recording
}

fn entries(spool: &Spool) -> Vec<Entry> {
    iter::from_fn(|| spool.queue.pop(Instant::now()).ok()).collect()
}

fn load(spool: &Spool, entry: &Entry) -> (RecordingHead, String) {
    let body = String::from_utf8(spool.load(entry).unwrap()).unwrap();
    assert!(body.len() <= RECORDING_BYTES_MAX);
    let (head, cast) = body.split_once('\n').unwrap();
    (serde_json::from_str(head).unwrap(), cast.to_owned())
}

#[test]
fn after_a_kill_the_complete_lines_are_an_interrupted_recording() {
    let dir = TempDir::new().unwrap();
    let spool = open(dir.path());
    for text in [&format!("{HEADER}{LINE}[0.2,"), "{\"vers", ""] {
        drop(write(&spool, text));
    }
    drop(spool);
    let mut uploads = Vec::new();
    for _ in 0..2 {
        let spool = open(dir.path());
        let [entry] = entries(&spool).try_into().unwrap();
        assert_eq!(spool.space.lock().used(), entry.charged);
        uploads.push(load(&spool, &entry));
        // A rejected recording is tried again at the next start.
        spool.set_aside(&entry).unwrap();
        assert_eq!(fs::read_dir(dir.path().join("pending")).unwrap().count(), 0);
    }
    assert_eq!(uploads[0], uploads[1]);
    let (head, cast) = &uploads[0];
    assert_eq!((head.sender_node, head.ending), (7, Ending::Interrupted));
    assert_eq!(*cast, format!("{HEADER}{LINE}"));
}

#[test]
fn a_long_session_has_parts_of_whole_lines_that_each_start_with_the_header() {
    let dir = TempDir::new().unwrap();
    let spool = open(dir.path());
    let lines = format!("[1,\"o\",\"{}\"]\n", "x".repeat(1_000_000)).repeat(20);
    let sent = format!("{HEADER}{lines}");
    assert_eq!(write(&spool, &sent).finish(Ending::Complete).unwrap(), sent.len() as u64);
    let [first, second] = entries(&spool).try_into().unwrap();
    let [(first, start), (second, rest)] = [first, second].map(|entry| load(&spool, &entry));
    assert_eq!(first.session, second.session);
    assert_eq!((first.part, first.ending), (1, Ending::Continued));
    assert_eq!((second.part, second.ending), (2, Ending::Complete));
    assert!(start.ends_with('\n'));
    assert!(start + rest.strip_prefix(HEADER).unwrap() == sent);
}

#[test]
fn the_spool_is_private_and_has_one_recorder() {
    let dir = TempDir::new().unwrap();
    let pending = dir.path().join("pending");
    fs::create_dir(&pending).unwrap();
    let spool = open(dir.path());
    assert!(matches!(Spool::open(dir.path(), 1), Err(SpoolError::Locked(_))));
    write(&spool, HEADER).finish(Ending::Complete).unwrap();
    for path in [pending, spool.path(&entries(&spool)[0])] {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o077, 0);
    }
}

#[test]
fn a_damaged_file_and_a_foreign_one_do_not_prevent_a_start() {
    let dir = TempDir::new().unwrap();
    drop(open(dir.path()));
    for name in ["a-1.5.complete", "notes.txt"] {
        fs::write(dir.path().join("pending").join(name), "?\n?\n").unwrap();
    }
    let spool = open(dir.path());
    let [entry] = entries(&spool).try_into().unwrap();
    assert_eq!(spool.load(&entry).unwrap_err().kind(), std::io::ErrorKind::InvalidData);
}
