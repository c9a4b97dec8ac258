//! Driver: runs the planned steps while this replica is the leader, and commits their results.

use std::path::PathBuf;
use std::time::Duration;

use hydrascale_cluster::{Alarm, AppliedChange, Cluster, ProposeError};
use hydrascale_findings::FindingCode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AcmeProgress, SetAcmeProgress};
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::State;
use hydrascale_types::Timestamp;
use tokio::time::{sleep, timeout_at};

use super::authority::{Authority, txt_record};
use super::failure::Failure;
use super::keys::Keys;
use super::metrics::AcmeMetrics;
use super::plan::{self, Step};
use super::transport::Transport;
use crate::dns_challenge::Provider;

/// Interval at which times, leadership and membership are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds of the pause between two requests for the status of an order.
const POLL_MIN: Duration = Duration::from_millis(500);
const POLL_MAX: Duration = Duration::from_mins(10);
/// Bounds of the interval between two requests for renewal information.
const WINDOW_INTERVAL_MIN: Duration = Duration::from_hours(1);
const WINDOW_INTERVAL_MAX: Duration = Duration::from_hours(24);
/// Alarm about missing renewal information, which delays no renewal.
const WINDOW_ALARM: &str = "renewal information of the certificate";

/// Waits until the data of ACME changes, but at most for [`CHECK_INTERVAL`].
pub async fn next_change(cluster: &Cluster, seen: &State) {
    let mut changes = cluster.subscribe();
    if cluster.state().acme() != seen.acme() {
        return;
    }
    let changed = async {
        while let Ok(applied) = changes.recv().await
            && matches!(&applied.change, AppliedChange::Change(change) if !change.acme)
        {}
    };
    let _ = timeout_at(next_tick(CHECK_INTERVAL).deadline(), changed).await;
}

/// Task that orders and renews the certificate.
pub struct Driver {
    cluster: Cluster,
    keys: Keys,
    provider: Option<Box<dyn Provider>>,
    ca_file: Option<PathBuf>,
    metrics: AcmeMetrics,
    clock: fn() -> Timestamp,
    /// Client of the current series of steps.
    transport: Option<Transport>,
    /// Not replicated, so that an idle cluster writes nothing. A new leader asks at once.
    ask_window_at: Timestamp,
}

impl Driver {
    /// Creates the driver. Without a provider, DNS-01 uses the name servers of the replicas.
    pub fn new(
        keys: Keys,
        provider: Option<Box<dyn Provider>>,
        ca_file: Option<PathBuf>,
        metrics: AcmeMetrics,
        clock: fn() -> Timestamp,
    ) -> Self {
        Self {
            cluster: keys.cluster.clone(),
            keys,
            provider,
            ca_file,
            metrics,
            clock,
            transport: None,
            ask_window_at: Timestamp::default(),
        }
    }

    /// Runs the driver. Never returns.
    pub async fn run(mut self) {
        loop {
            let state = self.cluster.state();
            if !self.cluster.leads() {
                self.ask_window_at = Timestamp::default();
            } else if self.has_work(&state)
                // A new leader may not have applied the last step of its predecessor yet.
                && let Ok(state) = self.cluster.linearizable().await
                && self.cluster.leads()
            {
                self.advance(&state).await;
                continue;
            } else if state.acme_settings().is_none() {
                self.cluster.clear_alarm(WINDOW_ALARM).await;
            }
            self.transport = None;
            next_change(&self.cluster, &state).await;
        }
    }

    fn has_work(&self, state: &State) -> bool {
        let (progress, step) = self.plan(state);
        state.settings().is_some() && (step.is_some() || progress != stored(state))
    }

    /// Returns either changed progress, or the stored one with the step that is due.
    fn plan(&self, state: &State) -> (AcmeProgress, Option<Step>) {
        let mut progress = stored(state);
        let settings = state.acme_settings();
        let now = (self.clock)();
        plan::adopt(&mut progress, settings, state.acme().renewal_requests, now);
        let step = plan::next_step(&progress, settings.is_some(), self.ask_window_at, now)
            .filter(|_| progress == stored(state));
        (progress, step)
    }

