//! Recordings: who may upload, what is believed, and what a change causes.

use hydrascale_types::uploads::{RECORDING_BYTES_MAX, RecordingHead};
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::key::INBOX;
use crate::testing::cast;
use crate::{Error, NodeFilter, RecordingFilter, UserFilter, segment};

fn all(world: &World) -> RecordingFilter {
    let period = [Timestamp::from_unix_ms(0), world.cluster.now()];
    RecordingFilter { server: None, local_user: None, user: None, from: None, period, limit: 10 }
}

#[tokio::test(start_paused = true)]
async fn a_recording_is_found_by_person_server_account_and_time_and_shows_no_escape_sequence() {
    let world = World::start().await;
    let (senders, state) = (&world.senders, world.cluster.state());
    let content = cast(ANN, "ls\u{1b}]0;title\u{7}\n");
    let first = senders.record(RECORDER, &senders.head(1, DB), &content).await.unwrap();
    world.compact(1).await;
    world.control.advance(2 * DAY);
    let second = senders.record(RECORDER, &senders.head(2, ROUTER), b"no header").await.unwrap();

    let day = world.cluster.now().saturating_sub(DAY);
    for (filter, expected) in [
        (all(&world), vec![&second, &first]),
        (RecordingFilter { limit: 1, ..all(&world) }, vec![&second]),
        (
            RecordingFilter { user: UserFilter::new(&state, "ann").ok(), ..all(&world) },
            vec![&first],
        ),
        (
            RecordingFilter { server: NodeFilter::new(&state, "tag:router").ok(), ..all(&world) },
            vec![&second],
        ),
        (RecordingFilter { local_user: Some("root".to_owned()), ..all(&world) }, vec![&first]),
        (RecordingFilter { period: [day, world.cluster.now()], ..all(&world) }, vec![&second]),
    ] {
        let found = world.at(2).recordings(&filter, false).await.unwrap().recordings;
        assert_eq!(Vec::from_iter(found.iter().map(|one| &one.id)), expected, "{filter:?}");
    }
    let shown = world.at(2).recording(&first, true).await.unwrap().recording;
    assert_eq!((&*shown.source.user, &*shown.server.node), ("ann", "db"));
    assert_eq!(shown.command.unwrap(), r"ls\u001b]0;title\u0007\n");
    assert_eq!(world.at(2).cast(&first).await.unwrap(), content);
    let is_plain =
        |path: &PathBuf| std::fs::read(path).unwrap().windows(4).any(|four| four == b"root");
    assert!(!world.files(0, "").iter().any(is_plain));
}

#[tokio::test(start_paused = true)]
async fn only_a_recorder_uploads_and_it_cannot_replace_a_recording() {
    let world = World::start().await;
    let (senders, head) = (&world.senders, world.senders.head(1, DB));
    assert_eq!(senders.record(DB, &head, &cast(ANN, "ls")).await.unwrap_err().0, 403);
    let id = senders.record(RECORDER, &head, &cast(ANN, "ls")).await.unwrap();
    let audited = world.cluster.state().audit_log().last_id();
    assert_eq!(senders.record(RECORDER, &head, &cast(ANN, "ls")).await.unwrap(), id);
    assert_eq!(senders.record(RECORDER, &head, &cast(BOB, "rm")).await.unwrap_err().0, 400);

    assert_eq!(world.at(0).cast(&id).await.unwrap(), cast(ANN, "ls"));
    assert_eq!(world.at(0).recordings(&all(&world), true).await.unwrap().recordings.len(), 1);
    assert_eq!(world.cluster.state().audit_log().last_id(), audited);
    assert_eq!(
        world.at(0).recording(&id, true).await.unwrap().audit_record,
        Some(audited.to_string())
    );
}

#[tokio::test]
async fn the_largest_part_comes_back_whole() {
    let world = World::start().await;
    let mut content = vec![0; RECORDING_BYTES_MAX];
    rand::rngs::StdRng::seed_from_u64(0).fill_bytes(&mut content[..7 << 20]);
    let head = RecordingHead { part: 2, ..world.senders.head(1, DB) };
    let id = world.senders.record(RECORDER, &head, &content).await.unwrap();
    assert!(world.at(1).cast(&id).await.unwrap() == content);
    assert_eq!(world.at(1).recording(&id, true).await.unwrap().parts, [id]);
}

#[tokio::test(start_paused = true)]
async fn a_changed_or_deleted_recording_is_detected_even_if_the_culprit_has_the_key() {
    let world = World::start().await;
    let id =
        world.senders.record(RECORDER, &world.senders.head(1, DB), &cast(ANN, "rm")).await.unwrap();
    let archive = world.at(0);
    let reason = async || match archive.cast(&id).await {
        Err(Error::Altered { reason, .. }) => reason,
        other => panic!("{other:?}"),
    };
    let mut recording = archive.find_recording(&id).await.unwrap().0.unwrap();
    let harmless = zstd::bulk::compress(&cast(ANN, "ls"), 0).unwrap();
    archive.put(&archive.piece_key(&recording, 0), &harmless).await.unwrap();
    world.round(0).repair().await.unwrap();
    world.set_down(&[1, 2]);
    assert!(reason().await.contains("another hash"));

    world.set_down(&[]);
    recording.sha256 =
        data_encoding::HEXLOWER.encode(&<sha2::Sha256 as sha2::Digest>::digest(cast(ANN, "ls")));
    recording.received_ms -= 1;
    archive.put(&archive.piece_key(&recording, 0), &harmless).await.unwrap();
    let entries = hydrascale_peer_proto::archive::v1::Entries {
        recordings: vec![recording],
        ..Default::default()
    };
    archive
        .put_blocks(&archive.dir(INBOX), vec![segment::encode_block(DB, &entries).unwrap()])
        .await
        .unwrap();
    assert!(reason().await.contains("audit log"));

    archive.delete(archive.list(&archive.dir(INBOX)).await.unwrap()).await.unwrap();
    assert!(reason().await.contains("the archive does not"));
}

#[tokio::test(start_paused = true)]
async fn a_full_archive_refuses_uploads_raises_an_alarm_and_keeps_what_it_has() {
    let world = World::with_size(1 << 20).await;
    let mut noise = vec![0; 930 << 10];
    rand::rngs::StdRng::seed_from_u64(0).fill_bytes(&mut noise);
    let id = world.senders.record(RECORDER, &world.senders.head(1, DB), &noise).await.unwrap();
    world.round(0).repair().await.unwrap();
    let refusal =
        world.senders.record(RECORDER, &world.senders.head(2, ROUTER), &noise).await.unwrap_err();
    assert!(refusal.0 == 507 && refusal.1.contains("limit of 1"), "{refusal:?}");
    assert!(world.cluster.state().alarms().any(|(subject, _)| subject == "archive"));
    assert!(world.at(1).cast(&id).await.unwrap() == noise);
}

#[tokio::test(start_paused = true)]
async fn a_session_of_another_tailnet_is_refused() {
    let world = World::start().await;
    let sender_node = world.cluster.create_tailnet("acme").await.state().id().tagged_devices().0;
    let head = RecordingHead { sender_node, ..world.senders.head(1, DB) };
    let (status, reason) = world.senders.record(RECORDER, &head, b"").await.unwrap_err();
    assert!(status == 400 && reason.contains("another tailnet"), "{reason}");
}
