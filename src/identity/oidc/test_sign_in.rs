//! Test sign-ins (`hydrascale oidc test`), which change no user.
//!
//! The API stores an empty sign-in, without which the link is not valid. The callback stores the
//! report as a second one. Only the API returns it, so the author of a link learns nothing about
//! the person who opens it. The operator's provider also has the accounts of other tailnets, so an
//! additional tailnet gets the details only of an account that it accepts.
//!
//! For `oidc set`, the first sign-in holds the new provider, and the second also the account.

use std::fmt;

use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use hydrascale_api_types::oidc::TestReport;
use hydrascale_config::ProviderConfig;
use hydrascale_pages::Page;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{StartSignIn, StoredProviderRow, SyncUser};
use hydrascale_state::{State, TEST_SIGN_IN_ACCOUNT, User};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::attempt::{Attempt, Verified};
use super::claims::Claims;
use super::context::Preview;
use super::failure::{Failure, Reason};
use super::grant::Grant;
use super::group_names::{problem_of_account, without_groups};
use super::id_token::check_without_auth_time;
use super::limits::RAW_CLAIMS_BYTES_MAX;
use super::offline::{Account, Offline};
use super::provider::Provider;
use super::visit::Visit;

/// Refusal that an additional tailnet gets for every cause that depends on the account.
const NOT_ACCEPTED: &str = "this tailnet does not accept the account: check the allowed accounts \
                            with `oidc show`, and that the user is not suspended";

/// Stored result of a test.
#[derive(Deserialize, Serialize)]
struct Outcome {
    #[serde(flatten)]
    report: TestReport,
    /// Account with which a new provider has passed its test.
    #[serde(skip_serializing_if = "Option::is_none")]
    account: Option<Claims>,
    /// True if the provider has accepted a refresh token of the account.
    #[serde(default)]
    has_refreshed: bool,
}

/// Random ID of a test.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct TestId([u8; 16]);

impl TestId {
    /// Returns a new ID.
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// Parses the hexadecimal form.
    pub fn parse(text: &str) -> Option<Self> {
        HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok().map(Self)
    }

    /// Returns the path of the link.
    pub fn link(self) -> String {
        format!("/admin/test.{self}")
    }

    /// Returns the operation that makes the link valid.
    pub fn start(self) -> Op {
        store(format!("test {self}"), b"open".to_vec())
    }

    /// Like [`Self::start`], for a test of a provider that is not in effect yet.
    pub fn start_with(self, candidate: &StoredProviderRow) -> Op {
        let fields = [candidate.settings.clone(), HEXLOWER.encode(&candidate.client_secret)];
        store(format!("test {self}"), serde_json::to_vec(&fields).unwrap_or_default())
    }

    /// Returns the provider of [`Self::start_with`].
    pub fn candidate(self, state: &State) -> Option<StoredProviderRow> {
        let details = &state.sign_in(&format!("test {self}"))?.details;
        let [settings, secret]: [String; 2] = serde_json::from_slice(details).ok()?;
        let client_secret = HEXLOWER.decode(secret.as_bytes()).ok()?.into();
        Some(StoredProviderRow { settings, client_secret })
    }

    /// Returns the profile of the account that has signed in; `None` unless the candidate has passed.
    pub fn passed_by(self, state: &State, candidate: &ProviderConfig) -> Option<SyncUser> {
        Some(self.outcome(state)?.account?.sync_user(candidate))
    }

    /// Returns true if the test has shown that the provider's accounts can be checked.
    pub fn has_refreshed(self, state: &State) -> bool {
        self.outcome(state).is_some_and(|outcome| outcome.has_refreshed)
    }

    /// Returns true if the test waits for its sign-in.
    pub fn is_open(self, state: &State) -> bool {
        state.sign_in(&format!("test {self}")).is_some()
            && state.sign_in(&self.report_id()).is_none()
    }

