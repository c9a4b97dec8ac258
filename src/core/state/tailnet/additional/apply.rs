//! Commands of operators about additional tailnets. They change the entries in the first tailnet.

use std::net::IpAddr;

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::{
    CreateTailnet, DeleteTailnet, InheritedLimits, Quota, QuotaValue, RecreateTailnet, Refusal,
    RefusalCode, ReservedTailnetNameRow, SettingValue, TailnetEntry, TailnetProvider,
    UpdateTailnet,
};
use hydrascale_types::TailnetId;
use prost::Message;

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::settings::apply::known_setting;
use crate::settings::store;
use crate::tailnet::follow::settings_of;
use crate::{FIRST_TAILNET_NAME, is_in_domain, names, quota_name, reason};

/// Maximum number of additional tailnets. Every replica has all of them in memory.
const TAILNETS_MAX: usize = 100_000;
/// Maximum number of former names that a tailnet keeps.
const FORMER_NAMES_MAX: usize = 8;
/// Maximum size of an entry, which is mostly its allowed users.
const ENTRY_BYTES_MAX: usize = 64 * 1024;
/// Lowest quota of an audit log. Each deletion of records adds a record, which must fit.
const AUDIT_BYTES_MIN: u64 = 10_000;
/// Maximum length of a base domain: a name of 253 bytes also has a label and a dot.
const DOMAIN_BYTES_MAX: usize = 189;

/// Returns the refusal of a command for a tailnet that does not exist.
pub fn tailnet_not_found(id: TailnetId) -> Refusal {
    refuse(RefusalCode::NotFound, reason::tailnet_not_found(id))
}

