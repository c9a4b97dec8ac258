//! Pages after an administrator's sign-in: entry of a device code, and approval of devices.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64URL_NOPAD;
use hydrascale_net::tailnet_path::split_tailnet_url;
use hydrascale_pages::{Form, Page};
use hydrascale_proto::state::v1::Caller;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{ApproveNode, DecideCliLogin, DeleteNode};
use hydrascale_state::{Node, SIGN_IN_LIFE, State};
use hydrascale_types::{NodeId, Timestamp, UserId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::admin_task::{AdminTask, CLI_WARNING, redirect_to_console};
use super::failure::{Failure, Reason, shorten};
use super::limits::WAITING_DEVICES_SHOWN;
use super::purpose::Purpose;
use super::visit::Visit;

/// Sign-in of an administrator. It travels in each form, encrypted for one browser.
#[derive(Deserialize, Serialize)]
struct Session {
    user_id: u64,
    task: AdminTask,
    expires_at: Timestamp,
}

#[derive(Deserialize)]
pub(super) struct AdminForm {
    session: String,
    decision: Decision,
    #[serde(default)]
    code: String,
    #[serde(default)]
    node: u64,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Decision {
    Show,
    Approve,
    Reject,
}

impl Visit {
    /// Returns the response to a confirmed sign-in.
    pub(super) async fn begin_task(
        &self,
        task: AdminTask,
        user_id: u64,
    ) -> Result<Response, Failure> {
        let expires_at = self.sso.now().saturating_add(SIGN_IN_LIFE);
        let session = Session { user_id, task, expires_at };
        let session = BASE64URL_NOPAD.encode(&self.sso.encrypt(&self.label("session"), &session)?);
        Ok(match task {
            AdminTask::Loopback(to) => {
                to.redirect(Ok(&self.issue_code(&to.challenge, user_id).await?))
            }
            AdminTask::Console(challenge) => {
                let code = self.issue_code(&challenge, user_id).await?;
                redirect_to_console(&self.sso.server_url, &code)
            }
            AdminTask::DeviceCode => self.code_page("Enter the code", &session).into_response(),
            AdminTask::ApproveDevices => self.devices_page(None, &session).into_response(),
            AdminTask::Test(_) => return Err(Reason::Malformed.because("a test gives no access")),
        })
    }

    /// Executes a form with the current rights of its user.
    pub(super) async fn continue_task(&mut self, form: &AdminForm) -> Result<Page, Failure> {
        let bytes = BASE64URL_NOPAD.decode(form.session.as_bytes()).unwrap_or_default();
        let session = self.sso.decrypt(&self.label("session"), &bytes)?;
        let forged =
            || Reason::OtherBrowser.because("the session is forged or belongs to another browser");
        let session: Session = session.ok_or_else(forged)?;
        let state = self.sso.cluster.linearizable().await?;
        self.open(&state, &Purpose::Admin(session.task))?;
        let user = state
            .user(UserId(session.user_id))
            .filter(|_| self.sso.now() < session.expires_at)
            .ok_or_else(|| Reason::Expired.because("the session has ended"))?;
        self.event.actor = user.audit_name();
        self.is_member = true;
        if user.is_suspended() {
            return Err(Reason::Suspended.because("the user is suspended"));
        }
        if user.must_log_in_by().is_some() {
            return Err(Reason::Expired.because("the session at the provider has ended"));
        }
        session.task.authorize(&state, user)?;
        match session.task {
            AdminTask::Test(_) => Err(Reason::Malformed.because("a test gives no access")),
            AdminTask::ApproveDevices => self.decide_device(&state, user.id, form).await,
            AdminTask::DeviceCode | AdminTask::Loopback(_) | AdminTask::Console(_) => {
                self.decide_code(&state, user.id, form).await
            }
        }
    }

    async fn decide_code(
        &mut self,
        state: &State,
        user: UserId,
        form: &AdminForm,
    ) -> Result<Page, Failure> {
        let key = format!("codes of user {user}");
        let taken = self.sso.callbacks_by_link.check(key, Instant::now());
        taken.map_err(|_| Reason::Busy.because("too many codes were entered"))?;
        let code = form.code.replace(['-', ' '], "").to_ascii_uppercase();
        let login = state
            .cli_logins(self.sso.now())
            .find(|login| login.user_id.is_none() && !login.denied && login.user_code == code);
        let Some(login) = login else {
            let reason = "the entered code is incorrect, expired or already used";
            self.sso.cluster.audit_refusal(self.event.clone(), reason);
            let page =
                self.code_page("This code is incorrect, expired or already used", &form.session);
            return Ok(page.status(StatusCode::NOT_FOUND));
        };
        let (action, user_id, title) = match form.decision {
            Decision::Approve => ("cli_login.approve", Some(user.0), "Login confirmed"),
            Decision::Reject => ("cli_login.reject", None, "Cancelled"),
            Decision::Show => {
                let form = self.form(&form.session).hidden("code", code);
                return Ok(Page::new("Log in to the command line?")
                    .warning(CLI_WARNING)
                    .fact("Reported host name", &login.host)
                    .fact("Address", &login.source)
                    .fact("Account", shorten(&self.event.actor))
                    .form(form.button("approve", "Approve").button("reject", "Cancel")));
            }
        };
        let op = Op::DecideCliLogin(DecideCliLogin { id: login.id.clone(), user_id });
        self.set_action(action, format!("host {} ({})", login.source, login.host));
        self.sso.cluster.propose_audited(op, self.event.clone()).await?;
        Ok(Page::new(title).text("You can close this page."))
    }

    async fn decide_device(
        &mut self,
        state: &State,
        user: UserId,
        form: &AdminForm,
    ) -> Result<Page, Failure> {
        let node_id = form.node;
        let (op, action, verb) = match form.decision {
            Decision::Show => return Ok(self.devices_page(None, &form.session)),
            Decision::Approve => {
                (Op::ApproveNode(ApproveNode { node_id }), "node.approve", "Approved")
            }
            Decision::Reject => (Op::DeleteNode(DeleteNode { node_id }), "node.delete", "Removed"),
        };
        let Some(node) = state.node(NodeId(node_id)).filter(|node| node.awaits_approval) else {
            let page = self.devices_page(Some("That device is no longer waiting."), &form.session);
            return Ok(page.status(StatusCode::CONFLICT));
        };
        let name = &node.given_name;
        self.set_action(action, format!("node {node_id} ({name})"));
        let caller = Caller { credential: Some(Credential::UserId(user.0)), ..Caller::default() };
        self.sso.cluster.propose_for(caller, op, &self.event).await?;
        Ok(self.devices_page(Some(&format!("{verb} {name}.")), &form.session))
    }

    fn set_action(&mut self, action: &str, target: String) {
        (self.event.action, self.event.target) = (action.to_owned(), target);
    }

    fn code_page(&self, title: &str, session: &str) -> Page {
        let form = self.form(session).input("code", "Code from your terminal");
        Page::new(title).warning(CLI_WARNING).form(form.button("show", "Continue"))
    }

    fn devices_page(&self, notice: Option<&str>, session: &str) -> Page {
        let state = self.sso.cluster.state();
        let waiting: Vec<_> = state.waiting_nodes().collect();
        let mut page = notice.into_iter().fold(Page::new("Device approval"), Page::text);
        if waiting.is_empty() {
            page = page.text("No devices are waiting for approval.");
        } else if waiting.len() > WAITING_DEVICES_SHOWN {
            page = page
                .text(format!(
                    "Showing the newest of {} devices. To list them all, run:",
                    waiting.len()
                ))
                .command(format!("{} nodes list --waiting", program(&self.sso.server_url)));
        }
        for node in waiting.iter().rev().take(WAITING_DEVICES_SHOWN) {
            let form = self
                .form(session)
                .hidden("node", node.id.to_string())
                .button("approve", format!("Approve {}", node.given_name))
                .button("reject", format!("Remove {}", node.given_name));
            page = describe(page, &state, node).form(form);
        }
        page.form(self.form(session).button("show", "Refresh"))
    }

    fn form(&self, session: &str) -> Form {
        Form::new(format!("{}/oidc/admin", self.sso.server_url)).hidden("session", session)
    }
}

/// Returns the page for a server without single sign-on.
pub(super) fn without_provider(task: AdminTask, url: &str) -> Page {
    let program = program(url);
    match task {
        AdminTask::ApproveDevices => Page::new("Device approval")
            .text("An administrator can list and approve waiting devices with these commands:")
            .command(format!("{program} nodes list --waiting"))
            .command(format!("{program} nodes approve -i ID")),
        AdminTask::Console(_) => Page::new("Single sign-on is off")
            .status(StatusCode::NOT_FOUND)
            .text("Sign in to the console with an API key created on a replica:")
            .command(format!("{program} apikeys create")),
        AdminTask::Test(_) => Page::new("Single sign-on is off").status(StatusCode::NOT_FOUND),
        AdminTask::Loopback(_) | AdminTask::DeviceCode => Page::new("Single sign-on is off")
            .status(StatusCode::NOT_FOUND)
            .text("Stop the command, and set cli.api_key to a key created on a replica:")
            .command(format!("{program} apikeys create")),
    }
}

/// Returns the start of a command for the tailnet with this URL.
fn program(url: &str) -> String {
    match split_tailnet_url(url) {
        (_, Some(name)) => format!("hydrascale --tailnet {name}"),
        (_, None) => "hydrascale".to_owned(),
    }
}

fn describe(page: Page, state: &State, node: &Node) -> Page {
    let user = node.user_id.and_then(|id| state.user(id));
    let owner = user.map_or_else(|| node.tags.join(", "), |user| user.login_name());
    let registered = node.created_at.to_string().replace('T', " ");
    page.heading(&node.given_name)
        .fact("Owner", shorten(&owner))
        // Users choose their own names, so two owners can look alike.
        .fact("User ID", user.map(|user| user.id.to_string()).unwrap_or_default())
        .fact("Operating system", shorten(&node.hostinfo.os))
        .fact("Machine key", node.machine_key.short())
        .fact("Registered", format!("{registered:.16} UTC"))
}
