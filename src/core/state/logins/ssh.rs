//! SSH checks and their approvals.

mod apply;
pub(crate) mod limit;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::{NodeId, Timestamp};

use crate::State;
use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;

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

impl Codec for SshCheck {
    type Message = v1::SshCheckRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::SshCheckRow {
            check: Some(v1::StartSshCheck {
                auth_id: self.auth_id.clone(),
                src_node_id: self.src.0,
                dst_node_id: self.dst.0,
                local_user: self.local_user.clone(),
            }),
            created_at_ms: self.created_at.unix_ms(),
            approved: self.approved,
        })
    }

    fn from_message(row: v1::SshCheckRow) -> Result<Self, RowError> {
        let check = row.check.ok_or(RowError::Field("check"))?;
        Ok(Self {
            auth_id: check.auth_id,
            src: NodeId(check.src_node_id),
            dst: NodeId(check.dst_node_id),
            local_user: check.local_user,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
            approved: row.approved,
        })
    }
}

impl Codec for SshApproval {
    type Message = v1::SshApprovalRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::SshApprovalRow {
            src_node_id: self.login.src.0,
            dst_node_id: self.login.dst.0,
            local_user: self.login.local_user.clone(),
            approved_at_ms: self.approved_at.unix_ms(),
            policy_version: self.policy_version,
        })
    }

    fn from_message(row: v1::SshApprovalRow) -> Result<Self, RowError> {
        Ok(Self {
            login: SshLogin {
                src: NodeId(row.src_node_id),
                dst: NodeId(row.dst_node_id),
                local_user: row.local_user,
            },
            approved_at: Timestamp::from_unix_ms(row.approved_at_ms),
            policy_version: row.policy_version,
        })
    }
}

impl State {
    pub(crate) fn index_ssh_check(
        &mut self,
        auth_id: &str,
        _old: Option<&SshCheck>,
        _new: Option<&SshCheck>,
    ) {
        self.refresh_ssh_check_deadline(auth_id);
    }

    pub(crate) fn index_ssh_approval(
        &mut self,
        login: &SshLogin,
        _old: Option<&SshApproval>,
        _new: Option<&SshApproval>,
    ) {
        self.refresh_ssh_approval_deadline(login);
    }

    pub(crate) fn validate_ssh_approval(&self, approval: &SshApproval) -> Result<(), RowError> {
        self.require_node(approval.login.src).map_err(|_| RowError::Missing("src_node_id"))
    }
}
