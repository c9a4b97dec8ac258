//! Keeps the last disk space for the changes that take access away, free space or sign someone in.

use std::sync::atomic::{AtomicU64, Ordering};

use hydrascale_proto::state::v1::command::Op;

use super::change_rate::Proposer;
use super::entry::inner_op;
use super::{Proposals, REVOCATION_BYTES_MAX};
use crate::error::ProposeError;
use crate::metrics::Limit;

/// Bytes that an additional tailnet may propose freely through this replica during one shortage:
/// about a thousand small changes, and under 1 % of the reserve of a disk with 3 GiB or more.
const ALLOWANCE_BYTES: u64 = 1 << 20;
/// Estimated size of a change's audit record and log entry, without the operation.
const CHANGE_OVERHEAD_BYTES: u64 = 1024;
/// Changes per second in each queue beyond the allowance. It is not zero, so that a thief who spends
/// the allowance cannot keep the owner from signing in and revoking the stolen key.
const THROTTLED_RATE: u64 = 1;

/// Bytes that a tailnet has proposed since the disks became nearly full.
#[derive(Default)]
pub(super) struct ReserveUse(AtomicU64);

impl Proposals {
    /// Charges an additional tailnet's change to its share of the last disk space. Returns the
    /// changes per second that it may still make, if that share is spent.
    ///
    /// # Errors
    /// The share is spent, and the change is larger than a revocation.
    pub(crate) fn charge_reserve(
        &self,
        op: &Op,
        proposer: Proposer<'_>,
    ) -> Result<Option<u64>, ProposeError> {
        let used = &self.reserve_use.0;
        if !self.consensus.is_short_of_space() {
            used.store(0, Ordering::Relaxed);
            return Ok(None);
        }
        self.check_disk_space(op)?;
        if matches!(proposer, Proposer::Operator | Proposer::System("")) {
            return Ok(None);
        }
        let bytes = inner_op(op).encoded_len();
        if used.fetch_add(bytes as u64 + CHANGE_OVERHEAD_BYTES, Ordering::Relaxed) < ALLOWANCE_BYTES
        {
            return Ok(None);
        }
        self.metrics.limit_hit(Limit::DiskSpace);
        if bytes <= REVOCATION_BYTES_MAX {
            return Ok(Some(THROTTLED_RATE));
        }
        let reason = "the disks of all replicas are nearly full, and this tailnet has used its share \
                      of the rest; ask an operator to make this change or to free some space";
        Err(ProposeError::Unavailable { reason: reason.to_owned() })
    }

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
            | Op::InviteGuest(_)
            | Op::RecordRefusedClient(_)
            | Op::RegisterNode(_)
            | Op::RequestAccess(_)
            | Op::SetLearnedRoutes(_)
            | Op::StartLogin(_)
            | Op::StartReview(_)
            | Op::StorePaths(_)
            | Op::TestWebhook(_)
            | Op::UpdateNode(_)
    )
}
