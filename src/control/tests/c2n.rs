//! Tests of requests to clients and of probes, on three replicas.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use futures::StreamExt;
use hydrascale_config::ProbeConfig;
use hydrascale_maps::c2n::{ANSWER_BYTES_MAX, AnswerError, C2n, ECHO, Prober};
use hydrascale_peer_proto::relay::v1::MeshBatch;
use hydrascale_state::testing::op;
use hydrascale_types::{NodeId, ReplicaId};
use prost::Message;
use serde_json::json;
use tokio::task::JoinSet;

use super::super::testing::{
    SERVER_URL, TestClient, TestFrames, TestServer, TestSession, WAIT_TIMEOUT,
};
use super::map::{join, server_with_key, stored};

const SUBNET: &str = "10.1.0.0/16";

/// The leader, and a second replica with the map streams of two routers.
struct Probes {
    leader: TestServer,
    second: TestServer,
    links: JoinSet<()>,
    prober: Prober,
}

struct Router {
    client: TestClient,
    session: TestSession,
    frames: TestFrames,
}

impl Probes {
    async fn start() -> (Self, [Router; 2]) {
        let (leader, key) = server_with_key().await;
        let second = leader.sibling().await;
        let routers = [Router::join(&second, &key, 1).await, Router::join(&second, &key, 2).await];
        let prober = Prober {
            cluster: leader.cluster.clone(),
            c2n: c2n(&leader),
            config: ProbeConfig {
                enabled: true,
                interval: WAIT_TIMEOUT,
                timeout: WAIT_TIMEOUT / 2,
            },
        };
        let links = connect(&leader, &second);
        tokio::time::pause();
        (Self { leader, second, links, prober }, routers)
    }

    fn primary_and_failing(&self) -> (u64, Vec<u64>) {
        let state = self.leader.cluster.state();
        let primary = state.primary_router(SUBNET.parse().unwrap()).unwrap();
        (primary.0, state.failing_routers().map(|id| id.0).collect())
    }
}

impl Router {
    async fn join(server: &TestServer, key: &str, seed: u8) -> Self {
        let (client, session) = join(server, key, seed).await;
        let request = client.map_request(json!({"Hostinfo": {"RoutableIPs": [SUBNET]}}));
        let mut frames = session.map(&request).await;
        frames.next().await.unwrap();
        server.cluster.ok(op::set_routes(seed.into(), &[SUBNET])).await;
        stored(server, &client, |node| {
            !node.hostinfo.routable_ips.is_empty() && server.cluster.state().is_online(node.id)
        })
        .await;
        Self { client, session, frames }
    }

    /// Returns the path for the answer to the next request.
    async fn request(&mut self) -> String {
        loop {
            if let Some(url) = self.frames.next().await.unwrap()["PingRequest"]["URL"].as_str() {
                return url.strip_prefix(SERVER_URL).unwrap().to_owned();
            }
        }
    }

    /// Answers requests until an answer is accepted.
    async fn answer(&mut self) {
        loop {
            let path = self.request().await;
            if post(&self.session, &path, "").await == 204 {
                return;
            }
        }
    }
}

fn c2n(server: &TestServer) -> Arc<C2n> {
    Arc::clone(server.control.streams().c2n())
}

fn connect(one: &TestServer, other: &TestServer) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (from, to) in [(one, other), (other, one)] {
        let mut messages = c2n(from).messages_for(to.cluster.replica_id());
        let (from, to) = (from.cluster.replica_id(), c2n(to));
        tasks.spawn(async move {
            while let Some(message) = messages.next().await {
                let for_older_replica = MeshBatch::decode(&*message);
                assert_eq!(for_older_replica, Ok(MeshBatch::default()));
                assert!(to.receive(from, &message));
            }
        });
    }
    tasks
}

async fn post(session: &TestSession, path: &str, body: impl Into<Bytes>) -> u16 {
    session.exchange(Method::POST, path, body).await.0.as_u16()
}

