use std::future::ready;

use hydrascale_types::uploads::Report;
use parking_lot::Mutex;
use tempfile::tempdir;

use super::*;
use crate::checkpoint::Checkpoint;
use crate::metrics::Metrics;

const INTERVAL: Duration = Duration::from_mins(1);

/// Runs a sender with the reports 1, 2 and 3 for some intervals. `answer` gets the number of each
/// request and its IDs. Returns the IDs of all requests.
async fn requests(
    intervals: f64,
    answer: impl Fn(usize, &[u64]) -> Result<(), UploadError>,
) -> (Vec<Vec<u64>>, Shared) {
    let dir = tempdir().unwrap();
    let metrics = Metrics::default();
    let (mut spool, _) = Spool::open(dir.path(), 1 << 20, metrics.clone()).unwrap();
    let reports = [1, 2, 3].map(|id| Report { id, ..Report::default() });
    spool.commit(&reports, &Checkpoint::default()).unwrap();
    let shared = Shared::new(spool, Logging::On, metrics);
    let requests = Mutex::new(Vec::new());
    let post = |_, Reports { reports }| {
        let ids: Vec<_> = reports.iter().map(|report| report.id).collect();
        let mut requests = requests.lock();
        let outcome = answer(requests.len(), &ids);
        requests.push(ids);
        ready(outcome.map(|()| ReportsReply { internet_destinations: true, time: clock::now() }))
    };
    let mut sender = Sender::new(&shared, INTERVAL, post);
    let _ = timeout(INTERVAL.mul_f64(intervals), sender.run::<()>()).await;
    (requests.into_inner(), shared)
}

#[tokio::test(start_paused = true)]
async fn reports_are_sent_with_the_same_ids_until_they_are_confirmed() {
    let later = || Err(UploadError::Later("no leader".to_owned()));
    let (sent, shared) = requests(9.0, |number, _| if number < 2 { later() } else { Ok(()) }).await;
    assert_eq!(sent, [[1, 2, 3]; 3]);
    assert_eq!((shared.metrics.sent.get(), shared.metrics.spooled.get()), (3, 0));
    assert_eq!((shared.logging(), shared.problem()), (Logging::WithInternetDestinations, None));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_report_takes_no_other_along() {
    let rejected = || Err(UploadError::Rejected("invalid".to_owned()));
    let (sent, shared) =
        requests(9.0, |_, ids| if ids.contains(&2) { rejected() } else { Ok(()) }).await;
    assert_eq!(sent, [vec![1, 2, 3], vec![1], vec![2], vec![3]]);
    assert_eq!((shared.metrics.sent.get(), shared.metrics.dropped.get()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn while_logs_are_off_nothing_is_kept_and_each_interval_asks_again() {
    let (sent, shared) = requests(2.5, |_, _| Err(UploadError::Off)).await;
    assert_eq!(sent, [vec![1, 2, 3], vec![], vec![]]);
    assert_eq!((shared.logging(), shared.problem()), (Logging::Off, None));
    assert_eq!(shared.metrics.spooled.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_sender_waits_and_keeps_its_reports() {
    let throttled = UploadError::Throttled { wait: 5 * INTERVAL, reason: "share".to_owned() };
    let (sent, shared) = requests(9.0, |_, _| Err(throttled.clone())).await;
    assert_eq!(sent, [[1, 2, 3]; 2]);
    assert!(shared.is_throttled.load(Ordering::Relaxed));
    assert!(shared.problem().is_some_and(|problem| problem.contains("share")));
}
