//! Keys in requests and responses.

use hydrascale_core::state::PreAuthKey;
use hydrascale_core::types::Timestamp;
use hydrascale_proto::state::v1::OauthClientRow;
use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeyRequest {
    pub(super) key_type: Option<String>,
    pub(super) description: Option<String>,
    pub(super) capabilities: Option<Capabilities>,
    pub(super) expiry_seconds: Option<u32>,
    pub(super) scopes: Option<Vec<String>>,
    pub(super) tags: Option<Vec<String>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Capabilities {
    pub(super) devices: DeviceCapabilities,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct DeviceCapabilities {
    pub(super) create: NewDevices,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct NewDevices {
    pub(super) ephemeral: bool,
    pub(super) preauthorized: bool,
    pub(super) reusable: bool,
    pub(super) tags: Option<Vec<String>>,
}

/// Pre-auth key or OAuth client, with the fields in the order of headscale's command line.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeyJson {
    capabilities: Capabilities,
    created: Timestamp,
    #[serde(skip_serializing_if = "String::is_empty")]
    description: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiry_seconds: Option<i64>,
    id: String,
    invalid: bool,
    /// Secret, only in the response that creates it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    key_type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    revoked: Option<Timestamp>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    scopes: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    updated: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_id: Option<String>,
}

impl KeyJson {
    pub(super) fn of_auth_key(key: &PreAuthKey, now: Timestamp) -> Self {
        let create = NewDevices {
            ephemeral: key.ephemeral,
            preauthorized: key.preapproved,
            reusable: key.reusable,
            tags: Some(key.tags.clone()),
        };
        let lifetime_ms = |end: Timestamp| end.unix_ms().saturating_sub(key.created_at.unix_ms());
        let rounded_seconds = |ms: i64| ms.max(0).saturating_add(500) / 1000;
        Self {
            capabilities: Capabilities {
                devices: DeviceCapabilities { create },
            },
            created: key.created_at,
            description: key.description.clone(),
            expires: key.expires_at,
            expiry_seconds: key.expires_at.map(lifetime_ms).map(rounded_seconds),
            id: key.id.to_string(),
            invalid: key.revoked || key.is_expired(now) || (key.used && !key.reusable),
            key_type: "auth",
            revoked: key.revoked_at,
            tags: key.tags.clone(),
            user_id: key
                .user_id
                .filter(|_| !key.is_tagged())
                .map(|id| id.to_string()),
            ..Default::default()
        }
    }

    pub(super) fn of_client(client: &OauthClientRow) -> Self {
        Self {
            created: Timestamp::from_unix_ms(client.created_at_ms),
            description: client.description.clone(),
            id: client.id.clone(),
            key_type: "client",
            scopes: client.scopes.clone(),
            tags: client.tags.clone(),
            updated: client.updated_at_ms.map(Timestamp::from_unix_ms),
            user_id: client.creator_id.map(|id| id.to_string()),
            ..Default::default()
        }
    }
}
