//! Token refresh: the leader asks the provider about each user.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::{AuditEvent, ProposeError};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_proto::state::v1::{RefreshDenial, RefreshTokenRow, RefreshUser, SetNodeExpiry};
use hydrascale_state::User;
use hydrascale_types::{Timestamp, UserId};
use openidconnect::RefreshToken;
use tokio::time::{sleep, timeout};

use super::claims::{Claims, ignored_claim};
use super::context::{Preview, Sso};
use super::failure::{Failure, Reason};
use super::grant::Grant;
use super::limits::{CLOCK_LEEWAY, FAILED_REFRESHES_MAX, OMITTED_GROUPS_LIFE};
use super::metrics::Limit;
use super::provider::{Credential, Provider};
use super::token_end::StatedEnd;
use super::tokens::Tokens;

/// Longest time for which a test sign-in waits for the rate limit of the provider.
const TEST_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Pause between the attempts to store an answer.
const STORE_PAUSE: Duration = Duration::from_millis(250);

impl Sso {
    /// Starts no further token refresh, and waits until the answers to the others are stored.
    pub async fn stop_refreshing(&self) {
        *self.stopped.write().await = true;
    }

    /// Returns the users with a refresh token, and the owners of nodes who have access without one.
    pub(super) fn users_to_refresh(&self, provider: &Provider) -> (Vec<UserId>, Vec<UserId>) {
        let state = self.cluster.state();
        let mut users = Vec::new();
        let mut unchecked = Vec::new();
        for user in state.users().filter(|user| provider.has_user(user)) {
            if Grant::of(self, &provider.config, &state, user).is_some() {
                users.push(user.id);
            } else if state.nodes_by_user(user.id).any(|node| node.has_access(self.now())) {
                unchecked.push(user.id);
            }
        }
        (users, unchecked)
    }

    pub(super) async fn prepare_refresh<'a>(
        &'a self,
        provider: &'a Provider,
        id: UserId,
    ) -> Option<Refresh<'a>> {
        // A former leader must not use a token that the next one has rotated.
        let state = self.cluster.linearizable().await.ok()?;
        let user = state.user(id)?;
        Some(Refresh {
            sso: self,
            provider,
            grant: self.newest_grant(&provider.config, &state, user)?,
            read: state.refresh_token(id)?.clone(),
            user: Arc::clone(user),
        })
    }

    /// Refreshes the token of a test sign-in, and changes no user.
    pub(super) async fn try_refresh(
        &self,
        provider: &Provider,
        grant: &mut Grant,
    ) -> Result<(), Failure> {
        let _account_lock = self.tokens.lock(&grant.account(&provider.config)).await;
        let credential = Credential::Refresh(grant.token.clone());
        let mut result = provider.tokens(&credential).await;
        if result.as_ref().is_err_and(|failure| failure.reason == Reason::RateLimited)
            && timeout(TEST_PAUSE_MAX, provider.pace.wait(Duration::ZERO)).await.is_ok()
        {
            result = provider.tokens(&credential).await;
        }
        let tokens = result?;
        if let Some(token) = tokens.refresh_token() {
            grant.rotate(token.clone());
            self.share(&provider.config, grant).await;
        }
        Refreshed::read(self, provider, grant, &tokens).await.map(drop)
    }
}

/// Usable answer of the provider to a refresh.
pub(super) enum Outcome {
    /// The current claims of the account were applied.
    Checked,
    /// The token is valid, but the claims are incomplete.
    Incomplete(Failure),
    /// The token of a user with access is refused; the round decides about a grace period.
    Refused(Failure),
    /// The user is already suspended, or in a grace period.
    Denied,
}

/// Refresh of one user.
pub(super) struct Refresh<'a> {
    sso: &'a Sso,
    provider: &'a Provider,
    grant: Grant,
    read: RefreshTokenRow,
    user: Arc<User>,
}

