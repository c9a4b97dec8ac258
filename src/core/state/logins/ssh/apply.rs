//! SSH logins that need a check: started by the destination node, approved or rejected by a user on
//! any replica, and visible on all.
//!
//! The policy determines which logins need a check and how long an approval is valid; it is
//! evaluated elsewhere. A sign-in to a web client is a check without a local user.

use hydrascale_proto::state::v1::{
    DecideSshCheck, Refusal, RefusalCode, StartSshCheck, StartWebClientCheck,
};
use hydrascale_types::NodeId;

use crate::apply::result::{OpResult, done, invalid, no_such_login, refuse};
use crate::apply::txn::Txn;
use crate::secret::AuthId;
use crate::tables::query::MAX_SSH_CHECKS;
use crate::{SshApproval, SshCheck, SshLogin, reason};

/// Maximum number of stored approvals. A new one replaces the oldest, whose logins then need a
/// check again.
const APPROVALS_MAX: usize = 4096;
/// Maximum length of the name of a local user, in bytes: Linux allows 32, Windows some more.
const LOCAL_USER_BYTES_MAX: usize = 256;

impl Txn<'_> {
    pub(crate) fn start_ssh_check(&mut self, op: &StartSshCheck) -> OpResult {
        let auth_id = parse_auth_id(&op.auth_id)?;
        let user = &op.local_user;
        if user.is_empty() || user.len() > LOCAL_USER_BYTES_MAX || user.contains(char::is_control) {
            return Err(invalid(reason::ssh_local_user_invalid(LOCAL_USER_BYTES_MAX)));
        }
        let (src, dst) = (NodeId(op.src_node_id), NodeId(op.dst_node_id));
        self.start_check(&auth_id, src, dst, user)
    }

    pub(crate) fn start_web_client_check(&mut self, op: &StartWebClientCheck) -> OpResult {
        let (src, dst) = (NodeId(op.src_node_id), NodeId(op.dst_node_id));
        if let Some(limit) = self.state.web_client_limit(src, dst) {
            return Err(refuse(RefusalCode::Precondition, limit.reason()));
        }
        self.start_check(&parse_auth_id(&op.auth_id)?, src, dst, "")
    }

    fn start_check(&mut self, auth_id: &AuthId, src: NodeId, dst: NodeId, user: &str) -> OpResult {
        self.existing_node(src)?;
        self.existing_node(dst)?;
        self.check_auth_id_is_free(auth_id.as_str())?;
        if let Some(limit) = self.state.ssh_login_limit(src, dst) {
            return Err(refuse(RefusalCode::Precondition, limit.reason()));
        }
        self.make_room_for_ssh_check();
        self.put(SshCheck {
            auth_id: auth_id.to_string(),
            src,
            dst,
            local_user: user.to_owned(),
            created_at: self.now(),
            approved: None,
        });
        Ok(done(0))
    }

    /// Deletes the oldest decided login if the limit is reached. The task that waited for it has
    /// already seen the decision.
    fn make_room_for_ssh_check(&mut self) {
        if self.state.ssh_checks().count() < MAX_SSH_CHECKS {
            return;
        }
        let checks = self.state.ssh_checks();
        let decided = checks.filter(|check| check.approved.is_some());
        let oldest = decided.min_by_key(|check| (check.created_at, &check.auth_id));
        if let Some(auth_id) = oldest.map(|check| check.auth_id.clone()) {
            self.delete::<SshCheck>(auth_id);
        }
    }

    /// Approves or rejects a login once; the same decision again changes nothing.
    pub(crate) fn decide_ssh_check(&mut self, op: &DecideSshCheck) -> OpResult {
        let check = self.existing_ssh_check(&op.auth_id)?;
        match (check.approved, op.approved) {
            (Some(true), true) | (Some(false), false) => return Ok(done(0)),
            (Some(true), false) => {
                return Err(refuse(
                    RefusalCode::Precondition,
                    reason::ssh_login_approved(&op.auth_id),
                ));
            }
            (Some(false), true) => {
                return Err(refuse(
                    RefusalCode::LoginRejected,
                    reason::login_rejected(&op.auth_id),
                ));
            }
            (None, _) => {}
        }
        let login = check.login();
        let covers_later_logins = op.approved && !check.is_for_web_client();
        self.put(SshCheck { approved: Some(op.approved), ..check });
        if covers_later_logins {
            self.approve_ssh(login);
        }
        Ok(done(0))
    }

    /// Stores the approval, which can also be valid for other pending logins.
    fn approve_ssh(&mut self, login: SshLogin) {
        let approvals = &self.state.ssh_approvals;
        if approvals.len() >= APPROVALS_MAX && !approvals.contains_key(&login) {
            let oldest = approvals.values().min_by_key(|row| row.approved_at);
            if let Some(oldest) = oldest.map(|row| row.login.clone()) {
                self.delete::<SshApproval>(oldest);
            }
        }
        self.announce_ssh_login(&login);
        self.put(SshApproval {
            login,
            approved_at: self.now(),
            policy_version: self.state.current_policy_version(),
        });
    }

    fn existing_ssh_check(&self, auth_id: &str) -> Result<SshCheck, Refusal> {
        let missing = || no_such_login(auth_id);
        self.state.ssh_check(auth_id).map(|check| (**check).clone()).ok_or_else(missing)
    }
}

fn parse_auth_id(text: &str) -> Result<AuthId, Refusal> {
    text.parse().map_err(|_| invalid(reason::auth_id_invalid()))
}

#[cfg(test)]
mod tests;
