//! Restore of the settings and the requestable groups. They return to the backup, unless the newer
//! ones are stricter.

use hydrascale_proto::state::v1::{OverridesRow, RequestableGroup};

use super::merge::{Merge, Restorable, common, put_checked};
use crate::State;
use crate::apply::old_rules;
use crate::apply::txn::Txn;
use crate::settings::{Limit, Setting, api_value_in, store, store_api_value};

impl Restorable for OverridesRow {
    const OLD_MERGE: Option<fn(Self, Self) -> Self> = Some(old_rules::restore::planned);

    fn find(state: &State, (): &()) -> Option<Self> {
        Some(Self::clone(&state.overrides))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let (mut row, new) = older.zip(newer)?;
        row.file_values.clone_from(&new.file_values);
        keep_stricter_values(&mut row, &new, merge);
        let groups = std::mem::take(&mut row.requestable_groups).into_iter();
        row.requestable_groups = groups.filter_map(|old| narrowed(&old, &new, merge)).collect();
        Some(row)
    }

    fn restore(mut self, txn: &mut Txn<'_>) -> bool {
        self.file_values.clone_from(&txn.state.overrides.file_values);
        if !txn.state.entry().is_some_and(|entry| entry.is_recreated) {
            self.operator_limits.clone_from(&txn.state.overrides.operator_limits);
        }
        put_checked(self, txn)
    }
}

impl Txn<'_> {
    /// Gives a new cluster those of the operator's newer limits that are stricter. A running cluster
    /// keeps all of its limits.
    pub(super) fn keep_stricter_limits(&mut self, newer: &State) {
        let mut row = OverridesRow::clone(&self.state.overrides);
        for setting in Setting::all() {
            let [old, new] =
                [&*self.state, newer].map(|state| state.setting_limit(setting).unwrap_or(0));
            if !setting.definition().limit.allows(old, new) {
                store(
                    &mut row.operator_limits,
                    setting,
                    newer.saved_setting(setting).operator_limit,
                );
            }
        }
        if row != *self.state.overrides {
            self.put(row);
        }
    }
}

/// Compares the values in effect, because each can come from the API, a limit or the file.
fn keep_stricter_values(row: &mut OverridesRow, new: &OverridesRow, merge: &mut Merge<'_>) {
    let state = merge.newer;
    let under_newer_limits = |row: &OverridesRow| {
        state.settings_with(OverridesRow {
            operator_limits: new.operator_limits.clone(),
            ..row.clone()
        })
    };
    let older = state.settings_with(row.clone());
    let newer = state.settings_with(new.clone());
    for setting in Setting::all() {
        if is_stricter(setting, newer.get(setting), older.get(setting)) {
            store_api_value(row, setting, api_value_in(new, setting));
            report_stricter(merge, setting, newer.get(setting));
        }
    }
    // The value of the backup can have come from a limit that has been raised since.
    let merged = under_newer_limits(row);
    for setting in Setting::all() {
        if is_stricter(setting, older.get(setting), merged.get(setting)) {
            store_api_value(row, setting, Some(older.get(setting)));
        }
    }
}

pub(super) fn report_stricter(merge: &mut Merge<'_>, setting: Setting, value: u64) {
    let line = format!("setting {}: stays {}", setting.key(), setting.format(value));
    merge.report.revocations.push(line);
}

/// Returns true if `value` admits or reveals less than `other`.
fn is_stricter(setting: Setting, value: u64, other: u64) -> bool {
    match setting {
        Setting::AccessHistory
        | Setting::ArchiveAge
        | Setting::ConnectionLogs
        | Setting::DeviceApproval
        | Setting::MinimumRelease => value > other,
        Setting::ExpirySsoOnly
        | Setting::InternetDestinations
        | Setting::LoginTtl
        | Setting::Logtail
        | Setting::MemberPage
        | Setting::ReuseNames
        | Setting::Taildrop => value < other,
        Setting::ApiKeyLifetime
        | Setting::ApiV2Lifetime
        | Setting::AuthKeyLifetime
        | Setting::ClientSecretLifetime
        | Setting::ConsoleLifetime
        | Setting::NodeExpiry
        | Setting::NodesPerKey
        | Setting::NodesPerUser => !Limit::Maximum.allows(other, value),
        // A setting that has deleted nodes by mistake is a reason for a restore.
        Setting::EphemeralInactivity
        | Setting::PruneAfter
        | Setting::Allocation
        | Setting::AutoUpdate
        | Setting::ExpiryWarning
        | Setting::RecommendedRelease
        | Setting::RegionalRouting
        | Setting::SerialNumbers => false,
    }
}

/// Returns the group with the requesters, the approvers and the time that both versions allow.
fn narrowed(
    old: &RequestableGroup,
    newer: &OverridesRow,
    merge: &mut Merge<'_>,
) -> Option<RequestableGroup> {
    let mut report = |change: &str| {
        merge.report.revocations.push(format!("requestable group {}: {change}", old.name));
    };
    let Some(new) = newer.requestable_groups.iter().find(|group| group.name == old.name) else {
        report("deleted");
        return None;
    };
    let group = RequestableGroup {
        requesters: common(&old.requesters, &new.requesters),
        approvers: common(&old.approvers, &new.approvers),
        max_duration_ms: old.max_duration_ms.min(new.max_duration_ms),
        ..old.clone()
    };
    if group != *old {
        report("requesters, approvers or longest time reduced");
    }
    Some(group)
}
