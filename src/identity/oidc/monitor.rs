//! Background work: discovery, the rounds of the token refresh, and alarms.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use hydrascale_cluster::{Alarm, alarm_findings};
use hydrascale_findings::FindingCode;
use hydrascale_proto::state::v1::RecordRefreshRound;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::State;
use tokio::time::Instant;

use super::context::Sso;
use super::failure::{Failure, Reason};
use super::grant::Grant;
use super::group_names::problem_of_users;
use super::id_token::check_without_auth_time;
use super::provider::{Provider, client_secret};

/// Interval at which leadership is checked and alarms are updated; it limits their writes.
const TICK: Duration = Duration::from_secs(1);
/// Time that a new leader leaves the former one to store its rotated tokens.
const LEADER_CHANGE_DELAY: Duration = Duration::from_secs(15);
/// Longest pause after a round of refreshes that a failure of the provider has ended.
const RETRY_PAUSE: Duration = Duration::from_secs(5 * 60);
/// Shortest time between two records of a round, each of which is a log entry.
const ROUND_RECORD_PAUSE: Duration = Duration::from_secs(60);

/// Start of the subjects of all alarms of this module.
const ALARM: &str = "identity provider ";
const DISCOVERY: Part = Part { suffix: "", code: FindingCode::OidcDiscoveryFailed };
const LOGIN: Part = Part { suffix: ", last login", code: FindingCode::OidcLoginFailed };
const REFRESH: Part = Part { suffix: ", token refresh", code: FindingCode::OidcRefreshFailed };
const UNCHECKED: Part = Part { suffix: ", unchecked users", code: FindingCode::OidcUsersUnchecked };
const NAMES: Part = Part { suffix: ", user names", code: FindingCode::OidcUserNameless };
const CHECKS: Part = Part { suffix: ", SSH checks", code: FindingCode::OidcAuthTimeMissing };
const GROUPS: Part = Part { suffix: ", group names", code: FindingCode::OidcGroupMismatch };
const GRACE: Part = Part { suffix: ", many refused tokens", code: FindingCode::OidcTokensRefused };

/// Part of single sign-on that has its own alarm for each provider.
#[derive(Clone, Copy)]
struct Part {
    /// End of the alarm's subject.
    suffix: &'static str,
    code: FindingCode,
}

impl Sso {
    /// Runs the background work, and follows changes of the configuration; never returns.
    pub async fn run(self: Arc<Self>) {
        let mut configs = self.config.subscribe();
        loop {
            self.set_providers(&configs.borrow_and_update());
            let providers = self.providers();
            let work = providers.iter().map(|provider| self.run_provider(provider));
            let changed = async {
                // `self` owns the sender.
                let _ = configs.changed().await;
                // A refresh that is dropped could lose a rotated token.
                self.stopped.write().await
            };
            tokio::select! {
                _ = join(join_all(work), self.run_alarms()) => {}
                _no_refresh = changed => {}
            }
        }
    }

    async fn run_provider(&self, provider: &Provider) {
        let discovery = provider.discovery.run(&provider.config, &self.metrics);
        tokio::join!(discovery, self.run_refresh(provider), self.run_revocation(provider));
    }

    async fn run_refresh(&self, provider: &Provider) {
        let Some(interval) = provider.config.refresh_interval else {
            return;
        };
        let mut since = Instant::now();
        let mut pause = LEADER_CHANGE_DELAY;
        loop {
            next_tick(TICK).await;
            if !self.cluster.leads() || !self.is_on() {
                (since, pause) = (Instant::now(), LEADER_CHANGE_DELAY);
            } else if since.elapsed() >= pause.min(interval) {
                since = Instant::now();
                let result = self.refresh_all(provider).await;
                let is_down =
                    result.as_ref().is_err_and(|failure| failure.reason == Reason::ProviderDown);
                pause = if is_down { RETRY_PAUSE } else { interval };
                if !is_down {
                    self.record_round(provider).await;
                }
                self.report(provider, REFRESH, result).await;
                self.report_unchecked(provider).await;
            }
        }
    }

    async fn record_round(&self, provider: &Provider) {
        let provider = provider.config.name.clone();
        let last = self.cluster.state().last_refresh(&provider);
        let now = self.now();
        if last.is_none_or(|at| at > now || now.saturating_since(at) >= ROUND_RECORD_PAUSE) {
            // The next round records its own time.
            let _ = self.cluster.propose(RecordRefreshRound { provider }.into()).await;
        }
    }

    async fn run_alarms(&self) {
        loop {
            next_tick(TICK).await;
            self.update_alarms().await;
        }
    }

