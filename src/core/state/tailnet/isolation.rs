//! Rules that keep each tailnet to its share of the cluster. Every operation passes them.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Quota, Refusal, RefusalCode};

use crate::apply::commands::{Phase, is_cluster_command};
use crate::apply::result::{OpResult, forbidden, refuse};
use crate::apply::txn::Txn;
use crate::{QUOTAS, State, reason};

impl Txn<'_> {
    /// Runs an operation. It is refused if it has taken the key of a node of another tailnet or an
    /// ID outside the tailnet's range, or has raised a usage above its quota.
    pub(crate) fn dispatch_in_bounds(&mut self, op: &Op, position: u32) -> OpResult {
        self.position = position;
        let is_alone = self.state.is_first()
            && self.state.tailnet().is_none_or(|tailnet| tailnet.last_tailnet_id == 0);
        if is_alone && !matches!(inner(op), Op::CreateTailnet(_)) {
            return self.dispatch(op);
        }
        let before = QUOTAS.map(|(quota, ..)| self.state.usage(quota));
        let baseline = self.storage_baseline();
        self.has_foreign_key = false;
        let done = self.dispatch(op)?;
        // With this code, a client creates another key and tries again.
        if self.has_foreign_key {
            return Err(refuse(RefusalCode::NodeExpired, reason::node_key_foreign()));
        }
        let last = self.state.last_ids();
        let ids = self.state.id().object_ids();
        if last.node.max(last.user) >= ids.end {
            return Err(refuse(RefusalCode::Precondition, reason::object_ids_exhausted(ids.end)));
        }
        // An owner must be able to sign in and delete keys. Sessions have a limit for each user.
        if matches!(inner(op), Op::RedeemCliLogin(_)) {
            return Ok(done);
        }
        for ((quota, name, _), before) in QUOTAS.into_iter().zip(before) {
            let usage = self.state.usage(quota).filter(|_| quota != Quota::StoredBytes);
            if let Some(max) = self.state.quota(quota).filter(|max| usage > before.max(Some(*max)))
            {
                return Err(refuse(RefusalCode::Precondition, reason::quota_exceeded(name, max)));
            }
        }
        if let Some(baseline) = baseline {
            self.check_stored_bytes(inner(op), &baseline)?;
        }
        Ok(done)
    }
}

/// Returns the operation inside an audited one, and any other operation itself.
pub(crate) fn inner(op: &Op) -> &Op {
    let Op::Audited(audited) = op else {
        return op;
    };
    audited.command.as_ref().and_then(|command| command.op.as_ref()).map_or(op, inner)
}

/// Refuses the operations that an additional tailnet cannot have: those of the cluster, and logins
/// while it is closed.
pub(crate) fn check_operation(state: &State, op: &Op) -> Result<(), Refusal> {
    if state.is_first() {
        return Ok(());
    }
    if Phase::of(op) == Phase::Open && state.is_closed() {
        return Err(forbidden(reason::tailnet_closed()));
    }
    match is_cluster_command(op) {
        true => Err(forbidden(reason::command_of_cluster())),
        false => Ok(()),
    }
}
