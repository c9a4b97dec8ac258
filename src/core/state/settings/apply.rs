//! Changes of settings through the API, within the rights of the caller and the operator's limits.

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::{
    ChangeSettings, OverrideSettings, OverridesRow, Refusal, SavedSetting, SetDeviceApproval,
};

use crate::apply::result::{OpResult, done, forbidden, invalid};
use crate::apply::txn::Txn;
use crate::reason;
use crate::rights::{Area, Rights};
use crate::settings::{Limit, SetBy, Setting, level_of_key, store, store_api_value};

/// Returns the feature level of the newest setting or field in a command.
pub(crate) fn change_level(op: &ChangeSettings) -> u32 {
    let least = if op.keeps_limits { FEATURE_LEVELS.max } else { FEATURE_LEVELS.min };
    op.changes.iter().map(|change| level_of_key(&change.key)).fold(least, u32::max)
}

/// Returns the setting that a command names.
pub(crate) fn known_setting(key: &str) -> Result<Setting, Refusal> {
    Setting::from_key(key).ok_or_else(|| invalid(reason::setting_unknown(format!("{key:.64}"))))
}

impl Txn<'_> {
    pub(crate) fn change_settings(&mut self, op: &ChangeSettings) -> OpResult {
        let mut row = (*self.state.overrides).clone();
        for change in &op.changes {
            let setting = known_setting(&change.key)?;
            let definition = setting.definition();
            self.authorize_setting(setting)?;
            if let Some(value) = change.value.filter(|value| !definition.kind.accepts(*value)) {
                return Err(invalid(reason::setting_out_of_range(definition.key, value)));
            }
            if definition.limit != Limit::Free && self.is_operator() && !op.keeps_limits {
                // The operator's value replaces the administrators' value.
                store(&mut row.operator_limits, setting, change.value);
                self.set_api_value(&mut row, setting, None)?;
            } else {
                self.set_api_value(&mut row, setting, change.value)?;
            }
        }
        // One write for all changes, because each write recomputes the deadlines of all nodes.
        if row != *self.state.overrides {
            self.put(row);
        }
        Ok(done(0))
    }

    /// Changes the four settings of API v2. It never changes a limit, even for an operator.
    pub(crate) fn override_settings(&mut self, op: &OverrideSettings) -> OpResult {
        let mut row = (*self.state.overrides).clone();
        if let Some(required) = op.device_approval {
            self.set_api_value(&mut row, Setting::DeviceApproval, Some(required.into()))?;
        }
        if op.reset || op.auto_update.is_some() {
            self.set_api_value(&mut row, Setting::AutoUpdate, op.auto_update.map(u64::from))?;
        }
        if op.reset || op.node_expiry_ms.is_some() {
            self.set_api_value(&mut row, Setting::NodeExpiry, op.node_expiry_ms)?;
        }
        if let Some(is_on) = op.member_page {
            self.set_api_value(&mut row, Setting::MemberPage, Some(is_on.into()))?;
            // Readers are notified even if the value stays the same.
            self.change.self_service = true;
        }
        if op.member_page.is_some() || row != *self.state.overrides {
            self.put(row);
        }
        Ok(done(0))
    }

    /// Gives a setting the values that it had before a change.
    pub(crate) fn restore_setting(
        &mut self,
        key: &str,
        saved: SavedSetting,
    ) -> Result<(), Refusal> {
        let setting = known_setting(key)?;
        self.authorize_setting(setting)?;
        let mut row = (*self.state.overrides).clone();
        if saved.operator_limit != self.state.saved_setting(setting).operator_limit {
            if !self.is_operator() {
                return Err(forbidden(reason::setting_of_operator(setting.key())));
            }
            store(&mut row.operator_limits, setting, saved.operator_limit);
            // The value is compared with the stored limit.
            self.put(row.clone());
        }
        self.set_api_value(&mut row, setting, saved.value)?;
        if row != *self.state.overrides {
            self.put(row);
        }
        Ok(())
    }

    fn authorize_setting(&self, setting: Setting) -> Result<(), Refusal> {
        let set_by = setting.definition().set_by;
        let authority = self.authority();
        if !authority.rights.covers(set_by.rights()) {
            return Err(forbidden(reason::caller_lacks_scope(set_by.rights())));
        }
        if set_by == SetBy::Operator && !self.is_operator() {
            return Err(forbidden(reason::setting_of_operator(setting.key())));
        }
        if set_by == SetBy::DevicesScope && authority.is_limited() {
            return Err(forbidden(reason::setting_of_all_nodes(setting.key())));
        }
        if self.state.is_limit_unknown(setting) && !self.is_operator() {
            return Err(forbidden(reason::setting_limit_unknown(setting.key())));
        }
        Ok(())
    }

    /// An operator has no credential in an additional tailnet, and neither has the local socket.
    fn is_operator(&self) -> bool {
        let manages_tailnets = self.authority().rights.covers(Rights::write(Area::Tailnets));
        self.caller_entity().is_none() || (self.state.is_first() && manages_tailnets)
    }

    fn set_api_value(
        &mut self,
        row: &mut OverridesRow,
        setting: Setting,
        value: Option<u64>,
    ) -> Result<(), Refusal> {
        if let Some(value) = value
            && let Some(limit) = self.state.exceeded_limit(setting, value)
        {
            let [value, limit] = [value, limit].map(|number| setting.format(number));
            return Err(forbidden(reason::setting_beyond_limit(setting.key(), value, limit)));
        }
        if setting == Setting::DeviceApproval {
            let required = value.is_some_and(|value| value != 0);
            self.set_device_approval(&SetDeviceApproval { required })?;
        } else {
            store_api_value(row, setting, value);
        }
        Ok(())
    }
}