    /// Only the leader reports its discovery, so that replicas do not overwrite each other.
    pub(super) async fn update_alarms(&self) {
        let mut subjects = Vec::new();
        for provider in self.providers().iter() {
            let last_login = provider.last_login.lock().take();
            if let Some(result) = last_login {
                self.report(provider, LOGIN, result).await;
            }
            if self.cluster.leads()
                && self.is_on()
                && let Some(result) = provider.discovery.last()
            {
                let result = result.and(client_secret(&provider.config).await);
                self.report(provider, DISCOVERY, result.map(drop)).await;
                self.report(provider, NAMES, self.check_names(provider)).await;
                self.report(provider, CHECKS, self.check_auth_time(provider).await).await;
            }
            if self.cluster.leads() && self.is_on() {
                let groups = problem_of_users(&provider.config, &self.cluster.state());
                let alarm = groups.map(|problem| Alarm::new(GROUPS.code, &problem));
                self.set_alarm(provider, GROUPS, alarm).await;
                self.set_alarm(provider, GRACE, self.grace_alarm(provider)).await;
            }
            subjects.extend(
                [DISCOVERY, LOGIN, NAMES, CHECKS, GROUPS, GRACE]
                    .map(|part| subject(provider, part)),
            );
            if provider.config.refresh_interval.is_some() {
                subjects.extend([REFRESH, UNCHECKED].map(|part| subject(provider, part)));
            }
        }
        let state = self.cluster.state();
        let raised: Vec<String> = state.alarms().map(|alarm| alarm.0.to_owned()).collect();
        for alarm in raised {
            if alarm.starts_with(ALARM) && !subjects.contains(&alarm) && self.cluster.leads() {
                self.cluster.clear_alarm(&alarm).await;
            }
        }
    }

    pub(super) async fn report_unchecked(&self, provider: &Provider) {
        let (_, users) = self.users_to_refresh(provider);
        self.metrics.set_unchecked(&provider.config.name, users.len());
        let result = users.first().map_or(Ok(()), |id| {
            Err(Reason::NoRefreshToken.because(format!(
                "user {id} ({} in all) has no refresh token, and keeps access if disabled at the \
                 provider",
                users.len()
            )))
        });
        self.report(provider, UNCHECKED, result).await;
    }

    async fn check_auth_time(&self, provider: &Provider) -> Result<(), Failure> {
        let found = provider.discovery.last().and_then(Result::ok);
        let is_listed = found.and_then(|found| found.lists("claims_supported", "auth_time"));
        let state = self.cluster.state();
        if is_listed == Some(false) && self.cluster.policy(&state).await.has_ssh_checks() {
            return check_without_auth_time(&provider.config, "claims_supported lacks auth_time");
        }
        Ok(())
    }

    fn check_names(&self, provider: &Provider) -> Result<(), Failure> {
        let state = self.cluster.state();
        let mut nameless =
            state.users().filter(|user| user.name.is_empty() && user.email.is_empty());
        // The status has a warning of its own for namesakes.
        let found = nameless.find(|user| {
            provider.has_user(user) && !user.is_suspended() && state.namesake(user).is_none()
        });
        found.map_or(Ok(()), |user| {
            Err(Reason::ProviderError.because(format!(
                "user {} has no name or email address for the policy: they are missing, taken or \
                 not verified",
                user.id
            )))
        })
    }

    /// A user whom another source has suspended needs no decision.
    fn grace_alarm(&self, provider: &Provider) -> Option<Alarm> {
        let state = self.cluster.state();
        let users = state.users().filter(|user| {
            let is_open = !user.is_suspended() || user.is_signed_out();
            user.grace_until.is_some() && is_open && provider.has_user(user)
        });
        let affected = Vec::from_iter(users);
        let config = &provider.config;
        let mut grants = affected.iter().filter_map(|user| Grant::of(self, config, &state, user));
        let cause = match grants.any(|old| old.possible_lifetime(config, self.now()).is_some()) {
            true => format!(
                "; if their refresh tokens have reached a maximum age, set \
                 {}.refresh_token_lifetime",
                config.block()
            ),
            false => String::new(),
        };
        let ends: Vec<_> = affected.iter().map(|user| user.must_log_in_by()).collect();
        let waiting = ends.iter().flatten().count();
        Some(match ends.iter().max()? {
            Some(end) => {
                let problem = format!(
                    "{waiting} users must log in again before {end} or be suspended; until they \
                     do, they have no administrator permissions{cause}"
                );
                Alarm::new(GRACE.code, &problem)
            }
            None => {
                let problem = format!(
                    "{} users are suspended until they log in again (`oidc grace list`){cause}",
                    ends.len()
                );
                Alarm::new(GRACE.code, &problem).with_remedy(
                    "run `oidc grace lift` to restore all, and `users suspend` for those who have left",
)
            }
        })
    }

    async fn report(&self, provider: &Provider, part: Part, result: Result<(), Failure>) {
        let alarm = result.err().map(|failure| Alarm::new(part.code, &failure.detail));
        self.set_alarm(provider, part, alarm).await;
    }

    async fn set_alarm(&self, provider: &Provider, part: Part, alarm: Option<Alarm>) {
        let subject = subject(provider, part);
        match alarm {
            None => self.cluster.clear_alarm(&subject).await,
            Some(alarm) => self.cluster.raise_alarm(&subject, &alarm).await,
        }
    }
}

/// Returns the alarms about the provider with this name, each with its subject.
pub fn alarms_of(state: &State, provider: &str) -> Vec<String> {
    let start = format!("{ALARM}{provider},");
    alarm_findings(state)
        .filter(|alarm| format!("{},", alarm.subject).starts_with(&start))
        .map(|alarm| alarm.to_string())
        .collect()
}

fn subject(provider: &Provider, part: Part) -> String {
    format!("{ALARM}{}{}", provider.config.name, part.suffix)
}
