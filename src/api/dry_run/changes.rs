//! Changed fields of a dry run, taken from the audit records that its commands write to the copy.

use std::collections::BTreeSet;

use hydrascale_api_types::Permission::Write;
use hydrascale_api_types::audit::{AuditRecord, FieldChange};
use hydrascale_proto::state::v1::AuditRow;
use hydrascale_state::State;
use hydrascale_state::rights::{Area, Rights};

use crate::call::Call;

/// Maximum number of changed fields in a response: about two screens.
const CHANGES_MAX: usize = 100;

/// Areas of the objects in audit records, by the start of their names. Other objects are shown only
/// to readers of the audit log.
const AREAS: [(&str, Area); 9] = [
    ("API key ", Area::ApiKeys),
    ("OAuth client ", Area::OauthKeys),
    ("federated identity ", Area::FederatedKeys),
    ("node ", Area::Devices),
    ("pre-auth key ", Area::AuthKeys),
    ("service ", Area::Services),
    ("tailnet ", Area::Tailnets),
    ("user ", Area::Users),
    ("webhook ", Area::Webhooks),
];

/// Returns the records that `changed` has added to `original`, without those that `baseline` has too.
pub(super) fn caused_records(original: &State, baseline: &State, changed: &State) -> Vec<AuditRow> {
    let last = original.audit_log().before(u64::MAX).next().map_or(0, |record| record.id);
    let key = |record: &AuditRow| {
        record.entry.clone().map(|entry| (entry.actor, entry.action, entry.target))
    };
    let unrelated = BTreeSet::from_iter(baseline.audit_log().after(last).map(key));
    changed
        .audit_log()
        .after(last)
        .filter(|record| !unrelated.contains(&key(record)))
        .cloned()
        .collect()
}

/// Returns the changed fields that the caller may read, and true if there are more.
pub(super) fn readable(call: &Call, records: &[AuditRow]) -> (Vec<FieldChange>, bool) {
    let mut changes = records
        .iter()
        .flat_map(|record| AuditRecord::new(record).changes)
        .filter(|change| is_readable(call, change));
    let shown = Vec::from_iter(changes.by_ref().take(CHANGES_MAX));
    let is_cut = !shown.is_empty() && records.iter().any(|record| record.has_more_changes);
    (shown, is_cut || changes.next().is_some())
}

fn is_readable(call: &Call, change: &FieldChange) -> bool {
    let caller = call.caller();
    let reads = |area| !caller.authority.is_limited() && caller.rights().covers(Rights::read(area));
    if reads(Area::Audit) {
        true
    } else if change.object == "tailnet" {
        matches!(call.route().permission, Write(area @ (Area::Dns | Area::Policy | Area::Settings)) if reads(area))
    } else if change.field.starts_with("attribute ") {
        reads(Area::Posture) && reads(Area::Policy)
    } else if change.field.starts_with("request ") {
        reads(Area::Policy)
            || caller.authority.person().is_some_and(|id| change.object == format!("user {id}"))
    } else {
        AREAS.iter().any(|(start, area)| change.object.starts_with(*start) && reads(*area))
    }
}
