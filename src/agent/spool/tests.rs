use hydrascale_types::Timestamp;
use hydrascale_types::uploads::{Flow, REPORTS_MAX, Reports, VIEW_ITEMS_MAX};
use tempfile::tempdir;

use super::*;
use crate::checkpoint::Logging;
use crate::view::View;

fn open(dir: &Path, blocks: u64) -> (Spool, Checkpoint) {
    Spool::open(dir, blocks * BLOCK_BYTES, Metrics::default()).unwrap()
}

fn add(spool: &mut Spool, ids: impl IntoIterator<Item = u64>) -> Result<(), SpoolError> {
    let reports: Vec<_> = ids.into_iter().map(|id| Report { id, ..Report::default() }).collect();
    spool.commit(&reports, &Checkpoint { logging: Logging::Off, ..Checkpoint::default() })
}

fn ids(spool: &mut Spool) -> Vec<u64> {
    spool.oldest(REPORTS_MAX).reports.iter().map(|report| report.id).collect()
}

#[test]
fn reports_stay_until_they_are_confirmed_also_over_a_restart() {
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 100);
    add(&mut spool, [7, 8, 9]).unwrap();
    let first = spool.oldest(1);
    assert_eq!(spool.remove_through(first.last), 1);
    drop(spool);
    let (mut spool, checkpoint) = open(dir.path(), 100);
    add(&mut spool, [5]).unwrap();
    assert_eq!(ids(&mut spool), [8, 9, 5]);
    assert_eq!(checkpoint.logging, Logging::Off);
}

#[test]
fn another_node_does_not_inherit_reports() {
    let identity = |node: &str| Identity { node: node.to_owned(), ..Identity::default() };
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 100);
    let view = Some(View { identity: identity("1"), ..View::default() });
    spool.commit(&[Report::default()], &Checkpoint { view, ..Checkpoint::default() }).unwrap();
    drop(spool);
    let (mut spool, _) = open(dir.path(), 100);
    for (node, kept) in [("1", 1), ("2", 0)] {
        spool.set_owner(identity(node));
        let batch = spool.oldest(REPORTS_MAX);
        assert_eq!((batch.owner, batch.reports.len()), (Some(identity(node)), kept));
    }
}

#[test]
fn a_second_agent_is_refused() {
    let dir = tempdir().unwrap();
    let _first = open(dir.path(), 1);
    let second = Spool::open(dir.path(), 1, Metrics::default());
    assert!(matches!(second, Err(SpoolError::Locked(_))));
}

#[test]
fn a_full_spool_drops_and_counts_the_oldest() {
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 3);
    add(&mut spool, 1..=5).unwrap();
    assert_eq!(ids(&mut spool), [3, 4, 5]);
    assert_eq!(spool.metrics.dropped.get(), 2);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3 + 1);
}

#[test]
fn an_interrupted_commit_counts_only_with_its_checkpoint() {
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 100);
    add(&mut spool, [7]).unwrap();
    fs::copy(spool.path(1, REPORT), spool.path(2, STAGED)).unwrap();
    fs::rename(spool.path(1, REPORT), spool.path(1, STAGED)).unwrap();
    drop(spool);
    assert_eq!(ids(&mut open(dir.path(), 100).0), [7]);
}

#[test]
fn a_failed_commit_leaves_the_earlier_reports() {
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 100);
    add(&mut spool, [1]).unwrap();
    fs::create_dir(dir.path().join(NEW_CHECKPOINT)).unwrap();
    assert!(add(&mut spool, [2]).is_err());
    fs::remove_dir(dir.path().join(NEW_CHECKPOINT)).unwrap();
    add(&mut spool, [3]).unwrap();
    assert_eq!(spool.metrics.dropped.get(), 1);
    drop(spool);
    assert_eq!(ids(&mut open(dir.path(), 100).0), [1, 3]);
}

#[test]
fn damaged_files_do_not_block_the_others() {
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 100);
    add(&mut spool, [1, 2]).unwrap();
    fs::write(spool.path(1, REPORT), "{").unwrap();
    fs::write(dir.path().join(CHECKPOINT), "[").unwrap();
    drop(spool);
    let (mut spool, _) = open(dir.path(), 100);
    add(&mut spool, [3]).unwrap();
    assert_eq!(ids(&mut spool), [2, 3]);
    assert_eq!(spool.metrics.dropped.get(), 1);
}

#[test]
fn the_largest_report_fits_into_a_request_of_its_own() {
    let address = [0xffff_u16; 8].into();
    let time = Timestamp::from_unix_ms(1_799_999_999_999);
    let flow = Flow {
        source: address,
        source_node: Some(u64::MAX),
        destination: Some(address),
        protocol: u8::MAX,
        port: u16::MAX,
        first: time,
        last: time,
        connections: u64::MAX,
        sent: u64::MAX,
        received: u64::MAX,
    };
    let small = Report { flows: vec![flow.clone()], ..Report::default() };
    let largest = Report {
        hidden_ports: vec![u16::MAX; VIEW_ITEMS_MAX],
        routes: vec![address.into(); VIEW_ITEMS_MAX],
        flows: vec![flow; FLOWS_MAX],
        ..Report::default()
    };
    let dir = tempdir().unwrap();
    let (mut spool, _) = open(dir.path(), 10_000);
    spool.commit(&[largest, small], &Checkpoint::default()).unwrap();
    let reports = spool.oldest(REPORTS_MAX).reports;
    assert_eq!(reports.len(), 1);
    assert!(serde_json::to_vec(&Reports { reports }).unwrap().len() <= REPORTS_BYTES_MAX);
}
