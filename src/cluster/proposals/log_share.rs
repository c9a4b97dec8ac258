//! Share of an additional tailnet in the time in which replicas apply the log.
//!
//! Entries are applied one after the other, so every tailnet waits for an expensive one. Each replica
//! measures all entries of a tailnet, and delays that tailnet's next proposals while it is in debt.

use std::time::Duration;

use hydrascale_net::cpu_share::Account;
use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Queue;

/// Estimated time to replicate and store a byte of an entry, which apply does not include.
const NANOS_PER_BYTE: u64 = 20;

/// Accounts by queue, so that a tailnet's storm of clients does not delay its own revocations.
#[derive(Default)]
pub(crate) struct LogShare {
    administration: Account,
    revocations: Account,
    registrations: Account,
    reports: Account,
    /// The leader's ticks, which continue large jobs.
    pub(crate) ticks: Account,
}

impl LogShare {
    /// Runs `apply` for an entry with this command and size, and charges its time.
    pub(crate) fn measure<T>(
        &self,
        command: &Command,
        bytes: usize,
        apply: impl FnOnce() -> T,
    ) -> T {
        let account = match matches!(command.op, Some(Op::Tick(_))) {
            true => &self.ticks,
            false => self.account(queue_of(command)),
        };
        account.charge(Duration::from_nanos(bytes as u64 * NANOS_PER_BYTE));
        account.measure(apply)
    }

    /// Returns the fraction of the recent time that the tailnet's entries have taken.
    pub(crate) fn load(&self) -> f64 {
        let accounts = [
            &self.administration,
            &self.revocations,
            &self.registrations,
            &self.reports,
            &self.ticks,
        ];
        accounts.into_iter().map(Account::load).sum()
    }

    pub(crate) const fn account(&self, queue: Queue) -> &Account {
        match queue {
            Queue::Admin => &self.administration,
            Queue::Revocation => &self.revocations,
            Queue::Registration => &self.registrations,
            Queue::Report => &self.reports,
        }
    }
}

fn queue_of(command: &Command) -> Queue {
    match &command.op {
        Some(Op::Batch(batch)) => batch.commands.first().map_or(Queue::Admin, queue_of),
        Some(op) => super::queue_of(op),
        None => Queue::Admin,
    }
}
