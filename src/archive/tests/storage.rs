//! Copies, compaction, retention, queues, and the separation of tailnets.

use std::collections::BTreeMap;

use hydrascale_backups::ArchiveBucket;
use hydrascale_proto::state::v1::{DeleteLogStream, DeleteTailnet, PutLogStream, StreamRecords};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::testing::cast;

impl World {
    async fn connect(&self, port: u16) {
        let report = self.senders.report(MINUTE, vec![self.senders.flow(ANN, DB, port)]);
        self.senders.send(DB, vec![report]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn each_acknowledged_report_counts_once_whichever_replica_is_down() {
    for seed in 0..6 {
        let world = World::start().await;
        let senders = Vec::from_iter(
            world.archives.iter().map(|archive| Senders::new(archive, &world.cluster)),
        );
        let mut dice = StdRng::seed_from_u64(seed);
        let (mut sent, mut expected) = (Vec::new(), BTreeMap::new());
        for _ in 0..40 {
            let down = dice.random_range(0..3);
            let [writer, reader] = [(); 2].map(|()| (down + dice.random_range(1..3)) % 3);
            world.set_down(&[down]);
            world.control.advance(dice.random_range(0..240) * MINUTE);
            match dice.random_range(0..8) {
                0 | 1 => world.compact(writer).await,
                2 => world.round(writer).repair().await.unwrap(),
                3 if !sent.is_empty() => {
                    let again = Clone::clone(&sent[dice.random_range(0..sent.len())]);
                    senders[writer].send(DB, vec![again]).await.unwrap();
                }
                _ => {
                    let port = dice.random_range(1..4);
                    sent.push(
                        world.senders.report(MINUTE, vec![world.senders.flow(ANN, DB, port)]),
                    );
                    senders[writer].send(DB, sent[sent.len() - 1..].to_vec()).await.unwrap();
                    *expected.entry(port).or_insert(0) += 1;
                }
            }
            let wanted = Vec::from_iter(
                expected.iter().map(|(port, count)| format!("ann db:{port} {count}")),
            );
            assert_eq!(world.lines(reader, "tag:db").await, wanted, "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_copy_is_not_acknowledged_and_a_returning_replica_completes_its_own() {
    let world = World::start().await;
    world.set_down(&[1, 2]);
    let report = world.senders.report(MINUTE, Vec::new());
    assert_eq!(world.senders.send(DB, vec![report]).await.unwrap_err().0, 503);
    world.set_down(&[2]);
    world.connect(1).await;
    world.set_down(&[]);
    world.round(2).repair().await.unwrap();
    world.set_down(&[0, 1]);
    let found = world.at(2).connections(world.filter("db")).await.unwrap();
    assert_eq!(lines(&found), ["ann db:1 1"]);
    assert!(found.warnings.concat().contains("records may be missing"));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_copy_is_replaced_and_damage_to_all_is_reported() {
    let world = World::start().await;
    world.set_down(&[2]);
    world.connect(1).await;
    let damage = |replica| std::fs::write(&world.files(replica, "inbox")[0], "damage").unwrap();
    damage(0);
    assert_eq!(world.lines(0, "db").await, ["ann db:1 1"]);
    world.round(0).repair().await.unwrap();
    damage(1);
    assert_eq!(world.lines(0, "db").await, ["ann db:1 1"]);
    damage(0);
    let found = world.at(0).connections(world.filter("db")).await.unwrap();
    assert!(found.rows.is_empty() && found.warnings.concat().contains("is damaged"));
}

#[tokio::test(start_paused = true)]
async fn retention_counts_running_time_and_leaves_nothing() {
    let world = World::start().await;
    world.set_down(&[2]);
    world.connect(1).await;
    world.senders.record(RECORDER, &world.senders.head(1, DB), &cast(ANN, "ls")).await.unwrap();
    world.compact(0).await;
    let files = world.files(0, "").len();
    world.control.advance(1000 * DAY);
    world.cluster.run_for(&world.control, 179 * DAY).await;
    world.round(0).sweep().await.unwrap();
    assert_eq!((files, world.files(0, "").len()), (4, 4));

    world.cluster.run_for(&world.control, 2 * DAY).await;
    world.round(0).sweep().await.unwrap();
    world.round(0).repair().await.unwrap();
    assert_eq!((world.files(0, "").len(), world.at(0).room().await.unwrap()[0]), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_tailnet_reads_only_its_own_objects_which_go_with_it() {
    let world = World::start().await;
    world.set_down(&[2]);
    world.connect(1).await;
    let acme = world.cluster.create_tailnet("acme").await;
    let own = world.archives[0].open(acme.state(), &acme.running_time(), acme.now()).unwrap();
    assert_eq!(own.connections(world.filter("*")).await.unwrap().rows, []);
    assert_eq!(own.room().await.unwrap(), [0, 1 << 30]);

    let stolen = Bytes::from(std::fs::read(&world.files(0, "inbox")[0]).unwrap());
    own.store().put(&crate::key::new_key(&own.dir("inbox"), acme.now()), stolen).await.unwrap();
    assert_eq!(own.connections(world.filter("*")).await.unwrap().rows, []);
    world.round(0).sweep().await.unwrap();
    assert_eq!(world.files(0, "").len(), 2);

    let id = acme.state().id().0;
    world.cluster.ok(DeleteTailnet { id, force: false }).await;
    world.round(0).sweep().await.unwrap();
    assert_eq!(world.files(0, "").len(), 2, "the deletion can still be undone");
    world.cluster.ok(DeleteTailnet { id, force: true }).await;
    world.round(0).sweep().await.unwrap();
    assert_eq!((world.files(0, "").len(), world.lines(0, "db").await.len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn the_objects_on_disk_move_to_a_new_bucket() {
    let world = World::start().await;
    world.set_down(&[2]);
    world.connect(1).await;
    let store =
        Store::in_bucket(ArchiveBucket::in_memory(), Some(world.dir.path().join("0")), 1 << 30);
    let moved = Archive::new(store, world.cluster.clone(), Arc::new(raw_noise_key));
    Round::new(&moved, &world.cluster).unwrap().repair().await.unwrap();
    let own = moved
        .open(world.cluster.state(), &world.cluster.running_time(), world.cluster.now())
        .unwrap();
    assert_eq!(lines(&own.connections(world.filter("db")).await.unwrap()), ["ann db:1 1"]);
    assert_eq!(world.files(0, "").len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_queue_gives_way_to_one_notice_and_goes_with_its_stream() {
    let world = World::start().await;
    world.set_down(&[2]);
    let (name, records) = ("flows".to_owned(), StreamRecords::Connections.into());
    world.cluster.ok(PutLogStream { name: name.clone(), records, ..Default::default() }).await;
    let start = world.cluster.now();
    for port in 1..=4 {
        world.connect(port).await;
        world.control.advance(3 * DAY);
        world.compact(0).await;
    }
    let archive = world.at(0);
    let queue = archive.queue(archive.state.log_stream(&name).unwrap());
    let mut found = Vec::new();
    for queued in queue.list().await.unwrap() {
        found.extend(queue.read(&queued).await.unwrap());
    }
    assert_eq!(
        Vec::from_iter(found.iter().map(|record| record.kind)),
        ["gap", "connection", "connection"]
    );
    assert_eq!(
        [&found[0].json["start"], &found[0].json["end"]],
        [start, start.saturating_add(3 * DAY)].map(|at| serde_json::json!(at)).each_ref()
    );

    world.cluster.ok(DeleteLogStream { name }).await;
    world.round(0).sweep().await.unwrap();
    assert_eq!(world.files(0, "queues").len(), 0);
}