    /// Returns the report; `None` until the sign-in has ended.
    pub fn report(self, state: &State) -> Option<TestReport> {
        Some(self.outcome(state)?.report)
    }

    fn outcome(self, state: &State) -> Option<Outcome> {
        serde_json::from_slice(&state.sign_in(&self.report_id())?.details).ok()
    }

    fn report_id(self) -> String {
        format!("report of test {self}")
    }
}

impl fmt::Display for TestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

fn store(id: String, details: Vec<u8>) -> Op {
    Op::StartSignIn(StartSignIn {
        id,
        provider_id: TEST_SIGN_IN_ACCOUNT.to_owned(),
        details: details.into(),
        ..StartSignIn::default()
    })
}

/// Returns the problems that do not stop a login.
fn warnings(config: &ProviderConfig, verified: &Verified, user: &User) -> Vec<String> {
    let mut warnings = Vec::from_iter(match verified.claims.groups() {
        [] => (verified.claims.omitted_groups().map(|failure| failure.detail))
            .or_else(|| without_groups(config)),
        groups => problem_of_account(config, groups),
    });
    warnings.extend(verified.ignored_claim(config).map(|warning| warning.detail));
    let sent_name = verified.claims.sync_user(config).name;
    if user.name.is_empty()
        && let Some((short, _)) = sent_name.split_once('@')
    {
        warnings.push(format!(
            "the user does not get the name {short:?}: it is invalid, taken, or already in the \
             policy; use the verified address in rules, or add them after the user's next login"
        ));
    }
    if user.email.is_empty() {
        warnings.push(format!(
            "the user gets no email address: it is missing, not verified, or used by another \
             user; see {0}.claims.email and {0}.email_verified_required",
            config.block()
        ));
    }
    if verified.raw_claims["id_token"]["auth_time"].is_null()
        && let Err(failure) = check_without_auth_time(config, "the ID token has no auth_time")
    {
        warnings.push(failure.detail);
    }
    warnings
}

fn namesake_warning(state: &State, user: &User, other: &User) -> String {
    let remedy = if state.verified_namesake(user).is_some() {
        "making the account the owner links the two"
    } else {
        "the account becomes a separate user without it; if it is the same person, run `users \
         link` after the first login"
    };
    format!("user {} ({}) already has this name or address: {remedy}", other.id, other.name)
}

/// Returns raw claims as text of a limited size, without `_claim_sources`, which can hold tokens.
fn printable(mut claims: Value) -> String {
    for source in ["id_token", "userinfo"] {
        if let Some(fields) = claims[source].as_object_mut() {
            fields.remove("_claim_sources");
        }
    }
    let mut text = claims.to_string();
    if text.len() > RAW_CLAIMS_BYTES_MAX {
        text.truncate(text.floor_char_boundary(RAW_CLAIMS_BYTES_MAX));
        text.push('…');
    }
    text
}

