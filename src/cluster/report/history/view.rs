//! Converts samples to the response of the API. Pure.

use hydrascale_api_types::cluster::{ClusterHistory, HistoryEvent, HistorySample, ReplicaSample};
use hydrascale_peer_proto::history::v1::{Replica, Sample};
use hydrascale_types::{ReplicaId, Timestamp};

/// Returns the history in cluster time, which is `time` when the clock of the samples is `now_ms`.
pub(super) fn report(samples: &[Sample], now_ms: i64, time: Timestamp) -> ClusterHistory {
    let time_of = |ms: i64| Timestamp::from_unix_ms(ms.saturating_add(time.unix_ms() - now_ms));
    let convert = |sample: &Sample| {
        let replicas = sample.replicas.iter().map(|replica| ReplicaSample {
            id: ReplicaId(replica.id),
            name: replica.name.clone(),
            reachable: replica.reachable,
            leader: sample.leader == Some(replica.id),
            streams: replica.streams,
            relayed_bytes: replica.relayed_bytes,
        });
        HistorySample {
            from: time_of(sample.from_ms),
            to: time_of(sample.to_ms),
            replicas: replicas.collect(),
        }
    };
    ClusterHistory {
        time,
        samples: samples.iter().map(convert).collect(),
        events: events(samples, time_of),
    }
}

fn events(samples: &[Sample], time_of: impl Fn(i64) -> Timestamp) -> Vec<HistoryEvent> {
    let mut events = Vec::new();
    let mut leader = samples.first().and_then(|sample| sample.leader);
    for (before, sample) in samples.iter().zip(samples.iter().skip(1)) {
        let mut add = |kind: &str, replica: Option<&Replica>, text: &str| {
            events.push(HistoryEvent {
                time: time_of(sample.from_ms),
                kind: kind.to_owned(),
                replica: replica.map(|replica| ReplicaId(replica.id)),
                text: format!("{} {text}", replica.map_or("The quorum", |replica| &replica.name)),
            });
        };
        for replica in &sample.replicas {
            let earlier = before.replicas.iter().find(|other| other.id == replica.id);
            match (earlier.is_none_or(|earlier| earlier.reachable), replica.reachable) {
                (true, false) => add("down", Some(replica), "stopped responding"),
                (false, true) => add("up", Some(replica), "came back online"),
                (true, true) | (false, false) => {}
            }
        }
        match (before.quorum, sample.quorum) {
            (true, false) => add("quorumLost", None, "was lost"),
            (false, true) => add("quorumRestored", None, "was restored"),
            (true, true) | (false, false) => {}
        }
        // An observer can miss the leader for a moment, which is no change of the leader.
        if let Some(new) = sample.replicas.iter().find(|replica| Some(replica.id) == sample.leader)
            && leader.replace(new.id) != Some(new.id)
        {
            add("leader", Some(new), "became the leader");
        }
    }
    events
}
