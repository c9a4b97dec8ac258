//! Records of changed configuration files. Each replica enforces its own file, so each has a record.

use hydrascale_proto::state::v1::{AuditEntry, AuditRow, Refusal};

use super::changes::{CHANGES_MAX, Fields, compare};
use crate::Replica;
use crate::apply::txn::Txn;

impl Txn<'_> {
    /// Records how the settings of a replica differ from those that it announced before. A new replica
    /// is compared with the newest other one, because it may be its replacement.
    pub(crate) fn audit_configuration(&mut self, replica: &Replica) -> Result<(), Refusal> {
        let previous = self.state.replicas.get(&replica.id);
        let newest_first = self.state.replicas.values().rev();
        let baseline = previous.into_iter().chain(newest_first).find_map(|known| values(known));
        let Some((old, new)) = baseline.zip(values(replica)).filter(|(old, new)| old != new) else {
            return Ok(());
        };
        let is_reload = previous.is_some_and(|known| known.incarnation == replica.incarnation);
        let entry = AuditEntry {
            actor: "configuration file".to_owned(),
            replica_id: replica.id.0,
            action: if is_reload { "config.reload" } else { "config.load" }.to_owned(),
            target: format!("replica {}", replica.id.0),
            count: 1,
            ..AuditEntry::default()
        };
        let changes = compare("configuration", &old, &new);
        let record = AuditRow {
            objects: changes.iter().map(|change| change.field.clone()).collect(),
            has_more_changes: changes.len() > CHANGES_MAX,
            changes: changes.into_iter().take(CHANGES_MAX).collect(),
            ..AuditRow::default()
        };
        self.append_record(entry, record)
    }
}

/// Returns `None` for an announcement from below `LEVEL_0_2`.
fn values(replica: &Replica) -> Option<Fields> {
    let config = replica.config.as_ref().filter(|config| !config.values.is_empty())?;
    Some(config.values.iter().map(|value| (value.key.clone(), value.text.clone())).collect())
}
