use std::sync::mpsc;

use futures::future::join_all;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{advance, sleep};

use super::*;
use crate::blocking::spawn_blocking;
use crate::pool::has_low_priority;

/// Occupies all threads for requests until the result is dropped.
async fn hang_requests(share: &CpuShare) -> Vec<mpsc::Sender<()>> {
    let mut releases = Vec::new();
    for _ in 0..PROCESSORS.div_ceil(2) {
        let (release, released) = mpsc::channel();
        let (started, has_started) = oneshot::channel();
        let handler = async move { started.send(()).is_ok() && released.recv().is_ok() };
        tokio::spawn(share.run_request(handler));
        has_started.await.unwrap();
        releases.push(release);
    }
    releases
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_handler_that_never_returns_delays_only_the_requests_of_its_tailnet() {
    let [stuck, other] = [(); 2].map(|()| CpuShare::limited());
    let releases = hang_requests(&stuck).await;
    let later = stuck.run_request(async {});
    let with_timer = || async { sleep(Duration::from_millis(1)).await };
    tokio::spawn(with_timer()).await.unwrap();
    other.run_request(with_timer()).await;
    stuck.run(with_timer()).await;
    drop(releases);
    later.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_request_to_a_stuck_tailnet_releases_its_connection() {
    let share = CpuShare::limited();
    let _releases = hang_requests(&share).await;
    let connection = Arc::new(());
    let held = Arc::clone(&connection);
    drop(share.run_request(async move { drop(held) }));
    assert_eq!(Arc::strong_count(&connection), 1);
}

#[test]
fn blocking_work_of_a_handler_does_not_take_the_threads_of_others() {
    let runtime = Builder::new_multi_thread().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async {
        let hang = |_| {
            let (release, released) = mpsc::channel::<()>();
            spawn_blocking(move || released.recv());
            release
        };
        let handler = async move { Vec::from_iter((0..2000).map(hang)) };
        let _releases = CpuShare::limited().run_request(handler).await;
        spawn_blocking(|| ()).await.unwrap();
        CpuShare::limited().spawn(|| ()).await.unwrap();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_requests_leave_blocking_threads_for_the_revocations_of_their_tailnet() {
    let share = CpuShare::limited();
    let mut releases = Vec::new();
    for _ in 0..BLOCKING_THREADS_MIN.max(*PROCESSORS) {
        let (release, released) = mpsc::channel::<()>();
        let (started, has_started) = oneshot::channel();
        let work = move || started.send(()).is_ok() && released.recv().is_ok();
        tokio::spawn(share.run_request(async move { spawn_blocking(work).await }));
        has_started.await.unwrap();
        releases.push(release);
    }
    share.spawn(|| ()).await.unwrap();
    drop(releases);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_reaches_only_the_owner_of_its_task() {
    let share = CpuShare::limited();
    let failing = share.run(async { assert!(!is_on_own_threads()) });
    assert!(tokio::spawn(failing).await.unwrap_err().is_panic());
    join_all((0..1000).map(|_| share.run(yield_now()))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_blocking_work_beyond_the_share_has_a_low_priority() {
    let [heavy, light] = [(); 2].map(|()| CpuShare::limited());
    heavy.0.as_ref().unwrap().blocking.account.charge(Duration::from_secs(10));
    assert!(heavy.spawn(has_low_priority).await.unwrap());
    assert!(!heavy.run(async { has_low_priority() }).await);
    assert!(!light.spawn(has_low_priority).await.unwrap());
    assert!(!CpuShare::default().spawn(has_low_priority).await.unwrap());
    assert!(heavy.load() > light.load());
}

#[tokio::test(start_paused = true)]
async fn an_account_earns_a_tenth_of_a_processor_and_forgets_old_work() {
    let account = Account::default();
    account.charge(Duration::from_millis(150));
    assert_eq!(account.debt(), Duration::from_millis(500));
    advance(Duration::from_mins(1)).await;
    assert!(!account.is_overdrawn() && account.load() < 0.001);
}
