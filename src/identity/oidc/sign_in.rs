//! Steps of a sign-in from its link to the answer of the provider.

use std::sync::Arc;

use axum::http::{Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_pages::Page;
use hydrascale_proto::state::v1::StartSignIn;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{SIGN_IN_LIFE, User};
use hydrascale_types::TailnetId;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;

use super::attempt::{Attempt, Verified, row_id};
use super::claims::Claims;
use super::context::Sso;
use super::failure::{Failure, Reason};
use super::grant::Grant;
use super::group_names::problem_of_account;
use super::metrics::Limit;
use super::offline::{Account, Offline, yields_offline_token};
use super::provider::{Authorization, Credential, Provider};
use super::purpose::Purpose;
use super::tokens::Tokens;
use super::visit::{OTHER_ACCOUNT, Visit};

/// Query with which the provider sends the browser back.
#[derive(Deserialize)]
pub(super) struct Callback {
    state: String,
    code: Option<String>,
    error: Option<String>,
    iss: Option<String>,
}

/// Returns the additional tailnet whose ID starts the parameter `state` of a callback. Only that
/// tailnet can decrypt the rest.
pub fn tailnet_of_callback(uri: &Uri) -> Option<TailnetId> {
    let query = uri.query().filter(|_| uri.path() == "/oidc/callback")?;
    let state = query.split('&').find_map(|pair| pair.strip_prefix("state="))?;
    state.split_once('.')?.0.parse().ok()
}

impl Visit {
    /// Returns the page with the providers; `None` if only an administrator can decide.
    pub(super) async fn offer(
        &mut self,
        purpose: &Purpose,
        other_account: bool,
    ) -> Result<Option<Page>, Failure> {
        let state = self.sso.cluster.linearizable().await?;
        let pending = self.open(&state, purpose)?;
        let server = &self.sso.server_url;
        let link = purpose.link();
        let query = if other_account { format!("?{OTHER_ACCOUNT}") } else { String::new() };
        let configured = self.providers();
        let providers: Vec<_> =
            configured.iter().filter(|provider| pending.accepts(&state, provider)).collect();
        let page = providers.iter().fold(pending.first_page(), |page, provider| {
            let url = format!("{server}/oidc/start/{}{link}{query}", provider.config.name);
            page.button(format!("Sign in with {}", provider.config.display_name), url)
        });
        if matches!(purpose, Purpose::Admin(_)) {
            return Ok(Some(page));
        }
        let page = page.qr_code("Or scan this code with your phone", &format!("{server}{link}"));
        Ok((!providers.is_empty()).then_some(page))
    }

    /// Sends the browser to the provider. Stores nothing.
    pub(super) async fn start(
        &mut self,
        provider: String,
        purpose: Purpose,
        other_account: bool,
    ) -> Result<Response, Failure> {
        let state = self.sso.cluster.linearizable().await?;
        self.open(&state, &purpose)?;
        let attempt = Attempt {
            provider,
            purpose,
            started_at: self.sso.now(),
            offline: false,
            is_offline_refused: false,
            seed: new_seed(),
        };
        match self.send_to_provider(&attempt, other_account).await {
            Err(failure) => self.fail_attempt(&attempt, failure).await,
            sent => sent,
        }
    }

    /// Sends the browser back to the provider, whose session usually spares the user a second login.
    pub(super) async fn request_offline(&self, first: &Attempt) -> Result<Response, Failure> {
        self.send_again(first, true).await
    }

    async fn send_again(&self, first: &Attempt, offline: bool) -> Result<Response, Failure> {
        let attempt = Attempt {
            provider: first.provider.clone(),
            purpose: first.purpose.clone(),
            started_at: self.sso.now(),
            offline,
            is_offline_refused: !offline,
            seed: new_seed(),
        };
        self.send_to_provider(&attempt, false).await
    }

    async fn send_to_provider(
        &self,
        attempt: &Attempt,
        other_account: bool,
    ) -> Result<Response, Failure> {
        let provider = self.provider(&attempt.provider)?;
        let values = self.authorization(attempt, other_account)?;
        let url = provider.authorization_url(values).await?;
        Ok(([(header::SET_COOKIE, self.cookie())], redirect(&url)).into_response())
    }

    fn authorization(
        &self,
        attempt: &Attempt,
        other_account: bool,
    ) -> Result<Authorization, Failure> {
        let tailnet = self.sso.cluster.state().entry().map(|entry| format!("{}.", entry.id));
        let encrypted = self.sso.encrypt(&self.label("state"), attempt)?;
        Ok(Authorization {
            state: tailnet.unwrap_or_default() + &BASE64URL_NOPAD.encode(&encrypted),
            nonce: attempt.nonce(),
            verifier: attempt.verifier(),
            fresh: attempt.purpose.needs_fresh_login(),
            is_test: attempt.purpose.test().is_some(),
            other_account,
            offline: attempt.offline,
        })
    }

    /// Verifies the answer of the provider, stores it, and sends the browser to the confirmation.
    pub(super) async fn callback(&mut self, query: Callback) -> Result<Response, Failure> {
        let attempt = self.open_attempt(&query.state).await?;
        let is_optional = attempt.offline
            && self.provider(&attempt.provider).is_ok_and(|found| found.config.is_refresh_optional);
        match Box::pin(self.accept(&attempt, query)).await {
            Err(failure) if is_optional => {
                tracing::info!(reason = failure.detail, "sign-in continues without offline access");
                self.send_again(&attempt, false).await
            }
            Err(failure) => self.fail_attempt(&attempt, failure).await,
            accepted => accepted,
        }
    }

    async fn accept(&mut self, attempt: &Attempt, query: Callback) -> Result<Response, Failure> {
        let sso = Arc::clone(&self.sso);
        let provider = &*self.provider(&attempt.provider)?;
        let code = self.code(provider, attempt, query).await?;
        let (verified, mut issued) = redeem_within_limits(self, provider, attempt, code).await?;
        // This state still has the token that the new one replaces.
        let state = sso.cluster.state();
        if let Some(grant) = &mut issued {
            sso.share_issued(&provider.config, grant).await;
        }
        if let Some(id) = attempt.purpose.test() {
            return self.test(id, provider, attempt, &verified, issued).await;
        }
        let user = match self.authorize(&state, &verified) {
            Ok(preview) => preview.user,
            Err(failure) if self.hides_account() => return Err(failure),
            Err(failure) => return Err(with_group_advice(provider, &verified, failure)),
        };
        let account = Account::new(&sso, provider, &state, &user);
        let offline = account.offline(attempt, issued).await;
        match offline.inspect_err(|failure| provider.report_login(Err(failure.clone())))? {
            Offline::Needless | Offline::Stored => {
                self.store(attempt, verified, user, Bytes::new()).await
            }
            Offline::Unavailable => {
                // The next refresh with the stored token would suspend the user.
                let token = match state.refresh_token(user.id) {
                    Some(_) => Grant::none(&sso, &provider.config, &user.provider_id)?,
                    None => Bytes::new(),
                };
                self.store(attempt, verified, user, token).await
            }
            Offline::Missing => {
                account.revoke_refused().await;
                self.request_offline(attempt).await
            }
            Offline::Issued(grant) => {
                let token = grant.encrypt(&sso, &provider.config, &state)?;
                let response = self.store(attempt, verified, user, token).await?;
                account.revoke_replaced(&grant).await;
                Ok(response)
            }
        }
    }

    async fn code(
        &self,
        provider: &Provider,
        attempt: &Attempt,
        query: Callback,
    ) -> Result<String, Failure> {
        // The code of one provider must not be sent to another (RFC 9207).
        if query.iss.is_some_and(|iss| iss.trim_end_matches('/') != provider.config.issuer) {
            return Err(Reason::InvalidGrant.because("the callback names another issuer"));
        }
        let Some(error) = query.error else {
            let code = query.code.filter(|code| !code.is_empty());
            return code
                .ok_or_else(|| Reason::Malformed.because("the parameter `code` is missing"));
        };
        let Some(advice) = provider.advice(&error, attempt.offline).await else {
            return Err(Reason::Declined.because(format!("the callback reports {error:.64}")));
        };
        let key = format!("errors of provider {}", provider.config.name);
        let is_confirmed = self.sso.callbacks_by_link.check(key, Instant::now()).is_ok()
            && provider.confirms_error(self.authorization(attempt, false)?, &error).await;
        if !is_confirmed {
            return Err(Reason::Declined.because(format!("the callback reports {advice}")));
        }
        let failure = Reason::ProviderError.because(advice);
        self.sso.metrics.provider_failed(&provider.config.name);
        provider.report_login(Err(failure.clone()));
        Err(failure)
    }

    async fn store(
        &self,
        attempt: &Attempt,
        mut verified: Verified,
        user: User,
        refresh_token: Bytes,
    ) -> Result<Response, Failure> {
        let sso = &self.sso;
        let state = self.sso.cluster.state();
        let stored = state.user(user.id).map(|user| user.groups.clone());
        verified.stored_groups = stored.unwrap_or_default();
        if state.has_max_sign_ins() {
            sso.metrics.limit_hit(Limit::SignIns);
        }
        let ticket = attempt.ticket();
        let op = Op::StartSignIn(StartSignIn {
            id: row_id(&ticket),
            provider_id: user.provider_id,
            details: sso.encrypt(&self.label(&ticket), &verified)?.into(),
            refresh_token,
        });
        sso.cluster.propose(op).await?;
        Ok(redirect(&format!("{}/oidc/confirm?ticket={ticket}", sso.server_url)))
    }

    /// Returns the attempt in the parameter `state` if it is of this browser, current and unused.
    async fn open_attempt(&mut self, parameter: &str) -> Result<Attempt, Failure> {
        let encoded = parameter.split_once('.').map_or(parameter, |(_tailnet, rest)| rest);
        let bytes = BASE64URL_NOPAD.decode(encoded.as_bytes()).unwrap_or_default();
        let attempt: Option<Attempt> = self.sso.decrypt(&self.label("state"), &bytes)?;
        let forged =
            || Reason::OtherBrowser.because("the state is forged or belongs to another browser");
        let attempt = attempt.ok_or_else(forged)?;
        let state = self.sso.cluster.linearizable().await?;
        self.open(&state, &attempt.purpose)?;
        if self.sso.now().saturating_since(attempt.started_at) >= SIGN_IN_LIFE {
            return Err(Reason::Expired.because("the sign-in has expired"));
        }
        if state.sign_in(&row_id(&attempt.ticket())).is_some() {
            return Err(Reason::Expired.because("the callback was already used"));
        }
        Ok(attempt)
    }
}

fn redirect(url: &str) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], Redirect::to(url)).into_response()
}