#[tokio::test]
async fn an_answer_is_accepted_once_at_any_replica_and_only_from_the_asked_machine() {
    let (probes, [mut asked, other]) = Probes::start().await;
    let third = probes.leader.lagging_sibling().await;
    let state = third.cluster.linearizable().await.unwrap();
    let _links = connect(&probes.leader, &third);
    let session = asked.client.dial(&third).await;
    let answering = async {
        let path = asked.request().await;
        assert_eq!(post(&other.session, &path, "forged").await, 404);
        assert_eq!(post(&session, "/machine/c2n/1/x", "").await, 400);
        assert_eq!(post(&session, "/machine/c2n/9/1", "").await, 404);
        assert_eq!(post(&session, &path, vec![0; ANSWER_BYTES_MAX + 1]).await, 413);
        assert_eq!(post(&session, &path, "real").await, 204);
        assert_eq!(post(&session, &path, "again").await, 404);
    };
    let asking = probes.prober.c2n.ask(state.node(NodeId(1)).unwrap(), ECHO, WAIT_TIMEOUT);
    assert_eq!(tokio::join!(asking, answering).0.unwrap(), "real");
}

#[tokio::test]
async fn a_machine_has_few_answers_on_their_way() {
    let (probes, [router, _]) = Probes::start().await;
    let c2n = c2n(&probes.second);
    let machine = router.client.machine.public();
    let answer = |token| c2n.answer(ReplicaId(1), token, machine, Bytes::new());
    let results = futures::future::join_all((0..9).map(answer)).await;
    assert_eq!(results[8], Err(AnswerError::TooMany));
    assert_eq!(answer(9).await, Err(AnswerError::NotRequested));
}

#[tokio::test]
async fn a_silent_router_is_replaced_and_reported_and_only_changes_are_written() {
    let (probes, [mut first, mut second]) = Probes::start().await;
    let cluster = &probes.leader.cluster;
    tokio::join!(probes.prober.round(), second.answer());
    assert_eq!(probes.primary_and_failing(), (2, vec![1]));
    assert!(cluster.report().warnings.concat().contains("device (1)"));
    tokio::join!(probes.prober.round(), first.answer(), second.answer());
    assert_eq!(probes.primary_and_failing(), (2, vec![]));

    let index = cluster.applied_index();
    let first_answer_lost = async {
        second.request().await;
        second.answer().await;
    };
    tokio::join!(probes.prober.round(), first.answer(), first_answer_lost);
    assert_eq!(cluster.applied_index(), index);
}

#[tokio::test]
async fn a_replica_without_a_quorum_replaces_a_silent_router_until_the_quorum_is_back() {
    let (probes, [_silent, mut standby]) = Probes::start().await;
    probes.leader.cluster.ok(op::change_setting("node.routes.regional", Some(1))).await;
    let mut tasks = JoinSet::new();
    tasks.spawn(probes.second.control.streams().local_prober().run(true));
    for (has_quorum, routes) in [(false, json!([SUBNET])), (true, json!(null))] {
        probes.leader.log.set_available(has_quorum);
        probes.leader.log.advance(Duration::from_secs(5));
        let is_told = async {
            loop {
                let message = standby.frames.next().await.unwrap();
                if let Some(url) = message["PingRequest"]["URL"].as_str() {
                    post(&standby.session, url.strip_prefix(SERVER_URL).unwrap(), "").await;
                } else if message["Node"].is_object() && message["Node"]["PrimaryRoutes"] == routes
                {
                    return;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(30), is_told).await.unwrap();
        assert_eq!(probes.primary_and_failing(), (1, vec![]), "nothing is stored");
    }
}

#[tokio::test]
async fn the_primary_stays_if_all_fail_and_failures_end_with_the_probes() {
    let (mut probes, _routers) = Probes::start().await;
    probes.prober.round().await;
    assert_eq!(probes.primary_and_failing(), (1, vec![1, 2]));
    probes.prober.config.enabled = false;
    probes.prober.round().await;
    assert_eq!(probes.primary_and_failing(), (1, vec![]));
}

#[tokio::test]
async fn a_replica_that_fails_during_a_probe_is_no_failure_of_its_routers() {
    let (mut probes, _routers) = Probes::start().await;
    let links = &mut probes.links;
    let failure = async {
        tokio::time::sleep(Duration::from_secs(4)).await;
        links.abort_all();
    };
    tokio::join!(probes.prober.round(), failure);
    assert_eq!(probes.primary_and_failing(), (1, vec![]));
}
