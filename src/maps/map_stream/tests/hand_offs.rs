//! Clients of a replica that is cut off and has no load balancer.

use hydrascale_netmap::Alternatives;

use super::*;

const NODE: NodeId = NodeId(1);

#[tokio::test(start_paused = true)]
async fn a_client_that_returns_is_served_and_tries_again_until_the_repair() {
    let mut replica = Replica::with_nodes(2).await;
    let mut frames = replica.stream(NODE);
    settled(&mut frames).await;
    cut_off(&replica).await;
    for _ in 0..3 {
        let ended = timeout(Duration::from_secs(41), replica.ended()).await;
        assert_eq!(ended, Ok(StreamEnd::HandedOff));
        assert_eq!(delays(settled(&mut frames).await.pop().unwrap()), [0.0, 0.0, 3.0]);
        sleep(Duration::from_secs(3)).await;
        assert!(replica.streams.is_returning(NODE, 0) && !replica.streams.is_returning(NODE, 1));
        frames = replica.stream(NODE);
        let full_map = next(&mut frames).await;
        assert_eq!(full_map.peers.len(), 1);
        assert!(delays(full_map).is_empty());
    }
    replica.control.set_cut_off(false);
    replica.control.set_available(true);
    assert!(timeout(WAIT_TIMEOUT, replica.tasks.join_next()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_new_client_that_is_sent_back_tries_each_replica_before_it_gets_an_old_netmap() {
    let mut replica = Replica::with_nodes(2).await;
    cut_off(&replica).await;
    for expected in [[0.0, 0.0, 3.0], [0.0, 1.5, 3.0], [1.5, 0.0, 3.0]] {
        let first = next(&mut replica.stream(NODE)).await;
        assert!(first.keep_alive);
        assert_eq!(delays(first), expected);
        assert_eq!(replica.ended().await, StreamEnd::HandedOff);
    }
    assert_eq!(next(&mut replica.stream(NODE)).await.peers.len(), 1);
}

async fn cut_off(replica: &Replica) {
    let [own, near, far] = [1_u8, 2, 3].map(|host| [192, 0, 2, host].into());
    replica
        .cluster
        .alternatives()
        .set(Some(Alternatives { own: vec![own], others: vec![near, far] }));
    replica.control.set_available(false);
    replica.control.set_cut_off(true);
    replica.control.advance(Duration::from_secs(31));
    sleep(Duration::from_secs(2)).await;
}

fn delays(message: MapResponse) -> Vec<f64> {
    let plan = message.control_dial_plan.unwrap();
    plan.candidates.iter().map(|candidate| candidate.dial_start_delay_sec).collect()
}
