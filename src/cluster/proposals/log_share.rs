//! Share of an additional tailnet in the time in which replicas transfer and apply the log.
//!
//! Entries are applied one after the other, so every tailnet waits for an expensive one. Each replica
//! measures all entries of a tailnet, and delays that tailnet's next proposals while it is in debt.

use std::time::Duration;

use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::cpu_share::Account;
use hydrascale_state::Queue;

use super::transfer::TransferShare;

/// Estimated processor time to send and store a byte of an entry, which apply does not include.
const NANOS_PER_BYTE: u64 = 20;

/// Accounts by queue, so that a tailnet's storm of clients does not delay its own revocations.
#[derive(Default)]
pub(crate) struct LogShare {
    /// False for the first tailnet.
    is_limited: bool,
    administration: QueueShare,
    revocations: QueueShare,
    registrations: QueueShare,
    reports: QueueShare,
    /// The leader's ticks, which continue large jobs.
    pub(crate) ticks: Account,
    /// Held while a batch of revocations sends a further entry.
    pub(super) continued_revocations: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct QueueShare {
    apply: Account,
    transfer: TransferShare,
}

impl LogShare {
    pub(crate) fn new(is_limited: bool) -> Self {
        Self { is_limited, ..Self::default() }
    }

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

    /// Charges the time for which an entry with this command has occupied the links.
    pub(crate) fn charge_transfer(&self, command: &Command, time: Duration) {
        self.of(queue_of(command)).transfer.charge(time);
    }

    /// Returns the fraction of the recent time that the tailnet's entries have taken.
    pub(crate) fn load(&self) -> f64 {
        let queues = [&self.administration, &self.revocations, &self.registrations, &self.reports];
        let loads = queues.into_iter().map(|queue| queue.apply.load() + queue.transfer.load());
        loads.sum::<f64>() + self.ticks.load()
    }

    pub(crate) const fn account(&self, queue: Queue) -> &Account {
        &self.of(queue).apply
    }

    /// Returns the share of a queue in the links; `None` if it has no limit.
    pub(super) fn transfer(&self, queue: Queue) -> Option<&TransferShare> {
        self.is_limited.then_some(&self.of(queue).transfer)
    }

    const fn of(&self, queue: Queue) -> &QueueShare {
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
