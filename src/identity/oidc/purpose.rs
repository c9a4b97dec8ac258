//! Purposes of a sign-in, with everything in which they differ.

use hydrascale_cluster::Cluster;
use hydrascale_config::Guests;
use hydrascale_pages::Page;
use hydrascale_policy::Owner;
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::{
    ApproveLogin, DecideSshCheck, RegisterMethod, RejectLogin, TagGrant,
};
use hydrascale_state::secret::AuthId;
use hydrascale_state::{PendingLogin, SshCheck, State, User};
use hydrascale_types::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use super::admin_task::AdminTask;
use super::context::Preview;
use super::failure::{Failure, Reason, shorten};
use super::guests::{invited, is_invitation_secret};
use super::provider::Provider;
use super::test_sign_in::TestId;

/// Request that a sign-in decides, by the ID in its link.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) enum Purpose {
    Node(String),
    /// Check of an SSH login or of a sign-in to a web client.
    Check(String),
    Admin(AdminTask),
    /// Invitation of a guest, by its secret.
    Invitation(String),
}

impl Purpose {
    /// Returns the purpose of the link `/KIND/ID`.
    pub(super) fn of_link(kind: &str, id: &str) -> Option<Self> {
        let auth_id = id.parse::<AuthId>().ok().map(|id| id.to_string());
        match kind {
            "register" => auth_id.map(Self::Node),
            "auth" => auth_id.map(Self::Check),
            "invite" => is_invitation_secret(id).then(|| Self::Invitation(id.to_owned())),
            _ => AdminTask::of_link(kind, id).map(Self::Admin),
        }
    }

    /// Returns the path of the link.
    pub(super) fn link(&self) -> String {
        match self {
            Self::Admin(task) => task.link(),
            Self::Node(id) => format!("/register/{id}"),
            Self::Check(id) => format!("/auth/{id}"),
            Self::Invitation(secret) => format!("/invite/{secret}"),
        }
    }

    /// Returns the name in the audit log.
    pub(super) const fn action(&self) -> &'static str {
        match self {
            Self::Admin(_) => "admin.sign_in",
            Self::Node(_) => "node.login",
            Self::Check(_) => "ssh.check",
            Self::Invitation(_) => "user.accept_invitation",
        }
    }

    /// Returns true if a session at the provider is not enough.
    pub(super) const fn needs_fresh_login(&self) -> bool {
        matches!(self, Self::Check(_))
    }

    /// Returns true if the sign-in gives access that the token refresh must be able to revoke.
    pub(super) const fn gives_lasting_access(&self) -> bool {
        !matches!(self, Self::Check(_))
    }

    /// Returns the ID if the sign-in is a test.
    pub(super) const fn test(&self) -> Option<TestId> {
        match self {
            Self::Admin(AdminTask::Test(id)) => Some(*id),
            Self::Admin(_) | Self::Node(_) | Self::Check(_) | Self::Invitation(_) => None,
        }
    }

    /// Returns the secret if the sign-in accepts an invitation.
    pub(super) fn invitation(&self) -> Option<&str> {
        if let Self::Invitation(secret) = self { Some(secret) } else { None }
    }

    /// Returns the request if it still waits for a decision.
    pub(super) fn pending<'a>(
        &self,
        state: &'a State,
        now: Timestamp,
    ) -> Result<Pending<'a>, Failure> {
        let pending = match self {
            Self::Invitation(secret) => {
                return invited(state, secret, now).map(Pending::Invitation);
            }
            Self::Admin(task) => {
                self.test().is_none_or(|id| id.is_open(state)).then_some(Pending::Admin(*task))
            }
            Self::Node(id) => state
                .pending_login(id)
                .filter(|login| !login.rejected && login.approved_node.is_none())
                .filter(|login| !state.is_superseded(login))
                .map(|login| Pending::Node(login)),
            Self::Check(id) => state
                .ssh_check(id)
                .filter(|check| check.approved.is_none())
                .map(|check| Pending::Check(check)),
        };
        pending.ok_or_else(|| Reason::Expired.because("the link has expired or was used"))
    }
}

