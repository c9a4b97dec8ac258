//! The configuration of a tailnet as one document. Its parts are the requests of the other endpoints.

use std::collections::BTreeMap;

use hydrascale_state::ConfigSection;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use crate::Method::{Get, Post};
use crate::Permission::{Any, WriteSections};
use crate::access::GroupDeclaration;
use crate::dns::profiles::ProfileRequest;
use crate::log_streams::{DestinationFields, LogRecords};
use crate::posture::ProviderFields;
use crate::v2::dns::Configuration;
use crate::v2::services::ServiceJson;
use crate::{Endpoint, NoBody};

/// Maximum size of a document: the largest policy, and thousands of other items.
pub const CONFIG_BYTES_MAX: usize = 8 << 20;
/// Keys of the sections.
pub const SECTIONS: [(ConfigSection, &str); 9] = [
    (ConfigSection::Policy, "policy"),
    (ConfigSection::Settings, "settings"),
    (ConfigSection::Dns, "dns"),
    (ConfigSection::Services, "services"),
    (ConfigSection::RequestableGroups, "requestableGroups"),
    (ConfigSection::Webhooks, "webhooks"),
    (ConfigSection::LogStreams, "logStreams"),
    (ConfigSection::PostureProviders, "postureProviders"),
    (ConfigSection::FederatedIdentities, "federatedIdentities"),
];

pub const GET_CONFIG: Endpoint<NoBody, ConfigResponse> =
    Endpoint::v1(Get, "/config", Any, "config.get").openapi(
        "getConfig",
        "Show the sections of the configuration that the caller may read, without secrets",
    );

pub const LIST_MANAGED_SECTIONS: Endpoint<NoBody, ManagedSections> =
    Endpoint::v1(Get, "/config/managed", Any, "config.list_managed")
        .openapi("listManagedSections", "List the readable sections that a file manages");

pub const CHECK_CONFIG: Endpoint<TailnetConfig, CheckResponse> =
    Endpoint::v1(Post, "/config/check", Any, "config.check")
        .openapi(
            "checkConfig",
            "Compare a document with the tailnet; needs the permission to read its sections",
        )
        .body_bytes_max(CONFIG_BYTES_MAX)
        .expensive();

pub const APPLY_CONFIG: Endpoint<ApplyRequest, ApplyResponse> =
    Endpoint::v1(Post, "/config", WriteSections, "config.apply")
        .sentence("applied", "apply %")
        .openapi("applyConfig", "Make the tailnet match a document, in one change")
        .body_bytes_max(CONFIG_BYTES_MAX)
        .with_dry_run_response()
        .calls_out()
        .expensive();

/// An absent section is left alone.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TailnetConfig {
    /// Text of the policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// Values by the keys that `settings get` lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsConfig>,
    /// By name, such as `svc:web`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<BTreeMap<String, ServiceJson>>,
    /// By name, such as `group:production`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requestable_groups: Option<BTreeMap<String, GroupDeclaration>>,
    /// By any label. The URL identifies a webhook; without one, the label of a printed file does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhooks: Option<BTreeMap<String, WebhookConfig>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_streams: Option<BTreeMap<String, StreamConfig>>,
    /// By `intune`, `jamfPro` or `fleet`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub posture_providers: Option<BTreeMap<String, ProviderFields>>,
    /// The issuer and the subject identify each.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub federated_identities: Option<Vec<IdentityConfig>>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DnsConfig {
    /// Replaces the DNS settings of the replicas' configuration file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configuration: Option<Configuration>,
    pub records: Vec<RecordConfig>,
    /// By group or tag.
    pub profiles: BTreeMap<String, ProfileRequest>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordConfig {
    pub name: String,
    /// Address, name of a node, or `svc:NAME`.
    pub value: String,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct WebhookConfig {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_url: Option<String>,
    /// `slack`, `mattermost`, `googlechat`, `discord`, or empty for JSON.
    pub provider_type: String,
    pub subscriptions: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StreamConfig {
    pub records: LogRecords,
    pub destination: DestinationFields,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct IdentityConfig {
    pub issuer: String,
    pub subject: String,
    pub description: String,
    /// By default, an identity keeps its audience or gets a new one.
    pub audience: String,
    pub custom_claim_rules: BTreeMap<String, String>,
    pub scopes: Vec<String>,
    pub tags: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ConfigResponse {
    pub config: TailnetConfig,
    /// Paths of the values that are left out because they are secret, each as a list of keys.
    pub secrets: Vec<Vec<String>>,
    /// Sections that the caller may not read.
    pub unreadable: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ManagedSections {
    /// Name of the file, by the key of the section.
    pub files: BTreeMap<String, String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = ConfigApplyRequest)]
pub struct ApplyRequest {
    pub config: TailnetConfig,
    /// Deletes what the sections of the document do not list.
    pub prune: bool,
    /// Name that the console shows for these sections; empty removes that mark.
    pub file: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = ConfigApplyResponse)]
pub struct ApplyResponse {
    pub changes: Vec<ConfigChange>,
    /// Items that stay although the document does not list them.
    pub unlisted: Vec<String>,
    /// Signing secrets of new webhooks, by item. They are not shown again.
    pub secrets: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = ConfigCheckResponse)]
pub struct CheckResponse {
    /// What an `apply` with `prune` would do. Secrets are not compared.
    pub changes: Vec<ConfigChange>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ConfigChange {
    /// `create`, `update` or `delete`.
    pub action: String,
    /// Kind and name, such as `service svc:web`.
    pub item: String,
}

/// Returns the JSON Schema of a file. It refuses unknown keys, and allows a reference for any text.
pub fn file_schema() -> Value {
    let mut parts = Vec::new();
    TailnetConfig::schemas(&mut parts);
    let mut schema = json!(TailnetConfig::schema());
    schema["$defs"] = json!(BTreeMap::from_iter(parts));
    schema["properties"]["settings"]["properties"] = hydrascale_state::settings::Setting::all()
        .map(|setting| (setting.key().to_owned(), json!({"description": setting.definition().description.trim(), "type": ["string", "number", "boolean"]})))
        .collect();
    schema["properties"]["settings"]["additionalProperties"] = false.into();
    adapt(&mut schema);
    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    schema["title"] = "Configuration of a Hydrascale tailnet".into();
    schema
}

fn adapt(schema: &mut Value) {
    let Value::Object(fields) = schema else { return };
    for (key, value) in fields.iter_mut() {
        match (key.as_str(), value) {
            ("$ref", Value::String(path)) => {
                *path = path.replace("#/components/schemas/", "#/$defs/")
            }
            ("properties" | "$defs", Value::Object(parts)) => parts.values_mut().for_each(adapt),
            ("oneOf" | "allOf", Value::Array(parts)) => parts.iter_mut().for_each(adapt),
            ("items" | "additionalProperties", part) => adapt(part),
            _ => {}
        }
    }
    fields.remove("default");
    if fields.contains_key("properties") {
        fields.entry("additionalProperties").or_insert(false.into());
    }
    let is_text = fields
        .get("type")
        .is_some_and(|kind| *kind == "string" || *kind == json!(["string", "null"]));
    if is_text && !fields.contains_key("enum") {
        fields.insert("type".to_owned(), json!(["string", "number", "null", "object"]));
        fields.insert(
            "properties".to_owned(),
            json!({"env": {"type": "string"}, "file": {"type": "string"}}),
        );
        fields.insert("additionalProperties".to_owned(), false.into());
    }
}