fn new_seed() -> String {
    BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>())
}

/// Adds the likely cause to a refusal, and raises the alarm: a refused account becomes no user, so
/// the check of all users does not see its groups.
fn with_group_advice(provider: &Provider, verified: &Verified, failure: Failure) -> Failure {
    let is_about_groups = matches!(failure.reason, Reason::NotAllowed | Reason::NoRole);
    let advice = problem_of_account(&provider.config, verified.claims.groups());
    let Some(advice) = advice.filter(|_| is_about_groups) else {
        return failure;
    };
    let failure = failure.reason.because(format!("{failure}; {advice}"));
    provider.report_login(Err(failure.clone()));
    failure
}

async fn redeem_within_limits(
    visit: &Visit,
    provider: &Provider,
    attempt: &Attempt,
    code: String,
) -> Result<(Verified, Option<Grant>), Failure> {
    let sso = &visit.sso;
    let busy = |limit| {
        sso.metrics.limit_hit(limit);
        Reason::Busy.because("too many callbacks")
    };
    let key = match attempt.purpose {
        // Any host knows these links, and could use up their limit.
        Purpose::Admin(_) => {
            visit.event.source.and_then(|ip| Some(ClientAddress(ip).network()?.to_string()))
        }
        Purpose::Node(_) | Purpose::Check(_) | Purpose::Invitation(_) => {
            Some(attempt.purpose.link())
        }
    };
    let taken = key.map_or(Ok(()), |key| sso.callbacks_by_link.check(key, Instant::now()));
    taken.map_err(|_| busy(Limit::LinkCallbacks))?;
    let _waiting = provider.callbacks.try_acquire().map_err(|_| busy(Limit::Callbacks))?;
    let _running = provider.exchanges.acquire().await;
    let result = Box::pin(redeem(sso, provider, attempt, code)).await;
    match &result {
        Ok((verified, _)) => {
            let omitted = verified.claims.omitted_groups();
            let warning = verified.ignored_claim(&provider.config).or(omitted);
            provider.report_login(warning.map_or(Ok(()), Err));
        }
        Err(failure) if failure.reason.is_of_provider() => {
            sso.metrics.provider_failed(&provider.config.name);
            provider.report_login(Err(failure.clone()));
        }
        Err(_) => {}
    }
    result
}