impl Refresh<'_> {
    pub(super) fn user_id(&self) -> UserId {
        self.user.id
    }

    /// Returns the time since the sign-in of the token.
    pub(super) fn token_age(&self) -> Duration {
        self.grant.age(self.sso.now()).unwrap_or_default()
    }

    /// Returns the cause of a refusal that can come from a maximum age which the provider does not
    /// state. That is possible only if the provider accepts no token as old as this one.
    pub(super) fn possible_end(&self, failure: &Failure, accepted: Duration) -> Option<Failure> {
        let config = &self.provider.config;
        let age = self.grant.possible_lifetime(config, self.sso.now())?;
        let states_ends = self.provider.stated_ends.lock().values().any(|seen| seen.end.is_some());
        let days = age.as_secs() / 86_400;
        (failure.reason == Reason::InvalidGrant && age > accepted && !states_ends).then(|| {
            failure.reason.because(format!(
                "{failure}; if the provider limits the age of refresh tokens, set \
                 {}.refresh_token_lifetime to {days}d",
                config.block()
            ))
        })
    }

    /// Returns true if a sign-in has obtained a newer token since the refresh began.
    pub(super) fn is_superseded(&self) -> bool {
        let state = self.sso.cluster.state();
        let newest = self.sso.newest_grant(&self.provider.config, &state, &self.user);
        newest.is_some_and(|grant| grant.issued_at_ms() > self.grant.issued_at_ms())
    }

    pub(super) async fn run(&mut self) -> Result<Outcome, Failure> {
        let sso = self.sso;
        let config = &self.provider.config;
        let credential = Credential::Refresh(self.grant.token.clone());
        let tokens = match self.provider.tokens(&credential).await {
            Err(failure) if matches!(failure.reason, Reason::InvalidGrant | Reason::Disabled) => {
                return self.refuse(failure).await;
            }
            result => result?,
        };
        sso.metrics.refreshes.inc();
        let rotated = tokens.refresh_token();
        if let Some(token) = rotated.filter(|new| new.secret() != self.grant.token.secret()) {
            self.store_grant(token.clone()).await?;
        }
        // Doubtful lists and roles must neither suspend a user nor give one rights.
        if config.is_closed() {
            return Ok(Outcome::Checked);
        }
        let refreshed = Refreshed::read(sso, self.provider, &self.grant, &tokens).await?;
        let outcome = self.apply(refreshed).await?;
        if !self.user.is_refused_by_provider() {
            self.watch_token_end(&tokens).await?;
        }
        Ok(outcome)
    }

    async fn apply(&mut self, refreshed: Refreshed) -> Result<Outcome, Failure> {
        let sso = self.sso;
        let config = &self.provider.config;
        if let Some(warning) = &refreshed.ignored_claim {
            self.provider.report_login(Err(warning.clone()));
        }
        let Some(mut claims) = refreshed.claims else {
            let problem = "a refresh returns no ID token, so groups change only at logins";
            return Ok(Outcome::Incomplete(Reason::ProviderError.because(problem)));
        };
        if claims.limit(config) {
            sso.metrics.limit_hit(Limit::Claims);
        }
        if !self.user.is_guest()
            && let Some(problem) = self.keep_groups(&claims).await?
        {
            return Ok(Outcome::Incomplete(problem));
        }
        let profile = match claims.admit(config, &sso.cluster.state(), None) {
            Ok(profile) => profile,
            Err(failure) => {
                if refreshed.ignored_claim.is_some() {
                    // The configuration may be at fault. If many users fail, they get a grace period.
                    return self.refuse(failure).await;
                }
                self.deny(&failure).await?;
                return Ok(Outcome::Checked);
            }
        };
        let is_refused = self.user.is_refused_by_provider();
        if is_refused || Preview::of(sso, &sso.cluster.state(), &profile)?.changes_state {
            let action = if is_refused { "user.restore" } else { "user.refresh" };
            let cause = claims.omitted_groups().map(|cause| format!("; {cause}"));
            let note = format!("account {}{}", claims.account(config), cause.unwrap_or_default());
            let event = self.event(action, &note);
            self.store(Answer::Profile(profile), Some(event)).await?;
        }
        Ok(Outcome::Checked)
    }

    async fn refuse(&self, failure: Failure) -> Result<Outcome, Failure> {
        let is_disabled = failure.reason == Reason::Disabled;
        if !is_disabled && !self.user.is_refused_by_provider() {
            let soon = self.sso.now().saturating_add(CLOCK_LEEWAY);
            let has_ended = self.grant.end(&self.provider.config).is_some_and(|end| end <= soon);
            if !has_ended || failure.reason != Reason::InvalidGrant {
                return Ok(Outcome::Refused(failure));
            }
            self.end_with_token().await?;
            return Ok(Outcome::Denied);
        }
        if is_disabled || self.user.grace_until.is_none() {
            self.deny(&failure).await?;
        }
        Ok(Outcome::Denied)
    }

    /// Handles a token that has reached its maximum age. A node that has not expired with it has had no
    /// warning, so its user gets a grace period.
    async fn end_with_token(&self) -> Result<(), Failure> {
        let failure = Reason::InvalidGrant.because("the refresh token has reached its maximum age");
        let soon = self.sso.now().saturating_add(CLOCK_LEEWAY);
        let state = self.sso.cluster.state();
        let is_unwarned = state.nodes_by_user(self.user.id).any(|node| node.has_access(soon));
        match is_unwarned {
            true => self.start_grace_period(&failure).await,
            false => self.deny(&failure).await,
        }
    }

    /// Returns true if the provider's answer leaves a user with access unchecked.
    pub(super) fn needs_report(&self, failure: &Failure) -> bool {
        !self.user.is_refused_by_provider()
            && (failure.reason.is_of_provider() || failure.reason == Reason::Declined)
    }

    /// Returns true if the failure counts as a refusal: it is one, or there were too many.
    pub(super) fn count_failure(&self, failure: &Failure) -> bool {
        let mut counts = self.provider.failed_refreshes.lock();
        let count = counts.entry(self.read.user_id).or_default();
        *count += 1;
        failure.reason == Reason::Declined || *count >= FAILED_REFRESHES_MAX
    }

    /// Stores the grant as the next version, in all tailnets.
    async fn store_grant(&mut self, token: RefreshToken) -> Result<(), Failure> {
        let config = &self.provider.config;
        self.grant.rotate(token);
        let encrypted = self.grant.encrypt(self.sso, config, &self.sso.cluster.state())?;
        // If a sign-in has stored a newer token, the claims of this refresh still count.
        if self.store(Answer::RotatedToken(encrypted.clone()), None).await.is_ok() {
            self.read.token = encrypted;
        }
        self.sso.share(config, &self.grant).await;
        Ok(())
    }

    /// Finds out whether the token has a fixed end, and asks the user to log in before it.
    async fn watch_token_end(&mut self, tokens: &Tokens) -> Result<(), Failure> {
        let provider = self.provider;
        let now = self.sso.now();
        let issued_at_ms = self.grant.issued_at_ms();
        let last = provider.stated_ends.lock().get(&self.user.id).copied();
        let earlier = last.filter(|stated| stated.issued_at_ms == issued_at_ms);
        if earlier.is_none_or(|stated| stated.is_outdated(now)) {
            let end = match tokens.refresh_life {
                Some(life) => Some(now.saturating_add(life)),
                None => provider.token_expiry(&self.grant.token).await,
            };
            // The token has just worked, so an end that has passed stands for none.
            let stated =
                StatedEnd { issued_at_ms, seen_at: now, end: end.filter(|end| *end > now) };
            provider.stated_ends.lock().insert(self.user.id, stated);
            if let Some(earlier) = earlier.filter(|earlier| earlier.end.and(stated.end).is_some()) {
                let fixed_end = stated.fixed_since(&earlier);
                if fixed_end.is_some() != self.grant.fixed_end.is_some() {
                    self.grant.fixed_end = fixed_end;
                    self.store_grant(self.grant.token.clone()).await?;
                }
            }
        }
        if let Some(end) = self.grant.near_end(&provider.config, now) {
            self.ask_for_login(end, "the user's refresh token reaches its maximum age").await?;
        }
        Ok(())
    }

    /// Returns the problem while the user keeps groups that the provider has left out. Without an end,
    /// users could keep a role by joining many groups.
    async fn keep_groups(&mut self, claims: &Claims) -> Result<Option<Failure>, Failure> {
        let sso = self.sso;
        let config = &self.provider.config;
        let Some(cause) = claims.omitted_groups() else {
            if self.grant.groups_kept_until.take().is_some() {
                self.store_grant(self.grant.token.clone()).await?;
            }
            return Ok(None);
        };
        let loses_access = match claims.check_allowed(config) {
            Ok(()) => {
                let without = Preview::of(sso, &sso.cluster.state(), &claims.sync_user(config))?;
                without.user.groups != self.user.groups
            }
            Err(failure) => failure.reason == Reason::GroupsOmitted,
        };
        let end = self.grant.groups_kept_until;
        let end = end.unwrap_or_else(|| sso.now().saturating_add(OMITTED_GROUPS_LIFE));
        if !loses_access || end <= sso.now() || self.user.is_refused_by_provider() {
            return Ok(None);
        }
        if self.grant.groups_kept_until.replace(end).is_none() {
            self.store_grant(self.grant.token.clone()).await?;
        }
        self.ask_for_login(end, "the provider does not list the user's groups").await?;
        let user = self.user.audit_name();
        Ok(Some(cause.reason.because(format!("{user} loses all groups at {end}: {cause}"))))
    }

    /// Lets the keys of the user's nodes expire at `end`, so that clients ask for a login before. An
    /// expiry that an administrator has chosen stays.
    async fn ask_for_login(&self, end: Timestamp, cause: &str) -> Result<(), Failure> {
        let state = self.sso.cluster.state();
        let nodes: Vec<_> = state
            .nodes_by_user(self.user.id)
            .filter(|node| !node.expiry_is_chosen && node.scheduled_expiry.is_none())
            .filter(|node| node.expires_at.is_none_or(|at| at > end))
            .map(|node| node.id)
            .collect();
        for node in nodes {
            if self.is_superseded() {
                break;
            }
            let expires_at_ms = Some(end.unix_ms());
            let op = SetNodeExpiry { node_id: node.0, expires_at_ms, renewable: true };
            let event = AuditEvent {
                target: format!("node {node}: must log in before {end}, because {cause}"),
                ..self.event("node.expire", "")
            };
            self.sso.cluster.propose_audited(Op::SetNodeExpiry(op), event).await?;
        }
        Ok(())
    }

    pub(super) async fn start_grace_period(&self, failure: &Failure) -> Result<(), Failure> {
        let length = self.provider.config.refresh_grace_period;
        let answer = Answer::GraceMs(u64::try_from(length.as_millis()).unwrap_or(u64::MAX));
        let event = self.event("user.grace", &failure.detail);
        Ok(self.store(answer, Some(event)).await?)
    }

    /// Suspends the user, unless the same answer has done so before.
    pub(super) async fn deny(&self, failure: &Failure) -> Result<(), Failure> {
        let denial = if failure.reason == Reason::Disabled {
            RefreshDenial::Disabled
        } else if matches!(failure.reason, Reason::NotAllowed | Reason::GroupsOmitted) {
            RefreshDenial::Account
        } else if failure.reason.is_of_provider() {
            RefreshDenial::Unchecked
        } else {
            RefreshDenial::Token
        };
        if self.user.is_suspended_by_provider() && self.user.denial == denial {
            return Ok(());
        }
        let event = self.event("user.suspend", &failure.detail);
        self.store(Answer::Denial(denial.into()), Some(event)).await?;
        self.sso.metrics.suspensions.inc();
        tracing::info!(user.id = self.read.user_id, reason = failure.detail, "user suspended");
        Ok(())
    }

    fn event(&self, action: &str, note: &str) -> AuditEvent {
        AuditEvent {
            actor: format!("identity provider {}", self.provider.config.name),
            source: None,
            action: action.to_owned(),
            target: format!("{}, name {}: {note}", self.user.audit_name(), self.user.name),
        }
    }

    /// A rotated token exists nowhere else, so it is proposed until the cluster answers. The next
    /// round repeats the other answers.
    async fn store(&self, answer: Answer, event: Option<AuditEvent>) -> Result<(), ProposeError> {
        let cluster = &self.sso.cluster;
        let op =
            Op::RefreshUser(RefreshUser { read: Some(self.read.clone()), answer: Some(answer) });
        if let Some(event) = event {
            return cluster.propose_audited(op, event).await.map(drop);
        }
        loop {
            match cluster.propose(op.clone()).await {
                Err(ProposeError::Unavailable { .. } | ProposeError::Unknown { .. }) => {
                    sleep(STORE_PAUSE).await
                }
                result => return result.map(drop),
            }
        }
    }
}

