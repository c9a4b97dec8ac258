//! Items of a document, each with the handlers that store and delete it.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_api_types::NoBody;
use hydrascale_api_types::access::GroupDeclaration;
use hydrascale_api_types::config::{
    IdentityConfig, RecordConfig, StreamConfig, TailnetConfig, WebhookConfig,
};
use hydrascale_api_types::dns::CreateRequest;
use hydrascale_api_types::dns::profiles::ProfileRequest;
use hydrascale_api_types::log_streams::NewLogStream;
use hydrascale_api_types::posture::ProviderFields;
use hydrascale_api_types::settings::SettingChanges;
use hydrascale_api_types::v2::dns::Configuration;
use hydrascale_api_types::v2::keys::KeyRequest;
use hydrascale_api_types::v2::services::ServiceJson;
use hydrascale_api_types::v2::webhooks::{self as webhook_types, UpdateRequest};
use hydrascale_delivery::Provider;
use hydrascale_proto::state::v1::{DeleteDnsRecords, SetPolicy};
use hydrascale_state::ConfigSection;
use serde::Serialize;
use serde_json::{Map, Value};

use super::read;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::v1::access::groups;
use crate::v1::dns::profiles;
use crate::v1::{dns, log_streams, policy, posture, settings};
use crate::v2::{self, keys, services, webhooks};

/// Smallest part of a document that changes by itself. The variants are in the order in which they
/// are stored.
#[derive(Clone, Serialize)]
pub(super) enum Item {
    Policy(String),
    Setting(String, String),
    Service(String, ServiceJson),
    Dns(Configuration),
    Record(RecordConfig),
    Profile(String, ProfileRequest),
    Group(String, GroupDeclaration),
    Webhook(String, WebhookConfig),
    Stream(String, StreamConfig),
    Provider(String, ProviderFields),
    Identity(String, IdentityConfig),
}

/// Result of storing an item.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) warnings: Vec<String>,
    /// Secret that the server has created.
    pub(super) secret: Option<String>,
}

/// Returns the items of a document. An item has the same name however the document spells it.
pub(super) fn items(call: &Call, config: TailnetConfig) -> Vec<Item> {
    let dns = config.dns.unwrap_or_default();
    let base_domain = &call.streams().config().dns.base_domain;
    let record =
        |record: RecordConfig| match dns::parse_record(record_request(&record), base_domain) {
            Ok(parsed) => RecordConfig { name: parsed.name, value: parsed.value },
            Err(_) => record,
        };
    let mut webhooks = BTreeMap::new();
    for (label, webhook) in config.webhooks.into_iter().flatten() {
        let label = webhook.endpoint_url.as_deref().map_or(label, read::webhook_label);
        webhooks.insert(read::unused_label(&label, &webhooks), webhook);
    }
    let providers = config.posture_providers.into_iter().flatten().map(|(name, fields)| {
        Item::Provider(
            Provider::named(&name).map_or(name, |provider| provider.name().to_owned()),
            fields,
        )
    });
    let identities =
        labelled(config.federated_identities.into_iter().flatten().map(|identity| (identity, ())));
    (config.policy.map(|text| Item::Policy(text.replace("\r\n", "\n"))).into_iter())
        .chain(config.settings.into_iter().flatten().map(|(key, value)| Item::Setting(key, value)))
        .chain(
            config
                .services
                .into_iter()
                .flatten()
                .map(|(name, service)| Item::Service(name, service)),
        )
        .chain(dns.configuration.map(Item::Dns))
        .chain(dns.records.into_iter().map(record).map(Item::Record))
        .chain(dns.profiles.into_iter().map(|(target, profile)| Item::Profile(target, profile)))
        .chain(
            config
                .requestable_groups
                .into_iter()
                .flatten()
                .map(|(name, group)| Item::Group(name, group)),
        )
        .chain(webhooks.into_iter().map(|(label, webhook)| Item::Webhook(label, webhook)))
        .chain(
            config
                .log_streams
                .into_iter()
                .flatten()
                .map(|(name, stream)| Item::Stream(name, stream)),
        )
        .chain(providers)
        .chain(
            identities.into_iter().map(|(label, (identity, ()))| Item::Identity(label, identity)),
        )
        .collect()
}

/// Identities with one issuer and subject are numbered in the order of their other fields.
fn labelled<T: Ord>(
    identities: impl Iterator<Item = (IdentityConfig, T)>,
) -> BTreeMap<String, (IdentityConfig, T)> {
    let mut sorted = Vec::from_iter(identities);
    sorted.sort();
    let mut all = BTreeMap::new();
    for entry in sorted {
        all.insert(
            read::unused_label(&format!("{} at {}", entry.0.subject, entry.0.issuer), &all),
            entry,
        );
    }
    all
}

