//! Continuous pings from one official client to another.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result};
use hydrascale_kit::{clients::Tailscaled, wait};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    checker::{connections::PING_EVERY, nanos},
    history::{Connection, ConnectionStep, Recorder},
    workload::client::Client,
};

/// Time after which a ping has failed.
const PING_LIMIT: Duration = Duration::from_secs(1);
/// Time limit for the first answer.
const FIRST_LIMIT: Duration = Duration::from_secs(60);

/// Permission of a connection, and the results of its pings. Clones share them.
#[derive(Clone)]
pub(super) struct Pings {
    connection: Connection,
    recorder: Recorder,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Default)]
struct Progress {
    /// Time of the last acknowledgement, and true for a permission; `None` during a change.
    expected: Option<(Instant, bool)>,
    /// Time at which the newest ping with the expected result was sent.
    right_at: Option<Instant>,
}

impl Pings {
    /// Waits until the connection works, and pings until the end of the run.
    pub(super) async fn start(
        client: Client,
        connection: Connection,
        from: &Arc<Tailscaled>,
        to: &Arc<Tailscaled>,
        tasks: &mut JoinSet<Result<()>>,
    ) -> Result<Self> {
        let address = to.run("ip -4").await?.trim().to_owned();
        let works = async || from.ping(&address, PING_LIMIT).await.then_some(());
        let first = wait::until("a ping is answered", FIRST_LIMIT, works).await;
        first.with_context(|| format!("connection {connection:?}"))?;
        let pings =
            Self { connection, recorder: client.recorder.clone(), progress: Arc::default() };
        pings.acknowledged(true);
        let ends = [from, to].map(Arc::clone);
        tasks.spawn(pings.clone().run(client, ends, address));
        Ok(pings)
    }

    async fn run(self, client: Client, ends: [Arc<Tailscaled>; 2], address: String) -> Result<()> {
        let mut open = JoinSet::new();
        while !client.is_stopped() {
            let pings = self.clone();
            let from = Arc::clone(&ends[0]);
            let address = address.clone();
            open.spawn(async move {
                let sent = Instant::now();
                pings.ended(sent, from.ping(&address, PING_LIMIT).await);
            });
            while open.try_join_next().is_some() {}
            sleep(PING_EVERY).await;
        }
        open.join_all().await;
        Ok(())
    }

    fn ended(&self, sent: Instant, answered: bool) {
        let took = nanos(sent.elapsed());
        self.record(ConnectionStep::Ping { took, answered });
        let mut progress = self.progress();
        let is_right = |(since, permitted)| since <= sent && permitted == answered;
        if progress.expected.is_some_and(is_right) {
            progress.right_at = progress.right_at.max(Some(sent));
        }
    }

    /// Records that a change is about to be sent.
    pub(super) fn requested(&self, what: String) {
        self.progress().expected = None;
        self.record(ConnectionStep::Requested { what });
    }

    /// Records the acknowledgement of a change. Returns its time.
    pub(super) fn acknowledged(&self, permitted: bool) -> Instant {
        self.record(ConnectionStep::Acknowledged { permitted });
        let now = Instant::now();
        self.progress().expected = Some((now, permitted));
        now
    }

    /// Returns true if a ping that was sent after `time` had the expected result.
    pub(super) fn was_right_after(&self, time: Instant) -> bool {
        self.progress().right_at >= Some(time)
    }

    fn record(&self, step: ConnectionStep) {
        self.recorder.connection(self.connection, step);
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
