//! `tailcfg.MapResponse`: one message of a map stream.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    ClientVersion, ControlDialPlan, Debug, DerpMap, DisplayMessage, DnsConfig, FilterRule, Node,
    PeerChange, PingRequest, SshPolicy, UserProfile, is_default,
};
use crate::{NodeId, Timestamp};

/// `tailcfg.MapResponse`. `None` omits a field, which means "unchanged" after the first message of
/// a stream.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MapResponse {
    /// True if the message is only a keep-alive; clients then ignore all node fields.
    #[serde(skip_serializing_if = "is_default")]
    pub keep_alive: bool,
    /// Ping that the client must answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ping_request: Option<PingRequest>,
    /// URL that the client opens in a browser.
    #[serde(rename = "PopBrowserURL", skip_serializing_if = "is_default")]
    pub pop_browser_url: String,
    /// The receiving node itself; required in the first message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<Node>,
    /// DERP regions and relays.
    #[serde(rename = "DERPMap", skip_serializing_if = "Option::is_none")]
    pub derp_map: Option<DerpMap>,
    /// All peers, sorted by ID. An empty list changes nothing in Go, but removes all peers in
    /// tailscale-rs.
    #[serde(skip_serializing_if = "is_default")]
    pub peers: Vec<Node>,
    /// New peers, and changed peers with all their fields, sorted by ID.
    #[serde(skip_serializing_if = "is_default")]
    pub peers_changed: Vec<Node>,
    /// Removed peers.
    #[serde(skip_serializing_if = "is_default")]
    pub peers_removed: Vec<NodeId>,
    /// Changed fields of known peers.
    #[serde(skip_serializing_if = "is_default")]
    pub peers_changed_patch: Vec<PeerChange>,
    /// True sets `LastSeen` of the peer to now, false clears it.
    #[serde(skip_serializing_if = "is_default")]
    pub peer_seen_change: BTreeMap<NodeId, bool>,
    /// New values of `Online` by peer.
    #[serde(skip_serializing_if = "is_default")]
    pub online_change: BTreeMap<NodeId, bool>,
    /// DNS configuration; replaces the previous one.
    #[serde(rename = "DNSConfig", skip_serializing_if = "Option::is_none")]
    pub dns_config: Option<DnsConfig>,
    /// Name of the tailnet; clients use it as the key of their login profiles.
    #[serde(skip_serializing_if = "is_default")]
    pub domain: String,
    /// True if the client must list its services in its Hostinfo.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collect_services: Option<bool>,
    /// Chunk `base` of the packet filter; an empty list blocks all packets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packet_filter: Option<Vec<FilterRule>>,
    /// Named chunks of the packet filter (capver 81); `None` deletes a chunk, `*` means all chunks.
    #[serde(skip_serializing_if = "is_default")]
    pub packet_filters: BTreeMap<String, Option<Vec<FilterRule>>>,
    /// Owners of nodes, sent before or with the first node that refers to them.
    #[serde(skip_serializing_if = "is_default")]
    pub user_profiles: Vec<UserProfile>,
    /// Health problems (before capver 117); an empty list means healthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<Vec<String>>,
    /// Health messages (capver 117); `None` deletes a message, `*` means all messages.
    #[serde(skip_serializing_if = "is_default")]
    pub display_messages: BTreeMap<String, Option<DisplayMessage>>,
    /// Rules for SSH logins to the receiving node.
    #[serde(rename = "SSHPolicy", skip_serializing_if = "Option::is_none")]
    pub ssh_policy: Option<SshPolicy>,
    /// Current time of the control plane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control_time: Option<Timestamp>,
    /// State of tailnet lock.
    #[serde(rename = "TKAInfo", skip_serializing_if = "Option::is_none")]
    pub tka_info: Option<TkaInfo>,
    /// Log ID of the tailnet; flow logs are on if the node has a log ID, too.
    #[serde(rename = "DomainDataPlaneAuditLogID", skip_serializing_if = "is_default")]
    pub domain_data_plane_audit_log_id: String,
    /// Settings for debugging and log upload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub debug: Option<Debug>,
    /// Addresses at which the client reaches the control plane next time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control_dial_plan: Option<ControlDialPlan>,
    /// Information about client updates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_version: Option<ClientVersion>,
}

/// `tailcfg.TKAInfo`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TkaInfo {
    /// Hash of the newest update, base32.
    #[serde(skip_serializing_if = "is_default")]
    pub head: String,
    /// True if tailnet lock was switched off.
    #[serde(skip_serializing_if = "is_default")]
    pub disabled: bool,
}

impl TkaInfo {
    /// Value after which a client requests the disablement secret of its lock.
    pub const DISABLED: Self = Self { head: String::new(), disabled: true };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tailcfg::decode;

    #[test]
    fn a_keep_alive_has_the_exact_bytes_that_clients_remember() {
        let message = MapResponse { keep_alive: true, ..MapResponse::default() };
        assert_eq!(serde_json::to_string(&message).unwrap(), r#"{"KeepAlive":true}"#);
    }

    #[test]
    fn emptiness_that_means_something_is_written() {
        let message = MapResponse {
            packet_filters: [("base".to_owned(), Some(vec![])), ("*".to_owned(), None)].into(),
            health: Some(vec![]),
            collect_services: Some(false),
            dns_config: Some(DnsConfig::default()),
            ..MapResponse::default()
        };
        let json = serde_json::to_string(&message).unwrap();
        assert_eq!(
            json,
            r#"{"DNSConfig":{},"CollectServices":false,"PacketFilters":{"*":null,"base":[]},"Health":[]}"#
        );
        assert_eq!(decode::<MapResponse>(json.as_bytes()).unwrap(), message);
    }

    #[test]
    fn maps_keyed_by_node_have_decimal_text_as_keys() {
        let json = r#"{"OnlineChange":{"7":true}}"#;
        let message: MapResponse = decode(json.as_bytes()).unwrap();
        assert_eq!(message.online_change, [(NodeId(7), true)].into());
        assert_eq!(serde_json::to_string(&message).unwrap(), json);
    }
}