async fn redeem(
    sso: &Sso,
    provider: &Provider,
    attempt: &Attempt,
    code: String,
) -> Result<(Verified, Option<Grant>), Failure> {
    let is_offline = yields_offline_token(provider, attempt).await?;
    let verifier = attempt.verifier();
    let tokens = provider.tokens(&Credential::Code { code, verifier }).await?;
    let result = verify_tokens(sso, provider, attempt, &tokens).await;
    if result.is_err() && is_offline {
        sso.share_after_failure(&provider.config, &tokens).await;
    }
    result.map(|(verified, grant)| (verified, grant.filter(|_| is_offline)))
}

async fn verify_tokens(
    sso: &Sso,
    provider: &Provider,
    attempt: &Attempt,
    tokens: &Tokens,
) -> Result<(Verified, Option<Grant>), Failure> {
    let missing = || Reason::InvalidToken.because("the provider issued no ID token");
    let signed = provider.id_token(tokens).await?.ok_or_else(missing)?;
    let subject = signed.subject(&provider.config, sso.now())?;
    signed.check_nonce(&attempt.nonce())?;
    if attempt.purpose.needs_fresh_login() {
        signed.check_fresh(&provider.config, sso.now().saturating_since(attempt.started_at))?;
    }
    let user_info = provider.user_info(tokens, &subject).await?;
    let of_token = signed.claims(&provider.config)?;
    let info = user_info.as_ref().map(|json| Claims::read(json, &provider.config)).transpose()?;
    let mut claims = info.as_ref().unwrap_or(&of_token).clone().or(of_token.clone());
    let grant = tokens.refresh_token().map(|token| Grant {
        token: token.clone(),
        subject: claims.sub.clone(),
        session: signed.session(),
        needs_id_token: info.as_ref() != Some(&claims),
        needs_user_info: info.is_some(),
        version: None,
        fixed_end: None,
        groups_kept_until: None,
    });
    if claims.limit(&provider.config) {
        sso.metrics.limit_hit(Limit::Claims);
        tracing::warn!(subject = claims.sub, "too many groups or too long claims are ignored");
    }
    let verified = Verified {
        provider: attempt.provider.clone(),
        purpose: attempt.purpose.clone(),
        claims,
        raw_claims: json!({"id_token": signed.json, "userinfo": user_info}),
        token_expires_at: signed.expires_at(),
        stored_groups: Default::default(),
    };
    Ok((verified, grant))
}