/// Claims in the answer to a refresh.
struct Refreshed {
    /// `None` if the claims need an ID token, which a refresh does not have to return.
    claims: Option<Claims>,
    ignored_claim: Option<Failure>,
}

impl Refreshed {
    async fn read(
        sso: &Sso,
        provider: &Provider,
        grant: &Grant,
        tokens: &Tokens,
    ) -> Result<Self, Failure> {
        let signed = provider.id_token(tokens).await?;
        let config = &provider.config;
        if let Some(token) = &signed
            && token.subject(config, sso.now())? != grant.subject
        {
            return Err(Reason::InvalidToken.because("the ID token has another subject"));
        }
        let user_info = provider.user_info(tokens, &grant.subject).await?;
        let of_token = signed.as_ref().map(|token| token.claims(config)).transpose()?;
        let token_json = signed.map(|token| token.json).unwrap_or_default();
        let info = user_info.as_ref().map(|json| Claims::read(json, config)).transpose()?;
        let claims = match (info, of_token) {
            (Some(info), Some(of_token)) => Some(info.or(of_token)),
            (Some(info), None) => (!grant.needs_id_token).then_some(info),
            (None, of_token) if !grant.needs_user_info => of_token,
            (None, _) => {
                return Err(Reason::ProviderError.because("userinfo refuses a refreshed token"));
            }
        };
        let ignored_claim = ignored_claim([&token_json, &user_info.unwrap_or_default()], config);
        Ok(Self { claims, ignored_claim })
    }
}