/// Request that waits for a decision.
#[derive(Clone, Copy)]
pub(super) enum Pending<'a> {
    Node(&'a PendingLogin),
    Check(&'a SshCheck),
    Invitation(&'a User),
    Admin(AdminTask),
}

impl Pending<'_> {
    /// Returns the object for the audit log.
    pub(super) fn target(self, state: &State) -> String {
        match self {
            Self::Admin(task) => task.target().to_owned(),
            Self::Invitation(guest) => guest.audit_name(),
            Self::Node(login) => {
                let name = shorten(&login.hostinfo().hostname);
                format!("device {} {name}", login.machine_key.short())
            }
            Self::Check(check) => {
                let (src, dst) = (name(state, check.src), name(state, check.dst));
                match check.is_for_web_client() {
                    true => format!("web client of {dst} from {src}"),
                    false => format!("{}@{dst} from {src}", check.local_user),
                }
            }
        }
    }

    /// Returns true if an account of this provider can decide.
    pub(super) fn accepts(self, state: &State, provider: &Provider) -> bool {
        match self {
            Self::Admin(task) => {
                matches!(task, AdminTask::Test(_)) || provider.config.guests != Guests::Only
            }
            Self::Invitation(_) => provider.config.guests != Guests::Never,
            Self::Node(_) => true,
            Self::Check(check) => owner(state, check).is_some_and(|user| provider.has_user(user)),
        }
    }

    /// Checks that this user can decide. A check ends when its source gets another owner, so the
    /// result holds until the decision is applied.
    pub(super) fn authorize(self, state: &State, user: &User) -> Result<(), Failure> {
        match self {
            Self::Admin(task) => task.authorize(state, user),
            Self::Node(_) | Self::Invitation(_) => Ok(()),
            Self::Check(check) if owner(state, check).is_some_and(|owner| owner.id == user.id) => {
                Ok(())
            }
            Self::Check(_) => Err(Reason::NotOwner.because("the source node has another owner")),
        }
    }

    /// Returns the top of the page on which the user selects a provider.
    pub(super) fn first_page(self) -> Page {
        match self {
            Self::Admin(task) => task.first_page(),
            Self::Invitation(guest) => Page::new("You are invited")
                .text("Sign in with the account that has this address.")
                .fact("Address", &guest.email),
            Self::Node(_) => Page::new("Sign in").text("Sign in to connect your device."),
            Self::Check(_) => {
                Page::new("Confirm that it is you").text("Sign in again to continue.")
            }
        }
    }

    /// Returns the top of the confirmation page, and the label of its first button.
    pub(super) fn question(self, state: &State) -> (Page, &'static str) {
        const WARNING: &str = "Continue only if you started this yourself. If someone sent \
                               you the link, cancel, or they will get your access.";
        match self {
            Self::Admin(task) => task.question(),
            Self::Invitation(guest) => {
                (Page::new("Accept this invitation?").fact("Access until", end_of(guest)), "Accept")
            }
            Self::Node(login) => {
                let device = login.hostinfo();
                let page = Page::new("Connect this device?")
                    .warning(WARNING)
                    .fact("Device", shorten(&device.hostname))
                    .fact("Operating system", shorten(&device.os))
                    .fact("Machine key", login.machine_key.short())
                    .fact("Tags", shorten(&device.request_tags.join(", ")));
                (page, "Connect this device")
            }
            Self::Check(check) => {
                let title = match check.is_for_web_client() {
                    true => "Approve changes to a device's settings?",
                    false => "Approve this SSH login?",
                };
                let page = Page::new(title)
                    .warning(WARNING)
                    .fact("From", name(state, check.src))
                    .fact("To", name(state, check.dst))
                    .fact("As user", &check.local_user);
                (page, "Approve")
            }
        }
    }

    /// `expiry` is the end of the ID token, if nodes expire with it.
    pub(super) async fn approval(
        self,
        cluster: &Cluster,
        preview: &Preview,
        expiry: Option<Timestamp>,
    ) -> Result<Option<Decision>, Failure> {
        Ok(Some(match self {
            Self::Admin(_) | Self::Invitation(_) => return Ok(None),
            Self::Node(login) => {
                let wanted = login.requested_tags();
                Decision::ApproveLogin(ApproveLogin {
                    auth_id: login.auth_id.clone(),
                    user_id: 0,
                    method: RegisterMethod::Oidc.into(),
                    expires_at_ms: expiry.map(Timestamp::unix_ms),
                    entropy: rand::random(),
                    tag_grant: tag_grant(cluster, preview, &wanted).await?,
                    address_pools: cluster
                        .address_pools(&preview.state, Owner::of(Some(&preview.user), &wanted))
                        .await,
                })
            }
            Self::Check(check) => decide(check, true),
        }))
    }

    pub(super) fn rejection(self) -> Option<Decision> {
        Some(match self {
            Self::Admin(_) | Self::Invitation(_) => return None,
            Self::Node(login) => {
                Decision::RejectLogin(RejectLogin { auth_id: login.auth_id.clone() })
            }
            Self::Check(check) => decide(check, false),
        })
    }

    /// Returns the page after the approval, whose result is `id`.
    pub(super) fn last_page(
        self,
        state: &State,
        id: u64,
        is_connected: bool,
        server_url: &str,
    ) -> Page {
        let page = match self {
            Self::Invitation(guest) => {
                return Page::new("Invitation accepted").text("Install Tailscale, connect it to this server, and sign in with the same account.")
.fact("Command", format!("tailscale up --login-server {server_url}")).fact("Access until", end_of(guest));
            }
            Self::Node(_) if state.node(NodeId(id)).is_some_and(|node| node.awaits_approval) => {
                Page::new("This device is waiting for approval")
                    .text("It will connect as soon as an administrator approves it.")
            }
            Self::Node(_) if state.is_locked_out(NodeId(id)) => {
                Page::new("This device is waiting for a signature").text(
                    "Tailnet Lock is on. If `tailscale lock status` on the device says that it is \
                     locked out, ask an administrator to sign it.",
                )
            }
            Self::Node(_) if !is_connected => {
                Page::new("Login approved").fact("Device", name(state, NodeId(id))).text(
                    "The device has not responded yet. If it still asks you to log in, run \
                     `tailscale up` there again, and open the new link.",
                )
            }
            Self::Node(_) => Page::new("Device connected").fact("Device", name(state, NodeId(id))),
            Self::Check(_) | Self::Admin(_) => Page::new("Login approved"),
        };
        let owner = state.node(NodeId(id)).and_then(|node| state.user(node.user_id?));
        let page = match self {
            Self::Node(_) if owner.is_some_and(|owner| state.namesake(owner).is_some()) => page.warning(
                "Another user already has your name or email address, so you may lack your usual \
                 access. Ask an administrator to run: hydrascale users link",
            ),
            Self::Node(_) | Self::Check(_) | Self::Admin(_) | Self::Invitation(_) => page,
        };
        page.text("You can close this page.")
    }
}

fn end_of(guest: &User) -> String {
    guest.ends_at().map(|at| at.to_string()).unwrap_or_default()
}

fn name(state: &State, node: NodeId) -> &str {
    state.node(node).map_or("", |node| &node.given_name)
}

fn owner<'a>(state: &'a State, check: &SshCheck) -> Option<&'a User> {
    state.user(state.node(check.src)?.user_id?).map(AsRef::as_ref)
}

fn decide(check: &SshCheck, approved: bool) -> Decision {
    Decision::DecideSshCheck(DecideSshCheck { auth_id: check.auth_id.clone(), approved })
}

async fn tag_grant(
    cluster: &Cluster,
    preview: &Preview,
    wanted: &[String],
) -> Result<Option<TagGrant>, Failure> {
    if wanted.is_empty() {
        return Ok(None);
    }
    let permissions = cluster
        .policy(&preview.state)
        .await
        .permissions()
        .map_err(|_| Reason::Refused.because("the policy is invalid"))?;
    Ok(Some(permissions.grant(Owner::User(&preview.user), wanted)))
}