fn record_request(record: &RecordConfig) -> CreateRequest {
    CreateRequest { name: record.name.clone(), r#type: None, value: record.value.clone() }
}

/// IDs that the server has chosen, by label, before any change.
pub(super) struct Ids {
    webhooks: BTreeMap<String, (String, WebhookConfig)>,
    identities: BTreeMap<String, (IdentityConfig, String)>,
}

impl Ids {
    pub(super) fn of(reader: &Call, state: &hydrascale_state::State) -> ApiResult<Self> {
        Ok(Self {
            webhooks: read::labelled_webhooks(reader, state)?,
            identities: labelled(read::identities(state).into_iter()),
        })
    }

    /// Gives each webhook without a URL the label of a stored one with the same events, unless it has one.
    pub(super) fn label_webhooks(&self, webhooks: &mut BTreeMap<String, WebhookConfig>) {
        let terms = |webhook: &WebhookConfig| {
            (webhook.provider_type.clone(), BTreeSet::from_iter(webhook.subscriptions.clone()))
        };
        let urls = BTreeSet::from_iter(
            webhooks.values().filter_map(|webhook| webhook.endpoint_url.clone()),
        );
        for (label, (_, stored)) in &self.webhooks {
            let is_listed = webhooks.contains_key(label)
                || stored.endpoint_url.as_ref().is_some_and(|url| urls.contains(url));
            let mut twins = webhooks.extract_if(.., |own, webhook| {
                !is_listed
                    && webhook.endpoint_url.is_none()
                    && !self.webhooks.contains_key(own)
                    && terms(webhook) == terms(stored)
            });
            let twin = twins.next();
            drop(twins);
            webhooks.extend(twin.map(|(_, webhook)| (label.clone(), webhook)));
        }
    }
}

impl Item {
    /// Returns the kind and the name, which identify the item.
    pub(super) fn title(&self) -> String {
        match self {
            Self::Policy(_) => "policy".to_owned(),
            Self::Setting(key, _) => format!("setting {key}"),
            Self::Service(name, _) => format!("service {name}"),
            Self::Dns(_) => "DNS configuration".to_owned(),
            Self::Record(record) => format!("DNS record {} {}", record.name, record.value),
            Self::Profile(target, _) => format!("DNS profile {target}"),
            Self::Group(name, _) => format!("requestable group {name}"),
            Self::Webhook(label, _) => format!("webhook {label}"),
            Self::Stream(name, _) => format!("log stream {name}"),
            Self::Provider(name, _) => format!("posture provider {name}"),
            Self::Identity(label, _) => format!("federated identity {label}"),
        }
    }

    pub(super) const fn section(&self) -> ConfigSection {
        match self {
            Self::Policy(_) => ConfigSection::Policy,
            Self::Setting(..) => ConfigSection::Settings,
            Self::Service(..) => ConfigSection::Services,
            Self::Dns(_) | Self::Record(_) | Self::Profile(..) => ConfigSection::Dns,
            Self::Group(..) => ConfigSection::RequestableGroups,
            Self::Webhook(..) => ConfigSection::Webhooks,
            Self::Stream(..) => ConfigSection::LogStreams,
            Self::Provider(..) => ConfigSection::PostureProviders,
            Self::Identity(..) => ConfigSection::FederatedIdentities,
        }
    }

    /// Runs the handler that creates or replaces the item.
    pub(super) async fn store(self, call: Call, ids: &Ids) -> ApiResult<Stored> {
        let tailnet = String::new();
        let mut stored = Stored::default();
        match self {
            Self::Policy(text) => {
                let draft = SetPolicy {
                    text,
                    author: policy::author(None, call.caller()),
                    ..SetPolicy::default()
                };
                stored.warnings = policy::set_policy(&call, call.state(), None, draft).await?.1;
            }
            Self::Setting(key, value) => change_setting(call, key, value.into()).await?,
            Self::Service(name, service) => {
                services::set(call, [tailnet, name], service).await?;
            }
            Self::Dns(mut configuration) => {
                // Turning MagicDNS off by leaving it out would surprise.
                let current = v2::dns::show_all(v2::dns::settings(&call, &call.state()));
                configuration.preferences.get_or_insert(current.preferences);
                v2::dns::set_all(call, [tailnet], configuration).await?;
            }
            Self::Record(record) => {
                stored.warnings = dns::create(call, [], record_request(&record)).await?.warnings
            }
            Self::Profile(target, profile) => {
                stored.warnings = profiles::set(call, [target], profile).await?.profile.warnings
            }
            Self::Group(name, group) => {
                groups::put(call, [name], group).await?;
            }
            Self::Webhook(label, webhook) => {
                stored.secret = store_webhook(call, ids.webhooks.get(&label), webhook).await?
            }
            Self::Stream(name, stream) => store_stream(call, name, stream).await?,
            Self::Provider(name, mut fields) => {
                for field in [
                    &mut fields.url,
                    &mut fields.token_url,
                    &mut fields.client_id,
                    &mut fields.ca_certificate,
                    &mut fields.interval,
                    &mut fields.grace_period,
                ] {
                    field.get_or_insert_default();
                }
                posture::set_provider(call, [name], fields).await?;
            }
            Self::Identity(label, identity) => {
                let request = key_request(identity);
                stored.warnings = match ids.identities.get(&label) {
                    Some((_, id)) => {
                        keys::update(call, [tailnet, id.clone()], request).await?.warnings
                    }
                    None => keys::create(call, [tailnet], request).await?.warnings,
                };
            }
        }
        Ok(stored)
    }

    /// Runs the handler that deletes the item, or returns it to its default.
    pub(super) async fn delete(self, call: Call, ids: &Ids) -> ApiResult<()> {
        let tailnet = String::new();
        match self {
            // A document with this section always has the item.
            Self::Policy(_) => {}
            Self::Setting(key, _) => change_setting(call, key, Value::Null).await?,
            Self::Service(name, _) => {
                services::delete(call, [tailnet, name], NoBody).await?;
            }
            Self::Dns(_) => {
                v2::dns::reset(call, [tailnet], NoBody).await?;
            }
            Self::Record(RecordConfig { name, value }) => {
                call.propose(DeleteDnsRecords { name, value: Some(value) }).await?;
            }
            Self::Profile(target, _) => {
                profiles::delete(call, [target], NoBody).await?;
            }
            Self::Group(name, _) => {
                groups::delete(call, [name], NoBody).await?;
            }
            Self::Webhook(label, _) => {
                let id = ids.webhooks.get(&label).map(|(id, _)| id.clone());
                webhooks::delete(call, [id.unwrap_or_default()], NoBody).await?;
            }
            Self::Stream(name, _) => {
                log_streams::delete(call, [name], NoBody).await?;
            }
            Self::Provider(name, _) => {
                posture::delete(call, [name], NoBody).await?;
            }
            Self::Identity(label, _) => {
                let id = ids.identities.get(&label).map(|(_, id)| id.clone());
                keys::delete(call, [tailnet, id.unwrap_or_default()], NoBody).await?;
            }
        }
        Ok(())
    }
}

async fn change_setting(call: Call, key: String, value: Value) -> ApiResult<()> {
    settings::change(call, [], SettingChanges(Map::from_iter([(key, value)]))).await.map(drop)
}

/// Returns the secret of a new webhook.
async fn store_webhook(
    call: Call,
    old: Option<&(String, WebhookConfig)>,
    webhook: WebhookConfig,
) -> ApiResult<Option<String>> {
    let subscriptions = Some(webhook.subscriptions);
    match old {
        Some((id, old)) if old.provider_type == webhook.provider_type => {
            webhooks::update(call, [id.clone()], UpdateRequest { subscriptions })
                .await
                .map(|_| None)
        }
        Some(_) => {
            Err(ApiError::bad_request("providerType cannot change: delete the webhook first"))
        }
        None if webhook.endpoint_url.is_none() => Err(ApiError::bad_request(
            "no webhook has this label or these events, so it needs its endpointUrl",
        )),
        None => {
            let request = webhook_types::CreateRequest {
                endpoint_url: webhook.endpoint_url,
                provider_type: Some(webhook.provider_type),
                subscriptions,
            };
            Ok(webhooks::create(call, [String::new()], request).await?.secret)
        }
    }
}

/// An absent field gets its default, except for those that can be secret.
async fn store_stream(call: Call, name: String, stream: StreamConfig) -> ApiResult<()> {
    let StreamConfig { records, mut destination } = stream;
    let state = call.state();
    let Some(row) = state.log_stream(&name) else {
        return log_streams::create(call, [], NewLogStream { name, records, destination })
            .await
            .map(drop);
    };
    if log_streams::render(&call, &state, row)?.records != records {
        return Err(ApiError::bad_request("records cannot change: delete the stream first"));
    }
    for field in [
        &mut destination.user,
        &mut destination.ca_certificate,
        &mut destination.compression,
        &mut destination.bucket,
        &mut destination.region,
        &mut destination.prefix,
    ] {
        field.get_or_insert_default();
    }
    destination
        .period_minutes
        .get_or_insert_with(|| destination.format.map_or(0, log_streams::default_period));
    log_streams::update(call, [name], destination).await.map(drop)
}

fn key_request(identity: IdentityConfig) -> KeyRequest {
    KeyRequest {
        key_type: Some("federated".to_owned()),
        description: Some(identity.description),
        scopes: Some(identity.scopes),
        tags: Some(identity.tags),
        issuer: Some(identity.issuer),
        audience: Some(identity.audience),
        subject: Some(identity.subject),
        custom_claim_rules: Some(identity.custom_claim_rules),
        ..KeyRequest::default()
    }
}
