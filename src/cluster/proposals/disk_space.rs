//! Keeps the last disk space for the changes that take access away, free space or sign someone in.

use hydrascale_proto::state::v1::command::Op;

use super::Proposals;
use super::entry::inner_op;
use crate::error::ProposeError;
use crate::metrics::Limit;

impl Proposals {
    /// Refuses an operation that can wait, if the disks of all voters are nearly full.
    pub(super) fn check_disk_space(&self, op: &Op) -> Result<(), ProposeError> {
        if !self.consensus.is_short_of_space() || !can_wait(inner_op(op)) {
            return Ok(());
        }
        self.metrics.limit_hit(Limit::DiskSpace);
        let reason = "the disks of all replicas are nearly full, so nothing can be added until an \
                      operator frees some space (revocations and deletions still work)";
        Err(ProposeError::Unavailable { reason: reason.to_owned() })
    }
}

/// Returns true for operations that only add objects or access, and for bulk reports of clients.
/// Edits are not listed, because a new policy, role, tag, group or setting can take access away.
const fn can_wait(op: &Op) -> bool {
    matches!(
        op,
        Op::AddDnsRecord(_)
            | Op::ApproveLogin(_)
            | Op::BackfillAddresses(_)
            | Op::CreateOauthClient(_)
            | Op::CreatePreAuthKey(_)
            | Op::CreateTailnet(_)
            | Op::CreateUser(_)
            | Op::CreateWebhook(_)
            | Op::ImportRows(_)
            | Op::RecordRefusedClient(_)
            | Op::RegisterNode(_)
            | Op::RequestAccess(_)
            | Op::SetLearnedRoutes(_)
            | Op::StartLogin(_)
            | Op::StorePaths(_)
            | Op::TestWebhook(_)
            | Op::UpdateNode(_)
    )
}
