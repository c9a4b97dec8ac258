//! Jobs that delete old pre-auth keys, audit records, and changes of the undo journal and of the
//! history of access.

use hydrascale_config::AuditRetention;
use hydrascale_proto::state::v1::DeletePreAuthKey;
use hydrascale_proto::state::v1::command::Op;

use super::JobInput;

/// Maximum number of keys that one run deletes in an additional tailnet, because others wait for it.
const KEYS_MAX: usize = 1000;

/// Deletes the pre-auth keys that were revoked, used or expired long enough ago.
pub(super) fn delete_keys(input: &JobInput<'_>) -> Vec<Op> {
    let Some(config) = input.config else { return Vec::new() };
    let retention = config.retention(input.state);
    let [revoked, expired] = [retention.revoked_keys, retention.expired_keys]
        .map(|period| input.running_time.cutoff(period?));
    let mut keys = input.state.pre_auth_keys_to_delete(revoked, expired);
    if !input.state.is_first() {
        keys.truncate(KEYS_MAX);
    }
    keys.into_iter().map(|key_id| DeletePreAuthKey { key_id }.into()).collect()
}

/// Deletes one batch of the changes that are too old to be undone.
pub(super) fn trim_journal(input: &JobInput<'_>) -> Vec<Op> {
    let op = input.state.journal_trim_command(input.running_time, input.now);
    Vec::from_iter(op.map(Op::TrimJournal))
}

/// Deletes one batch of the history of access, and a finished review, if they are too old.
pub(super) fn trim_history(input: &JobInput<'_>) -> Vec<Op> {
    Vec::from_iter(input.state.history_trim_command(input.running_time).map(Op::from))
}

/// Deletes one batch of the audit records that exceed the maximum age or size.
pub(super) fn trim_audit(input: &JobInput<'_>) -> Vec<Op> {
    let Some(config) = input.config else { return Vec::new() };
    let JobInput { state, leader, running_time, now, .. } = *input;
    let AuditRetention { age_max, bytes_max } = config.retention(state).audit;
    let op = state.audit_log().trim_command(age_max, bytes_max, leader, running_time, now);
    Vec::from_iter(op.map(Op::TrimAudit))
}
