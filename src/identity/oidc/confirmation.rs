//! Last step of a sign-in: the user sees the request and the account, and decides.

use axum::response::{IntoResponse, Response};
use hydrascale_pages::{Form, Page};
use hydrascale_proto::state::v1::FinishSignIn;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_types::NodeId;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

use super::admin_task::AdminTask;
use super::attempt::{Verified, row_id};
use super::context::Preview;
use super::failure::{Failure, Reason, shorten};
use super::grant::Grant;
use super::offline::Account;
use super::purpose::Purpose;
use super::visit::Visit;

impl Visit {
    pub(super) async fn ask(&mut self, ticket: &str) -> Result<Page, Failure> {
        let state = self.sso.cluster.linearizable().await?;
        let (verified, _) = self.open_ticket(&state, ticket)?;
        let config = &self.provider(&verified.provider)?.config;
        let (page, label) = verified.purpose.pending(&state, self.sso.now())?.question(&state);
        let form = Form::new(format!("{}/oidc/confirm", self.sso.server_url))
            .hidden("ticket", ticket)
            .button("approve", label)
            .button("cancel", "Cancel");
        Ok(page
            .fact("Account", shorten(&self.event.actor))
            .fact("Name", shorten(&verified.claims.name.unwrap_or_default()))
            .fact("Signed in with", &config.display_name)
            .form(form)
            .link("Use another account", self.other_account_url()))
    }

    pub(super) async fn approve(&mut self, ticket: &str) -> Result<Response, Failure> {
        let state = self.sso.cluster.linearizable().await?;
        let (verified, preview) = self.open_ticket(&state, ticket)?;
        let user = &preview.user;
        let cluster = &self.sso.cluster;
        let config = &self.provider(&verified.provider)?.config;
        let expiry = config.use_expiry_from_token.then_some(verified.token_expires_at);
        if expiry.is_some_and(|at| at <= self.sso.now()) {
            return Err(Reason::Expired.because("the ID token expired before the confirmation"));
        }
        // A page that was left open must not bring back groups that were removed since.
        let groups = state.user(user.id).map(|stored| &stored.groups);
        if groups.is_some_and(|now| *now != verified.stored_groups && *now != user.groups) {
            return Err(Reason::Expired.because("the groups changed before the confirmation"));
        }
        let pending = verified.purpose.pending(&state, self.sso.now())?;
        let op = Op::FinishSignIn(FinishSignIn {
            id: row_id(ticket),
            user: Some(verified.claims.admit(config, &state, verified.purpose.invitation())?),
            decision: pending.approval(cluster, &preview, expiry).await?,
        });
        let done = cluster.propose_audited(op, self.event.clone()).await?;
        self.sso.metrics.confirmed.inc();
        tracing::info!(provider = config.name, action = self.event.action, "sign-in confirmed");
        if let Purpose::Admin(task) = verified.purpose {
            return self.begin_task(task, done.id).await;
        }
        let is_connected = matches!(verified.purpose, Purpose::Node(_))
            && self.wait_for_device(&state, NodeId(done.id)).await;
        Ok(pending
            .last_page(&cluster.state(), done.id, is_connected, &self.sso.server_url)
            .into_response())
    }

    /// Returns true if the node opens a new map stream in time. A client that has restarted since it
    /// printed the link never does.
    async fn wait_for_device(&self, before: &State, node: NodeId) -> bool {
        let cluster = &self.sso.cluster;
        let stream_of = |state: &State| state.map_stream(node).map(|stream| stream.no);
        let has_connected = || stream_of(&cluster.state()) > stream_of(before);
        let mut changes = cluster.subscribe();
        let wait = async {
            while !has_connected() && !matches!(changes.recv().await, Err(RecvError::Closed)) {}
        };
        let _ = timeout(self.sso.connect_timeout, wait).await;
        has_connected()
    }

    pub(super) async fn cancel(&mut self, ticket: &str) -> Result<Response, Failure> {
        let state = self.sso.cluster.linearizable().await?;
        let (verified, preview) = self.open_ticket(&state, ticket)?;
        let op = Op::FinishSignIn(FinishSignIn {
            id: row_id(ticket),
            user: None,
            decision: verified.purpose.pending(&state, self.sso.now())?.rejection(),
        });
        self.sso.cluster.propose(op).await?;
        let provider = self.provider(&verified.provider)?;
        let row = state.sign_in(&row_id(ticket));
        if let Some(unused) =
            row.and_then(|row| Grant::of_sign_in(&self.sso, &provider.config, row))
        {
            let account = Account::new(&self.sso, &provider, &state, &preview.user);
            account.discard(&unused).await;
        }
        self.sso.cluster.audit_refusal(self.event.clone(), "cancelled by the user");
        let text = match verified.purpose {
            Purpose::Admin(AdminTask::Loopback(to)) => {
                return Ok(to.redirect(Err("cancelled in the browser")));
            }
            Purpose::Admin(_) | Purpose::Invitation(_) => "No access was granted.",
            Purpose::Node(_) | Purpose::Check(_) => {
                "No access was granted, and the link no longer works."
            }
        };
        Ok(Page::new("Cancelled").text(text).into_response())
    }

    fn open_ticket(&mut self, state: &State, ticket: &str) -> Result<(Verified, Preview), Failure> {
        let row = state
            .sign_in(&row_id(ticket))
            .filter(|row| !row.details.is_empty())
            .ok_or_else(|| Reason::Expired.because("the ticket is unknown or used"))?;
        let verified = self.sso.decrypt(&self.label(ticket), &row.details)?;
        let foreign = || Reason::OtherBrowser.because("the ticket belongs to another browser");
        let verified = verified.ok_or_else(foreign)?;
        let preview = self.authorize(state, &verified)?;
        Ok((verified, preview))
    }
}
