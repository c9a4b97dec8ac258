//! Tailnet in a form that no version of a database determines. It is the JSON of `export`, whose
//! fields `deploy/HEADSCALE.md` describes. It contains secrets, so it does not implement `Debug`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use hydrascale_core::state::RegisterMethod;
use hydrascale_core::types::{DiscoKey, MachineKey, NodeKey, Timestamp};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::report::Kind;

/// Stored expiry of a pre-auth key that never expires: 9999-01-01.
pub(super) const NEVER: Timestamp = Timestamp::from_unix_ms(253_370_764_800_000);

/// Names of the methods of registration.
pub(super) const METHODS: [(&str, RegisterMethod); 3] = [
    ("authkey", RegisterMethod::AuthKey),
    ("cli", RegisterMethod::Cli),
    ("oidc", RegisterMethod::Oidc),
];

/// Tailnet in the form that is imported and exported.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Document {
    pub(super) format: Format,
    /// Noise key of the server, in the format of headscale's key file.
    pub noise_private_key: Option<String>,
    pub(super) policy: Option<String>,
    pub(super) users: Vec<User>,
    pub(super) nodes: Vec<Node>,
    pub(super) pre_auth_keys: Vec<PreAuthKey>,
    pub(super) api_keys: Vec<ApiKey>,
    pub(super) oauth_clients: Vec<OauthClient>,
    pub(super) oauth_tokens: Vec<OauthToken>,
    /// Data of the tailnet that an export lacks, as sentences.
    #[serde(default)]
    pub omitted: Vec<String>,
    /// Kinds and IDs of damaged rows. A repeated import does not delete their objects.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(ignore, value_type = Object)]
    pub(super) unreadable: BTreeSet<(Kind, u64)>,
}

impl Document {
    /// Returns true if the tailnet has a node.
    pub const fn has_nodes(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Returns a digest of the parts that only headscale changes: not the policy and the tags that
    /// follow from it, because its file stays in use.
    pub fn digest(&self) -> String {
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .map(|it| (it.node_key, it.last_seen))
            .collect();
        let json = serde_json::to_vec(&(&self.users, nodes, &self.pre_auth_keys, &self.api_keys));
        blake3::hash(&json.unwrap_or_default()).to_string()
    }
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = ExportedFormat)]
pub(super) enum Format {
    #[default]
    #[serde(rename = "hydrascale-tailnet/1")]
    V1,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExportedUser)]
pub(super) struct User {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) display_name: String,
    pub(super) email: String,
    pub(super) picture_url: String,
    /// Empty for a local user.
    pub(super) provider_id: String,
    #[schema(value_type = String, format = DateTime)]
    pub(super) created_at: Timestamp,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExportedNode)]
pub(super) struct Node {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) hostname: String,
    #[schema(value_type = String)]
    pub(super) machine_key: MachineKey,
    #[schema(value_type = String)]
    pub(super) node_key: NodeKey,
    #[schema(value_type = Option<String>)]
    pub(super) disco_key: Option<DiscoKey>,
    pub(super) user_id: Option<u64>,
    pub(super) tags: BTreeSet<String>,
    #[schema(value_type = Option<String>)]
    pub(super) ipv4: Option<Ipv4Addr>,
    #[schema(value_type = Option<String>)]
    pub(super) ipv6: Option<Ipv6Addr>,
    #[schema(value_type = Vec<String>)]
    pub(super) approved_routes: BTreeSet<IpNet>,
    #[schema(value_type = Vec<String>)]
    pub(super) endpoints: Vec<SocketAddr>,
    /// JSON text of `tailcfg.Hostinfo`.
    pub(super) hostinfo: String,
    pub(super) register_method: String,
    pub(super) pre_auth_key_id: Option<u64>,
    pub(super) ephemeral: bool,
    #[schema(value_type = String, format = DateTime)]
    pub(super) created_at: Timestamp,
    #[schema(value_type = Option<String>, format = DateTime)]
    pub(super) last_seen: Option<Timestamp>,
    #[schema(value_type = Option<String>, format = DateTime)]
    pub(super) expires_at: Option<Timestamp>,
}

impl Node {
    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.ipv4
            .map(IpAddr::V4)
            .into_iter()
            .chain(self.ipv6.map(IpAddr::V6))
    }

    pub(super) fn subject(&self) -> String {
        format!("node {} ({})", self.id, self.name)
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExportedPreAuthKey)]
pub(super) struct PreAuthKey {
    pub(super) id: u64,
    pub(super) prefix: String,
    pub(super) hash: Option<String>,
    /// The whole key, if headscale stored it without a hash.
    pub(super) plaintext: Option<String>,
    pub(super) user_id: Option<u64>,
    pub(super) tags: BTreeSet<String>,
    pub(super) description: String,
    pub(super) reusable: bool,
    pub(super) ephemeral: bool,
    pub(super) used: bool,
    #[schema(value_type = String, format = DateTime)]
    pub(super) created_at: Timestamp,
    #[schema(value_type = Option<String>, format = DateTime)]
    pub(super) expires_at: Option<Timestamp>,
    #[schema(value_type = Option<String>, format = DateTime)]
    pub(super) revoked_at: Option<Timestamp>,
}

/// Returns the label under which the plaintext of a pre-auth key is encrypted.
pub(super) fn plaintext_label(prefix: &str) -> String {
    format!("imported pre-auth key {prefix}")
}

#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExportedApiKey)]
pub(super) struct ApiKey {
    pub(super) id: u64,
    pub(super) prefix: String,
    pub(super) hash: String,
    pub(super) user_id: Option<u64>,
    #[schema(value_type = String, format = DateTime)]
    pub(super) created_at: Timestamp,
    #[schema(value_type = Option<String>, format = DateTime)]
    pub(super) expires_at: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExportedOauthClient)]
pub(super) struct OauthClient {
    pub(super) id: String,
    pub(super) hash: String,
    pub(super) scopes: Vec<String>,
    pub(super) tags: BTreeSet<String>,
    pub(super) description: String,
    pub(super) user_id: Option<u64>,
    #[schema(value_type = String, format = DateTime)]
    pub(super) created_at: Timestamp,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ExportedOauthToken)]
pub(super) struct OauthToken {
    pub(super) prefix: String,
    pub(super) hash: String,
    pub(super) client_id: String,
    pub(super) scopes: Vec<String>,
    pub(super) tags: BTreeSet<String>,
    #[schema(value_type = String, format = DateTime)]
    pub(super) expires_at: Timestamp,
}
