//! SSH checks and their approvals.

use hydrascale_types::{NodeId, Timestamp};

/// SSH login that is pending approval or was decided recently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshCheck {
    /// `hskey-authreq-` and 24 hex digits; different from the ID of every interactive login.
    pub auth_id: String,
    /// Node from which the user logs in.
    pub src: NodeId,
    /// Node to which the user logs in.
    pub dst: NodeId,
    /// Local user at the destination; empty for a sign-in to its web client.
    pub local_user: String,
    /// Time at which the login started; it expires after [`crate::Settings::login_ttl`].
    pub created_at: Timestamp,
    /// Decision: true if approved, false if rejected, `None` while pending.
    pub approved: Option<bool>,
}

impl SshCheck {
    /// Returns true if this is a sign-in to the web client of the destination.
    pub fn is_for_web_client(&self) -> bool {
        self.local_user.is_empty()
    }

    /// Returns the key under which an approval is stored.
    pub fn login(&self) -> SshLogin {
        SshLogin { src: self.src, dst: self.dst, local_user: self.local_user.clone() }
    }
}

/// Source, destination and local user of an SSH login. One approval is valid for all logins with
/// equal values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SshLogin {
    /// Node from which the user logs in.
    pub src: NodeId,
    /// Node to which the user logs in.
    pub dst: NodeId,
    /// Local user at the destination.
    pub local_user: String,
}

/// Approval of SSH logins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshApproval {
    /// Approved login. The row of the destination may have been deleted.
    pub login: SshLogin,
    /// Time of the approval.
    pub approved_at: Timestamp,
    /// Version of the policy at that time; the approval is not valid under another version.
    pub policy_version: u64,
}
