//! Round of the token refresh: all users of a provider, and the decision about its refusals.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use hydrascale_types::UserId;
use rand::seq::SliceRandom;
use tokio::time::{Instant, sleep};

use super::context::Sso;
use super::failure::{Failure, Reason};
use super::limits::{
    LIMITED_ATTEMPTS_MAX, MAJORITY_REFUSALS_MIN, MINORITY_REFUSALS_MIN, REFRESHES_MAX,
    TOKEN_HANDOVER_DELAY,
};
use super::pace::gap_of_round;
use super::provider::Provider;
use super::refresh::{Outcome, Refresh};

/// Answers of a provider in one round.
#[derive(Default)]
struct Round<'a> {
    /// Time between the starts of two refreshes.
    gap: Duration,
    /// Users whose token works, in the order of the answers.
    confirmed: Vec<UserId>,
    /// Age of the oldest token that works.
    accepted_age: Duration,
    /// Users with access whose token is refused.
    refused: Vec<(Refresh<'a>, Failure)>,
    /// Users with access who could not be checked.
    failed: Vec<(Refresh<'a>, Failure)>,
    first_failure: Option<Failure>,
}

impl Round<'_> {
    fn has_many_refusals(&self) -> bool {
        let refused = self.refused.len();
        let answers = refused + self.confirmed.len();
        refused >= MAJORITY_REFUSALS_MIN && refused * 2 > answers
            || refused >= MINORITY_REFUSALS_MIN && refused * 10 >= answers
    }
}

impl Sso {
    /// Refreshes all users of a provider once, and returns its first failure. The round ends early
    /// if the provider is down, so it starts with the users who have waited longest.
    pub(super) async fn refresh_all(&self, provider: &Provider) -> Result<(), Failure> {
        let (mut users, _) = self.users_to_refresh(provider);
        users.shuffle(&mut rand::rng());
        users.sort_by_cached_key(|user| provider.last_refreshes.lock().get(user).copied());
        let state = self.cluster.state();
        provider.last_refreshes.lock().retain(|user, _| state.user(*user).is_some());
        provider.stated_ends.lock().retain(|user, _| state.user(*user).is_some());
        drop(state);
        let interval = provider.config.refresh_interval.unwrap_or_default();
        let gap = gap_of_round(interval, self.count_tokens(&provider.config));
        let mut round = Round { gap, ..Round::default() };
        self.ask(provider, users, &mut round).await;
        self.recheck_users(provider, &mut round).await;
        // A failure for all users is a fault of the provider or of the configuration.
        if !round.confirmed.is_empty() {
            let failed = round.failed.drain(..);
            round
                .refused
                .extend(failed.filter(|(refresh, failure)| refresh.count_failure(failure)));
        }
        if !round.refused.is_empty() && self.has_other_tailnets() {
            sleep(TOKEN_HANDOVER_DELAY).await;
            round.refused.retain(|(refresh, _)| !refresh.is_superseded());
        }
        let gets_grace = round.has_many_refusals();
        let mut denials = Vec::new();
        for (refresh, failure) in &round.refused {
            let possible_end = refresh.possible_end(failure, round.accepted_age);
            denials.push(async move {
                let failure = possible_end.as_ref().unwrap_or(failure);
                // The next round repeats a denial that was not stored.
                let _ = match gets_grace || possible_end.is_some() {
                    _ if !self.cluster.leads() => return,
                    true => refresh.start_grace_period(failure).await,
                    false => refresh.deny(failure).await,
                };
            });
        }
        stream::iter(denials).buffer_unordered(REFRESHES_MAX).count().await;
        round.first_failure.map_or(Ok(()), Err)
    }

    /// A few refusals can be the first of many, if all sessions were ended late in the round. The
    /// first confirmed user is then refused too, and all confirmed users are asked again. So are the
    /// users whose refresh failed, because their session may have ended halfway through it.
    async fn recheck_users<'a>(&'a self, provider: &'a Provider, round: &mut Round<'a>) {
        let refused = round.refused.len();
        if refused == 0 || round.has_many_refusals() {
            return;
        }
        let first = (!round.confirmed.is_empty()).then(|| round.confirmed.remove(0));
        let failed = round.failed.drain(..).map(|(refresh, _)| refresh.user_id());
        let users = Vec::from_iter(failed.chain(first));
        self.ask(provider, users, round).await;
        if round.refused.len() > refused {
            let others = std::mem::take(&mut round.confirmed);
            self.ask(provider, others, round).await;
        }
    }

    async fn ask<'a>(&'a self, provider: &'a Provider, users: Vec<UserId>, round: &mut Round<'a>) {
        let is_down = &AtomicBool::new(false);
        let gap = round.gap;
        let refresh = |user| async move {
            let (refresh, result) = self.refresh_in_turn(provider, user, gap, is_down).await?;
            provider.last_refreshes.lock().insert(user, Instant::now());
            Some((user, refresh, result))
        };
        let mut results = stream::iter(users).map(refresh).buffer_unordered(REFRESHES_MAX);
        while let Some(finished) = results.next().await {
            let failure = match finished {
                Some((user, refresh, Ok(Outcome::Checked))) => {
                    round.accepted_age = round.accepted_age.max(refresh.token_age());
                    provider.failed_refreshes.lock().remove(&user.0);
                    round.confirmed.push(user);
                    continue;
                }
                Some((_, refresh, Ok(Outcome::Refused(failure)))) => {
                    round.refused.push((refresh, failure));
                    continue;
                }
                Some((_, _, Ok(Outcome::Incomplete(failure)))) => failure,
                Some((_, _, Err(failure))) if failure.reason == Reason::ProviderDown => {
                    is_down.store(true, Ordering::Relaxed);
                    failure
                }
                Some((_, refresh, Err(failure))) if refresh.needs_report(&failure) => {
                    round.failed.push((refresh, failure.clone()));
                    failure
                }
                _ => continue,
            };
            self.metrics.provider_failed(&provider.config.name);
            round.first_failure.get_or_insert(failure);
        }
    }

    /// Refreshes a user at the provider's pace, and again if its rate limit refuses that. Returns
    /// `None` if the round has ended, or the user needs no refresh any more.
    async fn refresh_in_turn<'a>(
        &'a self,
        provider: &'a Provider,
        user: UserId,
        gap: Duration,
        is_down: &AtomicBool,
    ) -> Option<(Refresh<'a>, Result<Outcome, Failure>)> {
        let has_ended = || is_down.load(Ordering::Relaxed) || !self.cluster.leads();
        let mut attempts = 0;
        while !has_ended() {
            provider.pace.wait(gap).await;
            let account = self.cluster.state().user(user)?.provider_id.clone();
            let _account_lock = self.tokens.lock(&account).await;
            let stopped = self.stopped.read().await;
            if *stopped || has_ended() {
                break;
            }
            let mut refresh = self.prepare_refresh(provider, user).await?;
            attempts += 1;
            let result = Box::pin(refresh.run()).await;
            match result {
                Err(failure) if failure.reason == Reason::RateLimited => {
                    self.metrics.provider_failed(&provider.config.name);
                    if attempts == LIMITED_ATTEMPTS_MAX {
                        return Some((refresh, Err(Reason::ProviderDown.because(failure))));
                    }
                }
                result => return Some((refresh, result)),
            }
        }
        None
    }
}