    async fn advance(&mut self, state: &State) {
        let (mut progress, step) = self.plan(state);
        if let Some(step) = step {
            let result = Box::pin(self.execute(step, &mut progress)).await;
            self.record(step, result, &mut progress).await;
        }
        if progress != stored(state) {
            self.commit(state, progress).await;
        } else if step == Some(Step::ContinueOrder) {
            let pause =
                self.retry_after_delay().max(plan::order_age(&progress, (self.clock)()) / 60);
            sleep(pause.clamp(POLL_MIN, POLL_MAX)).await;
        }
    }

    async fn execute(&mut self, step: Step, progress: &mut AcmeProgress) -> Result<(), Failure> {
        let withdrawn = progress.challenge.take_if(|_| step == Step::WithdrawChallenge);
        let transport = match self.transport.take() {
            Some(transport) => transport,
            None => Transport::new(self.clock, self.ca_file.as_deref()).await?,
        };
        let authority = Authority {
            settings: &progress.settings.clone().unwrap_or_default(),
            transport: self.transport.insert(transport),
            keys: &self.keys,
            provider: self.provider.as_deref(),
            clock: self.clock,
        };
        match step {
            Step::CreateAccount => authority.create_account(progress).await,
            Step::CreateOrder => authority.create_order(progress).await,
            Step::ContinueOrder => authority.continue_order(progress).await,
            Step::AskRenewalWindow => authority.fetch_renewal_window(progress).await,
            Step::WithdrawChallenge => {
                match authority.provider.zip(withdrawn.as_ref().and_then(txt_record)) {
                    Some((provider, record)) => Ok(provider.delete(record).await?),
                    None => Ok(()),
                }
            }
        }
    }

    /// Reports the result of a step, and sets the time of its next attempt.
    async fn record(
        &mut self,
        step: Step,
        result: Result<(), Failure>,
        progress: &mut AcmeProgress,
    ) {
        let now = (self.clock)();
        let demanded = self.retry_after_delay();
        self.metrics.failures.inc_by(result.is_err().into());
        if step == Step::AskRenewalWindow {
            self.ask_window_at =
                now.saturating_add(demanded.clamp(WINDOW_INTERVAL_MIN, WINDOW_INTERVAL_MAX));
        }
        match (step, result) {
            (Step::AskRenewalWindow, Ok(())) => self.cluster.clear_alarm(WINDOW_ALARM).await,
            (Step::AskRenewalWindow, Err(Failure { text, .. })) => {
                let text = format!("{text}; next attempt at {}", self.ask_window_at);
                let alarm = Alarm::new(FindingCode::AcmeRenewalInfoMissing, &text);
                self.cluster.raise_alarm(WINDOW_ALARM, &alarm).await;
            }
            (Step::WithdrawChallenge, Err(Failure { text, .. })) => {
                tracing::warn!(error = text, "TXT record of a challenge left at the DNS provider");
            }
            (_, Err(failure)) => {
                tracing::warn!(?step, error = failure.text, "cannot get certificate");
                plan::fail(progress, &failure, demanded, now);
            }
            (Step::CreateOrder, Ok(())) => {
                self.metrics.orders.inc();
                tracing::info!("certificate ordered");
            }
            (Step::ContinueOrder, Ok(())) => self.ask_window_at = now,
            (Step::CreateAccount | Step::WithdrawChallenge, Ok(())) => {}
        }
    }

    /// Proposes the progress until the progress in `state` has been replaced, by this proposal or
    /// by another one. Repeating the step instead would create another order.
    async fn commit(&self, state: &State, progress: AcmeProgress) {
        let replaces = state.acme().progress_version;
        let op =
            Op::SetAcmeProgress(SetAcmeProgress { replaces, progress: Some(Box::new(progress)) });
        while let Err(error) = self.cluster.propose(op.clone()).await
            && self.cluster.state().acme().progress_version == replaces
        {
            if let ProposeError::Refused(_) = error {
                tracing::error!(%error, "cannot store progress of the certificate");
                return sleep(POLL_MAX).await;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn retry_after_delay(&self) -> Duration {
        self.transport.as_ref().map_or(Duration::ZERO, Transport::retry_after_delay)
    }
}

fn stored(state: &State) -> AcmeProgress {
    state.acme().progress.clone().unwrap_or_default()
}
