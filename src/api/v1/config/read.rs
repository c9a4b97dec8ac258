//! The current configuration as a document, and its secrets.

use std::collections::BTreeMap;

use hydrascale_api_types::access::GroupDeclaration;
use hydrascale_api_types::config::{
    DnsConfig, IdentityConfig, RecordConfig, StreamConfig, TailnetConfig, WebhookConfig,
};
use hydrascale_api_types::dns::profiles::ProfileRequest;
use hydrascale_api_types::settings::SettingSource;
use hydrascale_api_types::v2::dns::Configuration;
use hydrascale_api_types::v2::keys::KeyJson;
use hydrascale_api_types::v2::services::ServiceJson;
use hydrascale_config::PolicyMode;
use hydrascale_policy::user_of_party;
use hydrascale_proto::state::v1::DnsOverrides;
use hydrascale_state::{ConfigSection, State};
use reqwest::Url;

use crate::call::Call;
use crate::error::ApiResult;
use crate::v1::{log_streams, posture, settings};
use crate::v2::dns::{by_domain, resolvers};
use crate::v2::{dns, services, webhooks};

/// Returns these sections, with their secrets. `reader` must have all rights.
pub(super) fn config(
    reader: &Call,
    state: &State,
    sections: &[ConfigSection],
) -> ApiResult<TailnetConfig> {
    let mut config = TailnetConfig::default();
    for section in sections {
        match section {
            ConfigSection::Policy => {
                config.policy = state.policy().map(|policy| policy.text.clone()).filter(|text| {
                    !text.is_empty() && reader.policy_mode() == PolicyMode::Database
                });
            }
            ConfigSection::Settings => {
                let own = settings::show(reader, state)
                    .settings
                    .into_iter()
                    .filter(|setting| matches!(setting.source, SettingSource::Api));
                config.settings = Some(own.map(|setting| (setting.key, setting.value)).collect());
            }
            ConfigSection::Dns => config.dns = Some(dns_config(reader, state)),
            ConfigSection::Services => {
                let all = state.services().iter().map(|service| {
                    (service.name.clone(), ServiceJson { name: None, ..services::render(service) })
                });
                config.services = Some(all.collect());
            }
            ConfigSection::RequestableGroups => {
                config.requestable_groups = Some(requestable_groups(state))
            }
            ConfigSection::Webhooks => {
                config.webhooks = Some(
                    labelled_webhooks(reader, state)?
                        .into_iter()
                        .map(|(label, (_, webhook))| (label, webhook))
                        .collect(),
                );
            }
            ConfigSection::LogStreams => config.log_streams = Some(streams(reader, state)?),
            ConfigSection::PostureProviders => {
                let providers = config.posture_providers.insert(BTreeMap::new());
                for row in state.inventories() {
                    providers.extend(
                        posture::provider_fields(reader, state, row)?
                            .map(|fields| (row.name.clone(), fields)),
                    );
                }
            }
            ConfigSection::FederatedIdentities => {
                config.federated_identities =
                    Some(identities(state).into_iter().map(|(identity, _)| identity).collect())
            }
        }
    }
    Ok(config)
}

fn dns_config(reader: &Call, state: &State) -> DnsConfig {
    let shown = dns::show_all(dns::settings(reader, state));
    let configuration = Configuration {
        nameservers: Some(shown.nameservers),
        split: Some(
            shown.split.into_iter().map(|(domain, servers)| (domain, Some(servers))).collect(),
        ),
        search_paths: Some(shown.search_paths),
        preferences: Some(shown.preferences),
    };
    let mut records = Vec::from_iter(
        state
            .added_dns_records()
            .iter()
            .map(|record| RecordConfig { name: record.name.clone(), value: record.value.clone() }),
    );
    records.sort_by(|one, other| (&one.name, &one.value).cmp(&(&other.name, &other.value)));
    let profiles = state.dns_profiles().iter().map(|profile| {
        let request = ProfileRequest {
            priority: Some(profile.priority),
            nameservers: resolvers(&profile.servers),
            split: by_domain(&profile.split, resolvers),
            search_paths: profile.search.clone(),
        };
        (profile.target.clone(), request)
    });
    let is_overridden = state.dns_overrides().is_some_and(|set| *set != DnsOverrides::default());
    DnsConfig {
        configuration: is_overridden.then_some(configuration),
        records,
        profiles: profiles.collect(),
    }
}

