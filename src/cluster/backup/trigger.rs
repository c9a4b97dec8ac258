//! Selects the commands after which a backup is due.
//!
//! This is wider than [`hydrascale_state::is_user_change`]: what jobs delete and the keys that the
//! cluster rotates need a backup, but do not show that anybody uses the cluster.

use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;

/// Returns false for bookkeeping, and for what clients and replicas repeat after a restore.
pub(crate) fn needs_backup(command: &Command) -> bool {
    match &command.op {
        Some(Op::Batch(batch)) => batch.commands.iter().any(needs_backup),
        Some(op) => !is_routine(op),
        None => false,
    }
}

const fn is_routine(op: &Op) -> bool {
    matches!(
        op,
        Op::Tick(_)
            | Op::RecordRunningTime(_)
            | Op::RecordAudit(_)
            | Op::TrimAudit(_)
            | Op::TrimJournal(_)
            | Op::SetAlarm(_)
            | Op::ReplicaUp(_)
            | Op::ReplicaDown(_)
            | Op::ReplicaStopping(_)
            | Op::LockRestart(_)
            | Op::SetRelaySilent(_)
            | Op::SetDerpSources(_)
            | Op::RecordRefreshRound(_)
            | Op::RecordApiKeyUses(_)
            | Op::CreateOauthToken(_)
            | Op::StartLogin(_)
            | Op::StartCliLogin(_)
            | Op::StartSshCheck(_)
            | Op::UpdateNode(_)
            | Op::StorePaths(_)
            | Op::OpenMapStream(_)
            | Op::CloseMapStream(_)
            | Op::RecordRefusedClient(_)
            | Op::ObserveNodes(_)
            | Op::SetRouterHealth(_)
            | Op::ReportServices(_)
            | Op::ReportSerialNumbers(_)
            | Op::SyncInventory(_)
            | Op::DequeueEvents(_)
            | Op::AdvanceLogStream(_)
            | Op::TrimAccessHistory(_)
    )
}

#[cfg(test)]
mod tests {
    use crate::AuditEvent;
    use crate::testing::{Start as _, Tailnet, op};

    #[tokio::test(start_paused = true)]
    async fn changes_make_a_backup_due_but_the_record_of_a_backup_does_not() {
        let (cluster, _control) = Tailnet::builder().user("alice").start().await;
        for change in [op::create_user("bob"), op::register(1, "alice")] {
            let before = cluster.index_to_back_up();
            cluster.propose(change).await.unwrap();
            assert!(cluster.index_to_back_up() > before);
        }
        let changed = cluster.index_to_back_up();
        let event = AuditEvent {
            actor: "backup schedule".to_owned(),
            source: None,
            action: "cluster.backup".to_owned(),
            target: String::new(),
        };
        cluster.audit_request(&event).await;
        assert!(cluster.applied_index() > changed);
        assert_eq!(cluster.index_to_back_up(), changed);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_in_an_additional_tailnet_makes_a_backup_due() {
        let (first, _control) = Tailnet::builder().start().await;
        let acme = first.create_tailnet("acme").await;
        let before = first.index_to_back_up();
        acme.ok(op::create_user("bob")).await;
        assert!(first.index_to_back_up() > before);
    }
}
