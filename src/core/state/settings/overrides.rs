//! Settings that the API has set in place of keys of the configuration file.

pub(crate) mod apply;

use std::time::Duration;

use hydrascale_proto::state::v1::{DnsOverrides, DnsProfile, OverridesRow, RegisterMethod};

use super::{Setting, Source};
use crate::{Change, State};

impl State {
    /// Returns the DNS settings that replace configured ones.
    pub fn dns_overrides(&self) -> Option<&DnsOverrides> {
        self.overrides.dns.as_ref()
    }

    /// Returns the DNS settings of groups and tags, in the order in which they apply.
    pub fn dns_profiles(&self) -> &[DnsProfile] {
        &self.overrides.dns_profiles
    }

    /// Returns true if users without a role can sign in, to manage their own nodes.
    pub fn has_member_page(&self) -> bool {
        !self.overrides.member_page_off
    }

    /// Returns the lifetime of the node keys of new logins; `None` means unlimited.
    pub fn node_expiry(&self) -> Option<Duration> {
        self.settings()?.node_expiry
    }

    /// Returns the lifetime of a node key after a login with this method; `None` means no expiry.
    pub(crate) fn key_lifetime(&self, method: RegisterMethod) -> Option<Duration> {
        if self.settings()?.expiry_sso_only && method != RegisterMethod::Oidc {
            return self.setting_limit(Setting::NodeExpiry).map(Duration::from_millis);
        }
        self.node_expiry()
    }

    /// Returns the keys of the configuration file that are replaced.
    pub fn overridden_keys(&self) -> Vec<&'static str> {
        let none = DnsOverrides::default();
        let dns = self.dns_overrides().unwrap_or(&none);
        let keys = [
            dns.global.as_ref().and(Some("dns.nameservers.global")),
            dns.split.as_ref().and(Some("dns.nameservers.split")),
            dns.search.as_ref().and(Some("dns.search_domains")),
            dns.magic_dns.and(Some("dns.magic_dns")),
            dns.override_local_dns.and(Some("dns.override_local_dns")),
        ];
        let settings =
            Setting::in_file().filter(|setting| self.setting_source(*setting) == Some(Source::Api));
        keys.into_iter().flatten().chain(settings.map(Setting::key)).collect()
    }

    pub(crate) fn index_overrides(
        &mut self,
        _key: &(),
        old: Option<&OverridesRow>,
        new: Option<&OverridesRow>,
    ) {
        if old
            .zip(new)
            .is_none_or(|(old, new)| old.dns != new.dns || old.dns_profiles != new.dns_profiles)
        {
            self.refresh_references();
        }
        self.resolve_settings();
    }
}

impl Change {
    pub(crate) fn mark_overrides(&mut self, before: &State, _key: &(), new: Option<&OverridesRow>) {
        let old = &before.overrides;
        let empty = OverridesRow::default();
        // Without `..`, a new field does not compile until it is listed here.
        let OverridesRow {
            dns,
            dns_profiles,
            auto_update,
            node_expiry_ms,
            member_page_off,
            requestable_groups,
            file_values,
            operator_limits,
            api_values,
        } = new.unwrap_or(&empty);
        self.dns_overrides |= old.dns != *dns || old.dns_profiles != *dns_profiles;
        self.settings |= old.auto_update != *auto_update
            || old.node_expiry_ms != *node_expiry_ms
            || old.file_values != *file_values
            || old.operator_limits != *operator_limits
            || old.api_values != *api_values;
        self.self_service |= old.member_page_off != *member_page_off
            || old.requestable_groups != *requestable_groups;
    }
}