fn requestable_groups(state: &State) -> BTreeMap<String, GroupDeclaration> {
    let name = |stored: &String| match user_of_party(stored) {
        Some(id) => state.user(id).map(|user| user.login_name()),
        None => Some(stored.clone()),
    };
    let names = |stored: &[String]| {
        let mut names = Vec::from_iter(stored.iter().filter_map(name));
        names.sort();
        names
    };
    let groups = state.requestable_groups().iter().map(|group| {
        let declaration = GroupDeclaration {
            requesters: names(&group.requesters),
            approvers: names(&group.approvers),
            max_duration_ms: group.max_duration_ms,
            description: group.description.clone(),
        };
        (group.name.clone(), declaration)
    });
    groups.collect()
}

/// Returns a label that identifies a URL without revealing it.
pub(super) fn webhook_label(url: &str) -> String {
    let host = Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned));
    format!("{}-{:.8}", host.unwrap_or_default(), blake3::hash(url.as_bytes()).to_string())
}

/// Returns `label`, or that label with the first number that is not taken.
pub(super) fn unused_label<V>(label: &str, taken: &BTreeMap<String, V>) -> String {
    let numbered = (2..).map(|number| format!("{label} #{number}"));
    std::iter::once(label.to_owned())
        .chain(numbered)
        .find(|label| !taken.contains_key(label))
        .unwrap_or_default()
}

/// Returns the webhooks with their IDs.
pub(super) fn labelled_webhooks(
    reader: &Call,
    state: &State,
) -> ApiResult<BTreeMap<String, (String, WebhookConfig)>> {
    let mut all = BTreeMap::new();
    for row in state.webhooks().iter() {
        let shown = webhooks::render(reader, state, row)?;
        let label = unused_label(&webhook_label(&shown.endpoint_url), &all);
        let webhook = WebhookConfig {
            endpoint_url: Some(shown.endpoint_url),
            provider_type: shown.provider_type,
            subscriptions: shown.subscriptions,
        };
        all.insert(label, (shown.endpoint_id, webhook));
    }
    Ok(all)
}

fn streams(reader: &Call, state: &State) -> ApiResult<BTreeMap<String, StreamConfig>> {
    let stream = |row| {
        let shown = log_streams::render(reader, state, row)?;
        let mut destination = shown.destination;
        destination.secret = Some(reader.webhooks().decrypt_destination(state, row)?.secret);
        Ok((shown.name, StreamConfig { records: shown.records, destination }))
    };
    state.log_streams().map(stream).collect()
}

/// Returns the federated identities with their IDs, in an order that does not depend on those.
pub(super) fn identities(state: &State) -> Vec<(IdentityConfig, String)> {
    let keys =
        state.oauth_clients().filter(|client| client.trust.is_some()).map(KeyJson::of_client);
    let mut all = Vec::from_iter(keys.map(|key| {
        let KeyJson {
            id,
            issuer,
            subject,
            description,
            audience,
            custom_claim_rules,
            scopes,
            tags,
            ..
        } = key;
        (
            IdentityConfig {
                issuer,
                subject,
                description,
                audience,
                custom_claim_rules,
                scopes,
                tags,
            },
            id,
        )
    }));
    all.sort();
    all
}

/// Removes the secrets, and returns their paths. Some receivers take their token in the URL.
pub(super) fn take_secrets(config: &mut TailnetConfig) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    let mut take = |value: &mut Option<String>, path: &[&str]| {
        if value.take().is_some_and(|text| !text.is_empty()) {
            paths.push(path.iter().copied().map(str::to_owned).collect());
        }
    };
    for (label, webhook) in config.webhooks.iter_mut().flatten() {
        take(&mut webhook.endpoint_url, &["webhooks", label, "endpointUrl"]);
    }
    for (name, StreamConfig { destination, .. }) in config.log_streams.iter_mut().flatten() {
        take(&mut destination.secret, &["logStreams", name, "destination", "secret"]);
        if destination.url.as_deref().is_some_and(has_path) {
            take(&mut destination.url, &["logStreams", name, "destination", "url"]);
        }
    }
    for (name, provider) in config.posture_providers.iter_mut().flatten() {
        take(&mut provider.secret, &["postureProviders", name, "secret"]);
    }
    paths
}

/// Removes the passwords and tokens. URLs stay, because they identify a receiver.
pub(super) fn drop_credentials(config: &mut TailnetConfig) {
    config
        .log_streams
        .iter_mut()
        .flatten()
        .for_each(|(_, stream)| stream.destination.secret = None);
    config.posture_providers.iter_mut().flatten().for_each(|(_, provider)| provider.secret = None);
}

fn has_path(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.path().len() > 1 || url.query().is_some())
}
