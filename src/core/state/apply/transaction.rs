//! Transactions: several changes of the configuration with one outcome, one audit record and one undo.

use hydrascale_proto::state::v1::Transaction;
use hydrascale_proto::state::v1::command::Op;

use super::commands::Right;
use super::result::{OpResult, done, invalid};
use super::txn::Txn;
use super::work::OPERATION_STEPS_MAX;
use crate::reason;
use crate::rights::caller::require;

pub(super) fn parts(transaction: &Transaction) -> impl Iterator<Item = &Op> {
    transaction.commands.iter().filter_map(|command| command.op.as_ref())
}

impl Txn<'_> {
    pub(crate) fn transaction(&mut self, op: &Transaction) -> OpResult {
        let start = self.work.usage();
        for part in parts(op) {
            if !is_allowed(part) {
                return Err(invalid(reason::transaction_part_invalid(part.name())));
            }
            // Each part has its own meter.
            if self.work.is_limited() && self.work.usage() - start > OPERATION_STEPS_MAX {
                return Err(invalid(reason::transaction_too_large(op.commands.len())));
            }
            require(self.authority(), Right::of(part).rights())?;
            let before = self.state.clone();
            self.dispatch(part)?;
            self.check_caller(part, &before)?;
        }
        Ok(done(0))
    }
}

/// Other commands rely on the deadlines and elections that follow each operation.
const fn is_allowed(op: &Op) -> bool {
    matches!(
        op,
        Op::AddDnsRecord(_)
            | Op::ChangeSettings(_)
            | Op::CreateOauthClient(_)
            | Op::CreateWebhook(_)
            | Op::DeleteDnsProfile(_)
            | Op::DeleteDnsRecords(_)
            | Op::DeleteInventory(_)
            | Op::DeleteLogStream(_)
            | Op::DeleteOauthClient(_)
            | Op::DeleteRequestableGroup(_)
            | Op::DeleteService(_)
            | Op::DeleteWebhook(_)
            | Op::OverrideDns(_)
            | Op::OverrideSettings(_)
            | Op::PutDnsProfile(_)
            | Op::PutInventory(_)
            | Op::PutLogStream(_)
            | Op::PutRequestableGroup(_)
            | Op::PutService(_)
            | Op::SetManagingFile(_)
            | Op::SetNodeAttributes(_)
            | Op::SetPolicy(_)
            | Op::UpdateOauthClient(_)
            | Op::UpdateWebhook(_)
    )
}
