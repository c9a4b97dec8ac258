//! Only commands about settings change them, and an administrator never gets past a limit.

use std::time::Duration;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_state::settings::Setting;

use crate::Invariant::Settings;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Operation { op, before, after, .. } = operation;
    let (Some(old), Some(new)) = (before.settings(), after.settings()) else { return };
    let is_about_settings = |op: &Op| {
        matches!(
            op,
            Op::ChangeSettings(_)
                | Op::OverrideSettings(_)
                | Op::SetDeviceApproval(_)
                | Op::Undo(_)
                | Op::UpdateSettings(_)
        )
    };
    if !operation.parts().into_iter().any(is_about_settings) {
        require!(found, Settings, old == new, "{} has changed the settings", op.name());
        return;
    }
    for setting in Setting::all() {
        let key = setting.key();
        let value = new.get(setting);
        let keeps_limit = before.setting_limit(setting) == after.setting_limit(setting);
        require!(
            found,
            Settings,
            keeps_limit || operation.is_operator,
            "an administrator has changed the limit of {key}"
        );
        if let Op::ChangeSettings(op) = op {
            require!(
                found,
                Settings,
                keeps_limit || !op.keeps_limits,
                "{op:?} has changed a limit"
            );
            let last = op.changes.iter().rfind(|change| change.key == key);
            let expected = last.map_or_else(|| Some(old.get(setting)), |change| change.value);
            require!(
                found,
                Settings,
                expected.is_none_or(|expected| expected == value),
                "{key} is {value} after {op:?}"
            );
        }
    }
    let keeps_pruning = old.prune_after == new.prune_after;
    require!(
        found,
        Settings,
        keeps_pruning || !operation.is_limited,
        "a limited caller has changed node.prune_after"
    );
    check_limits(after, found);
}

fn check_limits(state: &State, found: &mut Vec<Violation>) {
    let Some(settings) = state.settings() else { return };
    let millis = |period: Option<Duration>| period.unwrap_or_default().as_millis();
    for (setting, value) in [
        (Setting::NodesPerUser, settings.nodes_per_user_max.into()),
        (Setting::NodesPerKey, settings.nodes_per_key_max.into()),
        (Setting::NodeExpiry, millis(state.node_expiry())),
        (Setting::AuthKeyLifetime, millis(settings.max_lifetimes().auth_key)),
        (Setting::ApiV2Lifetime, millis(settings.max_lifetimes().api_v2)),
    ] {
        let limit = state.setting_limit(setting);
        let is_within = limit.is_none_or(|limit| (1..=u128::from(limit)).contains(&value));
        require!(found, Settings, is_within, "{setting:?} is {value}, beyond {limit:?}");
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::op::{api_key, change_setting, with_key};

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn a_reset_that_removes_the_limit_of_an_operator_is_reported() {
        let limit = |value| change_setting("node.max_per_user", value);
        let mut net = Monitored::new().with(api_key(1, None, &["all"]).into()).with(limit(Some(5)));
        net.apply(with_key(1, limit(None)));
        let found = net.pretend(with_key(1, limit(None)), limit(None));
        assert!(found.contains(&Settings), "{found:?}");
    }
}
