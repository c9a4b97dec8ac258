//! One request of a browser: its cookie, and the record and page of its failure.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use cookie::{Cookie, SameSite};
use hydrascale_cluster::AuditEvent;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_net::retry_after::retry_after;
use hydrascale_state::{State, SuspendedBy};

use super::admin_task::{AdminTask, Loopback};
use super::attempt::Verified;
use super::candidate::Candidate;
use super::context::{Preview, Sso};
use super::failure::{Failure, Reason, shorten};
use super::purpose::{Pending, Purpose};

/// Time after which a refused request may succeed: longer than an election.
const RETRY_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Visit {
    pub(super) sso: Arc<Sso>,
    /// Audit record, which each step fills with the facts that it has verified.
    pub(super) event: AuditEvent,
    /// True if the account is a user of the tailnet, or has passed all of its checks.
    pub(super) is_member: bool,
    /// Secret in the cookie; a new one if the browser has none.
    browser: String,
    /// Path of the link, if it is still valid.
    link: Option<String>,
    /// Command line that waits for this sign-in.
    loopback: Option<Loopback>,
    /// Provider that the sign-in tests before it is stored.
    pub(super) candidate: Option<Candidate>,
}

impl FromRequestParts<Arc<Sso>> for Visit {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, sso: &Arc<Sso>) -> Result<Self, Infallible> {
        let lines = parts.headers.get_all(header::COOKIE).iter();
        let browser = lines
            .flat_map(|line| Cookie::split_parse(String::from_utf8_lossy(line.as_bytes())))
            .flatten()
            .find(|cookie| cookie.name() == cookie_name(sso))
            .and_then(|cookie| u128::from_str_radix(cookie.value(), 16).ok());
        Ok(Self {
            sso: Arc::clone(sso),
            event: AuditEvent {
                actor: String::new(),
                source: parts.extensions.get::<ClientAddress>().map(|address| address.0),
                action: "sso.sign_in".to_owned(),
                target: String::new(),
            },
            is_member: false,
            browser: format!("{:032x}", browser.unwrap_or_else(rand::random)),
            link: None,
            loopback: None,
            candidate: None,
        })
    }
}

impl Visit {
    /// Returns the value of `Set-Cookie`.
    pub(super) fn cookie(&self) -> String {
        Cookie::build((cookie_name(&self.sso), self.browser.as_str()))
            .path("/")
            .http_only(true)
            .secure(is_https(&self.sso))
            .same_site(SameSite::Lax)
            .to_string()
    }

    /// Returns a label with which only requests of this browser can decrypt a value.
    pub(super) fn label(&self, name: &str) -> String {
        format!("sign-in {name} of browser {}", self.browser)
    }

    /// Returns the request that the sign-in decides.
    pub(super) fn open<'a>(
        &mut self,
        state: &'a State,
        purpose: &Purpose,
    ) -> Result<Pending<'a>, Failure> {
        self.event.action = purpose.action().to_owned();
        self.link = None;
        let pending = purpose.pending(state, self.sso.now())?;
        self.event.target = pending.target(state);
        self.link = Some(purpose.link());
        if let Purpose::Admin(AdminTask::Loopback(to)) = purpose {
            self.loopback = Some(*to);
        }
        if self.candidate.is_none()
            && let Some(row) = purpose.test().and_then(|id| id.candidate(state))
        {
            self.candidate = Some(Candidate::start(&self.sso, state, &row)?);
        }
        Ok(pending)
    }

    /// Checks that the account can decide the request, and returns the user that it would be.
    pub(super) fn authorize(
        &mut self,
        state: &State,
        verified: &Verified,
    ) -> Result<Preview, Failure> {
        let pending = self.open(state, &verified.purpose)?;
        let config = &self.provider(&verified.provider)?.config;
        self.event.actor = verified.claims.account(config);
        if config.is_closed() {
            let block = config.block();
            return Err(Reason::Misconfigured.because(format!(
                "the configuration of {block} has a mistake: correct what `configtest` lists, and \
                 reload the replica"
            )));
        }
        let profile = verified.claims.admit(config, state, verified.purpose.invitation())?;
        let preview = Preview::of(&self.sso, state, &profile)?;
        let user = &preview.user;
        let stored = state.user_by_provider_id(&user.provider_id);
        self.is_member = stored.is_some();
        // The login can neither confirm the role nor take it away.
        if stored.is_some_and(|stored| stored.role != user.role)
            && let Some(failure) = verified.claims.omitted_groups()
        {
            return Err(failure);
        }
        let is_lifted = |by: &SuspendedBy| {
            *by == SuspendedBy::Provider && verified.purpose.gives_lasting_access()
        };
        if !user.suspended_by.iter().all(is_lifted) {
            return Err(Reason::Suspended.because(user.suspension_reason().unwrap_or_default()));
        }
        pending.authorize(state, user)?;
        self.is_member = true;
        Ok(preview)
    }

    /// Returns the URL at which the sign-in starts again, without the provider's session.
    pub(super) fn other_account_url(&self) -> String {
        let link = self.link.as_deref().unwrap_or_default();
        format!("{}{link}?{OTHER_ACCOUNT}", self.sso.server_url)
    }

    /// Returns true if the tailnet must not learn who was refused. The account may belong to another
    /// tailnet, and anyone can send its owner a sign-in link.
    pub(super) fn hides_account(&self) -> bool {
        !self.is_member && !self.sso.cluster.is_first()
    }

    /// Records a failure, and returns its page.
    pub(super) fn refuse(&self, failure: &Failure) -> Response {
        self.sso.metrics.failed(failure.reason);
        if self.hides_account() {
            let event = AuditEvent { actor: String::new(), source: None, ..self.event.clone() };
            let has_account = !self.event.actor.is_empty();
            let reason = if has_account {
                "the account is not allowed in this tailnet"
            } else {
                &failure.detail
            };
            self.sso.cluster.audit_refusal(event, reason);
        } else {
            self.sso.cluster.audit_refusal(self.event.clone(), &failure.detail);
        }
        if let Some(to) = self.loopback.filter(|_| failure.reason == Reason::NoRole) {
            let account = shorten(&self.event.actor);
            return to.redirect(Err(&format!("{account}: {failure}")));
        }
        let mut page = failure.page().fact("Account", shorten(&self.event.actor));
        if let Some(link) = &self.link {
            page = page.button("Try again", format!("{}{link}", self.sso.server_url));
            if !self.event.actor.is_empty() {
                page = page.link("Use another account", self.other_account_url());
            }
        }
        let mut response = page.into_response();
        if matches!(
            response.status(),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
        ) {
            let seconds = retry_after(RETRY_AFTER, rand::random());
            response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        }
        response
    }
}

/// Query with which the provider asks for an account, although it has a session.
pub(super) const OTHER_ACCOUNT: &str = "account=other";

fn is_https(sso: &Sso) -> bool {
    sso.server_url.starts_with("https:")
}

/// The prefix keeps other hosts of the domain from setting the cookie.
fn cookie_name(sso: &Sso) -> &'static str {
    if is_https(sso) { "__Host-hydrascale_sign_in" } else { "hydrascale_sign_in" }
}