impl Visit {
    /// Makes the checks of a login, and stores their result.
    pub(super) async fn test(
        &mut self,
        id: TestId,
        provider: &Provider,
        attempt: &Attempt,
        verified: &Verified,
        issued: Option<Grant>,
    ) -> Result<Response, Failure> {
        let state = self.sso.cluster.state();
        let config = &provider.config;
        let mut user = Preview::of(&self.sso, &state, &verified.claims.sync_user(config))?.user;
        let refusal = self.authorize(&state, verified).err();
        if refusal.is_some() && !state.is_first() {
            return Err(Reason::NotAllowed.because(NOT_ACCEPTED));
        }
        let account = Account::new(&self.sso, provider, &state, &user);
        let (refresh_token, refresh) = match account.offline(attempt, issued).await? {
            Offline::Missing if refusal.is_none() => return self.request_offline(attempt).await,
            Offline::Missing | Offline::Needless => ("not needed", None),
            Offline::Unavailable => {
                let failure =
                    Reason::NoRefreshToken.because("the provider issued no refresh token");
                ("", Some(Err(failure)))
            }
            Offline::Stored => ("stored", self.try_stored(provider, &state, &user).await),
            Offline::Issued(mut grant) => {
                let refresh = self.try_grant(provider, &mut grant).await;
                account.discard(&grant).await;
                ("issued", refresh)
            }
        };
        let has_refreshed = matches!(refresh, Some(Ok(())));
        let namesake = state.namesake(&user).filter(|_| self.candidate.is_some());
        let conflict = namesake.map(|other| namesake_warning(&state, &user, other));
        if namesake.is_some() {
            // The administrator must see who has signed in. One value of each pair is empty.
            user.name.push_str(&user.claimed_name);
            user.email.push_str(&user.claimed_email);
        }
        let mut warnings = warnings(config, verified, &user);
        warnings.extend(refresh.and_then(Result::err).map(|failure| {
            format!(
                "the account cannot be checked after its login, so it keeps access if it is \
                 disabled at the provider: {failure}; allow refresh tokens for the client, and set \
                 refresh_interval to auto"
            )
        }));
        warnings.extend(conflict);
        let has_passed = self.candidate.is_some() && refusal.is_none();
        let role = user.role.as_str_name().trim_start_matches("USER_ROLE_");
        let report = TestReport {
            provider: config.name.clone(),
            provider_id: if has_passed { user.provider_id } else { String::new() },
            claims: printable(verified.raw_claims.clone()),
            groups: user.groups.iter().map(|group| format!("group:{group}")).collect(),
            role: role.to_ascii_lowercase().replace('_', "-"),
            name: user.name,
            email: user.email,
            refresh_token: refresh_token.to_owned(),
            warnings,
            refusal: refusal.map(|refusal| refusal.detail).unwrap_or_default(),
        };
        let account = has_passed.then(|| verified.claims.clone());
        self.finish_test(id, &Outcome { report, account, has_refreshed }).await
    }

    /// Refreshes a token if the result decides whether a new provider checks its accounts.
    async fn try_grant(
        &self,
        provider: &Provider,
        grant: &mut Grant,
    ) -> Option<Result<(), Failure>> {
        match self.candidate.is_some() && provider.config.is_refresh_optional {
            true => Some(Box::pin(self.sso.try_refresh(provider, grant)).await),
            false => None,
        }
    }

    /// Like [`Self::try_grant`], for the user's stored token. A check that is running is the proof,
    /// and a second refresh could race with its rotation.
    async fn try_stored(
        &self,
        provider: &Provider,
        state: &State,
        user: &User,
    ) -> Option<Result<(), Failure>> {
        let is_checked = self.sso.providers().iter().any(|running| {
            running.config.refresh_interval.is_some()
                && running.has_user(user)
                && Grant::of(&self.sso, &running.config, state, user).is_some()
        });
        if is_checked {
            return Some(Ok(()));
        }
        self.try_grant(provider, &mut self.sso.newest_grant(&provider.config, state, user)?).await
    }

    /// Ends the test of an attempt with a failure. Returns the failure of any other attempt.
    pub(super) async fn fail_attempt(
        &self,
        attempt: &Attempt,
        failure: Failure,
    ) -> Result<Response, Failure> {
        let Some(id) = attempt.purpose.test() else {
            return Err(failure);
        };
        let is_shown = self.sso.cluster.is_first() || failure.reason.is_same_for_all_accounts();
        let report = TestReport {
            provider: attempt.provider.clone(),
            refusal: if is_shown { failure.detail } else { NOT_ACCEPTED.to_owned() },
            ..TestReport::default()
        };
        self.finish_test(id, &Outcome { report, account: None, has_refreshed: false }).await
    }

    async fn finish_test(&self, id: TestId, outcome: &Outcome) -> Result<Response, Failure> {
        let details = serde_json::to_vec(outcome).unwrap_or_default();
        self.sso.cluster.propose(store(id.report_id(), details)).await?;
        let page = Page::new("Test finished")
            .text("To see the result, return to where you started the test.");
        Ok(page.into_response())
    }
}