impl Txn<'_> {
    pub(crate) fn create_tailnet(&mut self, op: &CreateTailnet) -> OpResult {
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_tailnet_id = tailnet.last_tailnet_id.max(TailnetId::FIRST.0) + 1;
            tailnet.last_tailnet_id
        })?;
        if self.state.additional_tailnets.rows.len() >= TAILNETS_MAX || id > TailnetId::MAX.0 {
            return Err(refuse(RefusalCode::Precondition, reason::tailnets_too_many()));
        }
        let or =
            |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
        let mut entry = TailnetEntry {
            id,
            name: self.free_name(&op.name, id)?,
            display_name: op.display_name.clone(),
            base_domain: self.free_domain(&op.base_domain)?,
            ipv4_prefix: or(&op.ipv4_prefix, "100.64.0.0/10"),
            ipv6_prefix: or(&op.ipv6_prefix, "fd7a:115c:a1e0::/48"),
            created_at_ms: self.now().unix_ms(),
            ..TailnetEntry::default()
        };
        settings_of(&entry)?;
        set_quotas(&mut entry, &op.quotas)?;
        self.put_tailnet_entry(entry)
    }

    pub(crate) fn recreate_tailnet(&mut self, op: &RecreateTailnet) -> OpResult {
        let mut entry = op.entry.clone().unwrap_or_default();
        let id = entry.id;
        let last_id = self.state.tailnet().map_or(0, |tailnet| tailnet.last_tailnet_id);
        if id <= TailnetId::FIRST.0 || id > last_id.min(TailnetId::MAX.0) {
            return Err(refuse(RefusalCode::Precondition, reason::restore_of_other_tailnet()));
        }
        if self.state.additional_tailnets.get(TailnetId(id)).is_some() {
            return Err(refuse(RefusalCode::AlreadyExists, reason::restore_tailnet_exists(id)));
        }
        if self.state.additional_tailnets.rows.len() >= TAILNETS_MAX {
            return Err(refuse(RefusalCode::Precondition, reason::tailnets_too_many()));
        }
        entry.name = self.reclaim_name(&entry.name, id)?;
        for text in std::mem::take(&mut entry.former_names).iter().take(FORMER_NAMES_MAX) {
            if let Ok(name) = self.reclaim_name(text, id)
                && name != entry.name
                && !entry.former_names.contains(&name)
            {
                entry.former_names.push(name);
            }
        }
        entry.base_domain = self.free_domain(&entry.base_domain)?;
        settings_of(&entry)?;
        let quotas = std::mem::take(&mut entry.quotas);
        set_quotas(&mut entry, &quotas)?;
        check_size(&entry)?;
        for provider in std::mem::take(&mut entry.providers) {
            put_provider(&mut entry, &provider)?;
        }
        entry.deleted_at_ms = Some(self.now().unix_ms());
        entry.is_recreated = true;
        // The leader passes on the current ones.
        entry.limits.clear();
        self.put_tailnet_entry(entry)
    }

    /// Like [`Self::free_name`], but also accepts a name that this tailnet's removal has reserved.
    fn reclaim_name(&mut self, name: &str, id: u64) -> Result<String, Refusal> {
        if self.state.reserved_tailnet_names.get(name).is_some_and(|row| row.tailnet_id == id) {
            self.delete::<ReservedTailnetNameRow>(name.to_owned());
        }
        self.free_name(name, id)
    }

    pub(crate) fn update_tailnet(&mut self, op: &UpdateTailnet) -> OpResult {
        let mut entry = self.existing_entry(op.id)?;
        if let Some(name) = &op.name {
            rename(&mut entry, self.free_name(name, op.id)?)?;
        }
        entry.display_name = op.display_name.clone().unwrap_or(entry.display_name);
        entry.suspended = op.suspended.unwrap_or(entry.suspended);
        entry.certificates = op.certificates.unwrap_or(entry.certificates);
        entry.deleted_at_ms = entry.deleted_at_ms.filter(|_| !op.undelete);
        entry.is_recreated &= !op.undelete;
        set_quotas(&mut entry, &op.quotas)?;
        if let Some(name) = &op.delete_provider {
            entry.providers.retain(|provider| provider.name != *name);
        }
        if let Some(provider) = &op.put_provider {
            put_provider(&mut entry, provider)?;
        }
        if let Some(limits) = &op.limits {
            entry.limits = checked_limits(limits)?;
        }
        if let Some(funnel) = &op.funnel {
            if let Some(text) =
                funnel.addresses.iter().find(|address| address.parse::<IpAddr>().is_err())
            {
                return Err(invalid(reason::funnel_address_invalid(format_args!("{text:.64}"))));
            }
            entry.funnel_addresses.clone_from(&funnel.addresses);
        }
        self.put_tailnet_entry(entry)
    }

    pub(crate) fn delete_tailnet(&mut self, op: &DeleteTailnet) -> OpResult {
        let mut entry = self.existing_entry(op.id)?;
        if op.force {
            self.remove_tailnet_entry(TailnetId(op.id));
            return Ok(done(op.id));
        }
        entry.deleted_at_ms.get_or_insert_with(|| self.now().unix_ms());
        self.put_tailnet_entry(entry)
    }

    fn put_tailnet_entry(&mut self, entry: TailnetEntry) -> OpResult {
        names::check_text(&entry.display_name)?;
        check_size(&entry)?;
        let id = entry.id;
        self.put(entry);
        Ok(done(id))
    }

    fn existing_entry(&self, id: u64) -> Result<TailnetEntry, Refusal> {
        let entry = self.state.additional_tailnets.get(TailnetId(id));
        entry.map(|entry| (**entry).clone()).ok_or_else(|| tailnet_not_found(TailnetId(id)))
    }

    /// A name starts with a letter, so that it differs from every ID.
    fn free_name(&self, text: &str, own_id: u64) -> Result<String, Refusal> {
        let name = names::chosen_label(text)
            .ok()
            .filter(|name| name.starts_with(|c: char| c.is_ascii_alphabetic()))
            .ok_or_else(|| invalid(reason::tailnet_name_invalid(format_args!("{text:.64}"))))?;
        let holder = self.state.additional_tailnets.find(&name);
        if name == FIRST_TAILNET_NAME || holder.is_some_and(|holder| holder.id != own_id) {
            return Err(refuse(RefusalCode::AlreadyExists, reason::tailnet_name_taken(name)));
        }
        self.check_tailnet_reservations(&name)?;
        Ok(name)
    }

    /// No base domain lies inside another. A node of the outer one could otherwise get a wildcard
    /// certificate for the inner one.
    fn free_domain(&self, text: &str) -> Result<String, Refusal> {
        let domain = names::normal_domain(text);
        let has_labels = domain.split('.').all(|label| names::chosen_label(label).is_ok());
        if !has_labels || !domain.contains('.') || domain.len() > DOMAIN_BYTES_MAX {
            return Err(invalid(reason::tailnet_domain_invalid(
                format_args!("{text:.64}"),
                DOMAIN_BYTES_MAX,
            )));
        }
        let first = Some(self.state.base_domain())
            .filter(|existing| is_in_domain(existing, &domain) || is_in_domain(&domain, existing));
        let additional = self.state.additional_tailnets.overlapping(&domain);
        match first.or_else(|| additional.map(|entry| entry.base_domain.as_str())) {
            Some(other) => Err(refuse(
                RefusalCode::AlreadyExists,
                reason::tailnet_domain_overlaps(&domain, other),
            )),
            None => Ok(domain),
        }
    }
}

