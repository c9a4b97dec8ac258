use futures::future::join_all;
use hydrascale_proto::state::v1 as pb;
use tokio::time::sleep;

use super::*;
use crate::testing::{Start as _, Tailnet, op};
use crate::{AuditEvent, Cluster, LocalControl};

/// Proposes with an API key, or as the local socket.
async fn propose(tailnet: &Cluster, key: Option<u64>, op: Op) -> Result<pb::Done, ProposeError> {
    let caller = pb::Caller { credential: key.map(Credential::ApiKeyId), ..Default::default() };
    let event = AuditEvent {
        actor: format!("{key:?}"),
        source: None,
        action: "test".to_owned(),
        target: String::new(),
    };
    tailnet.propose_for(caller, op, &event).await
}

/// Tailnet with two changes per second, in which a child of the owner's key has created 30 keys.
struct Theft {
    acme: Cluster,
    owner: u64,
    stolen: Vec<u64>,
    _first: Cluster,
    _control: LocalControl,
}

impl Theft {
    async fn start() -> Self {
        let (first, control) = Tailnet::builder().user("ann").start().await;
        let acme = first.create_tailnet("acme").await;
        let key = |number| Op::from(op::api_key(number, None, &["all"]));
        let owner = propose(&acme, None, key(1)).await.unwrap().id;
        let thief = propose(&acme, Some(owner), key(2)).await.unwrap().id;
        let mut stolen = Vec::new();
        for number in 3..33 {
            stolen.push(propose(&acme, Some(thief), key(number)).await.unwrap().id);
        }
        let quotas = vec![pb::QuotaValue { quota: Quota::ChangesPerSecond.into(), max: 2 }];
        let id = acme.state().id().0;
        first.ok(pb::UpdateTailnet { id, quotas, ..Default::default() }).await;
        sleep(Duration::from_secs(10)).await;
        Self { acme, owner, stolen, _first: first, _control: control }
    }

    /// Runs `change` while all stolen keys propose `flood`, and checks that it waits for one of them at most.
    async fn during<T>(&self, flood: Op, change: impl Future<Output = T>) -> T {
        let flooding = self.stolen.iter().map(|key| propose(&self.acme, Some(*key), flood.clone()));
        let changing = async {
            sleep(Duration::from_millis(100)).await;
            timeout(Duration::from_millis(1300), change).await.expect("the flood delays the change")
        };
        tokio::join!(join_all(flooding), changing).1
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_edits_does_not_use_up_the_last_disk_space() {
    let (first, control) = Tailnet::builder().start().await;
    let acme = first.create_tailnet("acme").await;
    let key = Some(propose(&acme, None, op::api_key(1, None, &["all"]).into()).await.unwrap().id);
    let user = acme.ok(op::create_user("bob")).await.id;
    let edit = || op::set_policy(&format!("{{}}{}", " ".repeat(600_000)));
    control.set_short_of_space(true);
    for _ in 0..2 {
        propose(&acme, key, edit()).await.unwrap();
        // Repays the share of the log.
        sleep(Duration::from_secs(60)).await;
    }
    let error = propose(&acme, key, edit()).await.unwrap_err();
    assert!(error.to_string().contains("nearly full"), "{error}");

    let start = Instant::now();
    for _ in 0..10 {
        propose(&acme, key, op::suspend(user, true)).await.unwrap();
    }
    assert!(start.elapsed() >= Duration::from_secs(7), "revocations commit, but slowly");
    propose(&acme, None, edit()).await.expect("an operator has no limit");

    sleep(Duration::from_secs(60)).await;
    control.set_short_of_space(false);
    propose(&acme, key, edit()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_thief_with_child_keys_does_not_starve_revocations() {
    let theft = Theft::start().await;
    let user = theft.acme.ok(op::create_user("bob")).await.id;
    let revoking = propose(&theft.acme, Some(theft.owner), op::suspend(user, true));
    theft.during(op::delete_node(99), revoking).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_flood_does_not_fail_the_changes_of_another_key() {
    let theft = Theft::start().await;
    let creating = propose(&theft.acme, Some(theft.owner), op::create_user("bob"));
    theft.during(op::create_user("eve"), creating).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_flood_does_not_keep_a_token_request_from_the_log() {
    let theft = Theft::start().await;
    let issuing = theft.acme.propose(pb::CreateOauthToken::default().into());
    let result = theft.during(op::create_user("eve"), issuing).await;
    assert!(matches!(result, Err(ProposeError::Refused(_))), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn the_local_socket_does_not_wait_for_the_quota() {
    let theft = Theft::start().await;
    let users = (0..10).map(|number| op::create_user(&format!("user{number}")));
    let creating = join_all(users.map(|op| propose(&theft.acme, None, op)));
    assert!(theft.during(op::create_user("eve"), creating).await.iter().all(Result::is_ok));
}
