//! Tests of the contents of messages and of their receivers.

use hydrascale_netmap::testing::client::Client;

use super::*;

#[tokio::test(start_paused = true)]
async fn the_first_message_is_a_full_map_and_peers_are_sorted_without_the_viewer() {
    let mut replica = Replica::with_nodes(3).await;
    let mut frames = replica.stream(NodeId(2));
    let first = next(&mut frames).await;
    assert_eq!(first.node.as_ref().map(|node| node.id), Some(NodeId(2)));
    let peers: Vec<_> = first.peers.iter().map(|peer| peer.id.0).collect();
    assert_eq!(peers, [1, 3]);
    assert!(first.peers.iter().all(|peer| peer.online == Some(false) && peer.machine.is_none()));
    assert!(first.derp_map.is_some() && first.dns_config.is_some() && first.ssh_policy.is_some());
    assert_eq!(first.user_profiles.len(), 1);
    assert!(first.packet_filters.contains_key("base"));
}

#[tokio::test(start_paused = true)]
async fn a_new_node_an_update_and_a_removal_reach_a_stream_as_deltas() {
    let mut replica = Replica::with_nodes(1).await;
    let mut frames = replica.stream(NodeId(1));
    settled(&mut frames).await;
    let id = replica.register(2).await;
    let added = next(&mut frames).await;
    assert_eq!(added.peers_changed.first().map(|peer| peer.id), Some(id));
    assert_eq!(added.user_profiles.len(), 1);
    assert!(added.derp_map.is_none() && added.dns_config.is_none() && added.node.is_none());
    settle().await;
    replica.update_endpoint(id, 41641);
    let moved = next(&mut frames).await;
    let patch = moved.peers_changed_patch.first().unwrap();
    assert_eq!(patch.endpoints.as_ref().map(Vec::len), Some(1));
    assert!(patch.online.is_none() && moved.peers_changed.is_empty());
    settle().await;
    replica.delete(id).await;
    assert_eq!(next(&mut frames).await.peers_removed, [id]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_streams_is_online_for_its_peers() {
    let mut replica = Replica::with_nodes(2).await;
    let mut frames = replica.stream(NodeId(1));
    settled(&mut frames).await;
    let _other = replica.stream(NodeId(2));
    let online = next(&mut frames).await;
    let patch = online.peers_changed_patch.first().unwrap();
    assert_eq!((patch.node_id, patch.online, patch.last_seen), (NodeId(2), Some(true), None));
}

#[tokio::test(start_paused = true)]
async fn all_receivers_of_a_change_share_its_bytes() {
    let mut replica = Replica::with_nodes(3).await;
    let mut streams = [1, 2, 3].map(|id| replica.stream(NodeId(id)));
    for frames in &mut streams {
        settled(frames).await;
    }
    replica.update_endpoint(NodeId(3), 1);
    let [first, second, _own] = &mut streams;
    let sent = [next_frame(first).await, next_frame(second).await];
    assert_eq!(sent[0].as_ptr(), sent[1].as_ptr());
}

#[tokio::test(start_paused = true)]
async fn compressed_streams_say_the_same() {
    let mut replica = Replica::with_nodes(2).await;
    let mut raw = replica.stream(NodeId(1));
    let plain = next_frame(&mut raw).await;
    let mut frames = replica.stream_with(StreamRequest { zstd: true, ..request(NodeId(1)) }, 64);
    let compressed = next_frame(&mut frames).await;
    let (len, payload) = compressed.split_at(4);
    assert_eq!(u32::from_le_bytes(len.try_into().unwrap()) as usize, payload.len());
    let json = zstd::bulk::decompress(payload, 1 << 20).unwrap();
    let mut same: MapResponse = decode(&json).unwrap();
    let mut expected = message(&plain);
    // The first stream has brought the node online meanwhile.
    same.node.as_mut().unwrap().online = None;
    expected.node.as_mut().unwrap().online = None;
    assert_eq!(same, expected);
}

#[tokio::test(start_paused = true)]
async fn one_shot_requests_get_one_message_and_leave_the_stream_alone() {
    let mut replica = Replica::with_nodes(1).await;
    let mut frames = replica.stream(NodeId(1));
    next(&mut frames).await;
    let once = StreamRequest { kind: MapKind::Once, stale: true, ..request(NodeId(1)) };
    let mut once = replica.stream_with(once, 4);
    assert_eq!(replica.ended().await, StreamEnd::Sent);
    let message = next(&mut once).await;
    assert!(message.node.is_some() && !message.display_messages.is_empty());
    assert_eq!(once.recv().await, None);
    assert_eq!(replica.streams.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn streams_that_start_in_the_middle_of_changes_end_up_with_the_same_netmap() {
    let mut replica = Replica::with_nodes(6).await;
    let mut clients = Vec::new();
    for round in 0..30_u16 {
        let id = NodeId(u64::from(round % 5) + 1);
        replica.update_endpoint(id, round + 1);
        if round % 3 == 0 {
            let frames = replica.stream(NodeId(u64::from(round % 4) + 1));
            clients.push((Client::default(), frames));
        }
        if round == 17 {
            replica.delete(NodeId(6)).await;
        }
        sleep(BATCH_WINDOW / 3).await;
    }
    settle().await;
    // Of several streams of one node only the last remains, and it has received every change.
    for (client, frames) in clients.iter_mut().rev().take(4) {
        while let Ok(frame) = frames.try_recv() {
            client.take_frames(&frame);
        }
        let id = client.node.as_ref().unwrap().id;
        let mut fresh = Client::default();
        let once = StreamRequest { kind: MapKind::Once, ..request(id) };
        fresh.take_frames(&next_frame(&mut replica.stream_with(once, 4)).await);
        assert_eq!(client.peers, fresh.peers, "peers of node {id}");
        assert_eq!(client.peers.len(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_configuration_reaches_open_streams_although_the_state_is_unchanged() {
    let mut replica = Replica::with_nodes(2).await;
    let config = hydrascale_net::reloadable::Reloadable::from(NetmapConfig::default());
    let streams = MapStreams::new(replica.cluster.clone(), config.clone(), || NOW);
    let mut frames = replica.stream_on(&streams, request(NodeId(1)), 64);
    settled(&mut frames).await;
    let mut new = NetmapConfig::default();
    new.dns.base_domain = "new.test".to_owned();
    new.tailnet_name = "control.test".to_owned();
    config.set(new);
    let map = next(&mut frames).await;
    assert_eq!(map.domain, "control.test");
    assert_eq!(map.peers[0].name, "host2.new.test.");
}

#[tokio::test(start_paused = true)]
async fn clients_get_the_time_twice_after_it_was_set_back() {
    let mut replica = Replica::with_nodes(2).await;
    let ahead = NOW.saturating_add(Duration::from_secs(3600));
    let (time, read) = tokio::sync::watch::channel(ahead);
    let config = NetmapConfig::default().into();
    let streams = MapStreams::new(replica.cluster.clone(), config, move || *read.borrow());
    let mut frames = replica.stream_on(&streams, request(NodeId(1)), 64);
    assert_eq!(next(&mut frames).await.control_time, Some(ahead));
    settled(&mut frames).await;

    time.send_replace(NOW);
    for _ in 0..2 {
        let message = next(&mut frames).await;
        assert_eq!((message.control_time, message.peers.len()), (Some(NOW), 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_node_is_made_to_connect_to_its_home_relay_once() {
    let mut replica = Replica::with_nodes(1).await;
    let cluster = replica.cluster.clone();
    let policy = r#"{"derpMap": {"OmitDefaultRegions": true, "Regions":
        {"7": {"RegionName": "Oslo", "Nodes": [{"Name": "a", "HostName": "b"}]}}}}"#;
    cluster.ok(op::set_policy(policy)).await;
    let audited = |op| {
        pb::command::Op::Audited(Box::new(pb::Audited {
            precondition: None,
            command: Some(Box::new(pb::Command { op: Some(op) })),
            entry: Some(pb::AuditEntry { actor: "socket".to_owned(), ..Default::default() }),
            caller: None,
        }))
    };
    cluster.ok(audited(op::delete_node(1))).await;
    let changes = vec![cluster.state().deleted_node(NodeId(1)).unwrap().change];
    cluster.ok(audited(pb::Undo { changes, policy_references: None }.into())).await;
    settle().await;

    for expected in [vec!["Oslo (reconnecting)", "Oslo"], vec!["Oslo"]] {
        let mut frames = replica.stream(NodeId(1));
        sleep(Duration::from_secs(10)).await;
        let messages = settled(&mut frames).await;
        let maps = messages.into_iter().filter_map(|message| message.derp_map?.regions);
        let names: Vec<_> = maps.flatten().map(|(_, region)| region.region_name).collect();
        assert_eq!(names, expected);
    }
}