/// Returns the feature level of an update.
pub(crate) fn update_tailnet_level(op: &UpdateTailnet) -> u32 {
    if op.limits.is_some() { FEATURE_LEVELS.max } else { level_of_quotas(&op.quotas) }
}

pub(crate) fn create_tailnet_level(op: &CreateTailnet) -> u32 {
    level_of_quotas(&op.quotas)
}

pub(crate) fn recreate_tailnet_level(op: &RecreateTailnet) -> u32 {
    level_of_quotas(op.entry.as_ref().map_or(&[], |entry| &entry.quotas))
}

fn level_of_quotas(values: &[QuotaValue]) -> u32 {
    let is_new = values.iter().any(|value| value.quota() == Quota::ArchiveBytes);
    if is_new { FEATURE_LEVELS.max } else { FEATURE_LEVELS.min }
}

fn checked_limits(limits: &InheritedLimits) -> Result<Vec<SettingValue>, Refusal> {
    let mut sorted = Vec::new();
    for SettingValue { key, value } in &limits.values {
        let setting = known_setting(key)?;
        if !setting.has_limit_in_file() {
            return Err(invalid(reason::setting_out_of_range(setting.key(), *value)));
        }
        store(&mut sorted, setting, Some(*value));
    }
    Ok(sorted)
}

fn rename(entry: &mut TailnetEntry, name: String) -> Result<(), Refusal> {
    entry.former_names.push(std::mem::replace(&mut entry.name, name));
    entry.former_names.retain(|former| *former != entry.name);
    if entry.former_names.len() > FORMER_NAMES_MAX {
        return Err(refuse(
            RefusalCode::Precondition,
            reason::tailnet_renamed_too_often(FORMER_NAMES_MAX),
        ));
    }
    Ok(())
}

fn set_quotas(entry: &mut TailnetEntry, values: &[QuotaValue]) -> Result<(), Refusal> {
    for value in values {
        let quota = value.quota();
        let min = if quota == Quota::AuditBytes { AUDIT_BYTES_MIN } else { 1 };
        if value.max < min {
            return Err(invalid(reason::quota_too_low(quota_name(quota), min)));
        }
        entry.quotas.retain(|limit| limit.quota() != quota);
        entry.quotas.push(QuotaValue { quota: quota.into(), max: value.max });
    }
    entry.quotas.sort_by_key(|limit| limit.quota);
    Ok(())
}

fn check_size(entry: &TailnetEntry) -> Result<(), Refusal> {
    if entry.encoded_len() > ENTRY_BYTES_MAX {
        return Err(invalid(reason::tailnet_entry_too_long(ENTRY_BYTES_MAX)));
    }
    Ok(())
}

/// Empty lists would admit every account of the provider.
fn put_provider(entry: &mut TailnetEntry, provider: &TailnetProvider) -> Result<(), Refusal> {
    let lists = [&provider.allowed_domains, &provider.allowed_users, &provider.allowed_groups];
    if lists.iter().all(|list| list.is_empty()) {
        return Err(invalid(reason::tailnet_provider_admits_all()));
    }
    let groups = provider.roles.iter().flat_map(|role| &role.groups);
    let mut texts = lists.into_iter().flatten().chain(groups).chain([&provider.name]);
    texts.try_for_each(|text| names::check_text(text))?;
    let start = entry.providers.partition_point(|other| other.name < provider.name);
    let end = entry.providers.partition_point(|other| other.name <= provider.name);
    entry.providers.splice(start..end, [provider.clone()]);
    Ok(())
}
