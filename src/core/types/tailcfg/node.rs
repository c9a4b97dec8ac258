//! `tailcfg.Node` and `tailcfg.PeerChange`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Base64, Hostinfo, PreciseTime, Resolver, absent, is_default};
use crate::{DiscoKey, MachineKey, NodeId, NodeKey, RegionId, Timestamp, UserId};

/// Node capability to its values (`tailcfg.NodeCapMap`).
pub type CapMap = BTreeMap<String, Vec<Value>>;

/// `tailcfg.Node`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    /// Numeric ID, never reused.
    #[serde(rename = "ID")]
    pub id: NodeId,
    /// Opaque, stable ID: the decimal form of `id`.
    #[serde(rename = "StableID")]
    pub stable_id: String,
    /// ID of the tailnet (capver 148); only the node itself gets it.
    #[serde(rename = "StableTailnetID", skip_serializing_if = "Option::is_none")]
    pub stable_tailnet_id: Option<String>,
    /// Fully qualified name with its trailing dot; the part after the first label is the MagicDNS
    /// suffix.
    pub name: String,
    /// Owner; a pseudo user for tagged nodes.
    pub user: UserId,
    /// User who shared the node with this tailnet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sharer: Option<UserId>,
    /// WireGuard key.
    pub key: NodeKey,
    /// Time at which the WireGuard key expires; absent means never.
    #[serde(with = "absent", skip_serializing_if = "Option::is_none")]
    pub key_expiry: Option<Timestamp>,
    /// Tailnet-lock signature of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_signature: Option<Base64>,
    /// Noise key; only the node itself gets it.
    #[serde(with = "absent", skip_serializing_if = "Option::is_none")]
    pub machine: Option<MachineKey>,
    /// Path discovery key; without it, the node is reached only through relays.
    #[serde(with = "absent", skip_serializing_if = "Option::is_none")]
    pub disco_key: Option<DiscoKey>,
    /// Own addresses, IPv4 first. tailscale-rs accepts two or an absent list, but no empty one.
    #[serde(skip_serializing_if = "is_default")]
    pub addresses: Vec<IpNet>,
    /// Prefixes routed to and accepted from the node; absent means `addresses` (capver 112).
    #[serde(rename = "AllowedIPs", skip_serializing_if = "Option::is_none")]
    pub allowed_ips: Option<Vec<IpNet>>,
    /// Endpoints at which peers try to reach the node directly; in a delta, `Some([])` clears them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Vec<SocketAddr>>,
    /// Home region (capver 111); 0 means none.
    #[serde(rename = "HomeDERP", skip_serializing_if = "is_default")]
    pub home_derp: RegionId,
    /// Description of the client, reduced for peers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostinfo: Option<Hostinfo>,
    /// Time of the first registration.
    #[serde(with = "absent", skip_serializing_if = "Option::is_none")]
    pub created: Option<PreciseTime>,
    /// Capability version of the node's client.
    #[serde(skip_serializing_if = "is_default")]
    pub cap: u16,
    /// Tags in the form `tag:…`.
    #[serde(skip_serializing_if = "is_default")]
    pub tags: Vec<String>,
    /// Subnet routes for which the node is primary, without exit routes.
    #[serde(skip_serializing_if = "is_default")]
    pub primary_routes: Vec<IpNet>,
    /// Time of the last contact; present only while the node is offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Timestamp>,
    /// True if the node is connected to the control plane; absent means unknown. Clients ignore a
    /// change from absent, so it is always sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub online: Option<bool>,
    /// True if the node can use the tailnet.
    #[serde(skip_serializing_if = "is_default")]
    pub machine_authorized: bool,
    /// Node capabilities; every message that contains the node contains all of them.
    #[serde(skip_serializing_if = "is_default")]
    pub cap_map: CapMap,
    /// True if the peer is used only for its peer API and not checked by tailnet lock.
    #[serde(rename = "UnsignedPeerAPIOnly", skip_serializing_if = "is_default")]
    pub unsigned_peer_api_only: bool,
    /// Log ID of the node; flow logs are on if the tailnet has a log ID, too.
    #[serde(rename = "DataPlaneAuditLogID", skip_serializing_if = "is_default")]
    pub data_plane_audit_log_id: String,
    /// True if the key has expired.
    #[serde(skip_serializing_if = "is_default")]
    pub expired: bool,
    /// IPv4 address under which this peer sees the receiving node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub self_node_v4_masq_addr_for_this_peer: Option<IpAddr>,
    /// IPv6 address under which this peer sees the receiving node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub self_node_v6_masq_addr_for_this_peer: Option<IpAddr>,
    /// True for a plain WireGuard peer, which runs no Tailscale client.
    #[serde(skip_serializing_if = "is_default")]
    pub is_wire_guard_only: bool,
    /// True if the peer accepts connections but cannot initiate them.
    #[serde(skip_serializing_if = "is_default")]
    pub is_jailed: bool,
    /// Resolvers of a plain WireGuard exit node.
    #[serde(rename = "ExitNodeDNSResolvers", skip_serializing_if = "is_default")]
    pub exit_node_dns_resolvers: Vec<Resolver>,
}

/// `tailcfg.PeerChange`: the fields of a known peer that changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PeerChange {
    /// Node that changed; never 0.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// New home region; 0 means unchanged.
    #[serde(rename = "DERPRegion", skip_serializing_if = "is_default")]
    pub derp_region: RegionId,
    /// New capability version; 0 means unchanged.
    #[serde(skip_serializing_if = "is_default")]
    pub cap: u16,
    /// New capabilities; replace all previous ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cap_map: Option<CapMap>,
    /// New endpoints; replace all previous ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Vec<SocketAddr>>,
    /// New WireGuard key.
    #[serde(with = "absent", skip_serializing_if = "Option::is_none")]
    pub key: Option<NodeKey>,
    /// New signature of the key; an empty one clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_signature: Option<Base64>,
    /// New path discovery key.
    #[serde(with = "absent", skip_serializing_if = "Option::is_none")]
    pub disco_key: Option<DiscoKey>,
    /// True if the node is now connected to the control plane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub online: Option<bool>,
    /// Time at which the node went offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Timestamp>,
    /// New expiry of the key; [`Timestamp::GO_ZERO`] means never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_expiry: Option<Timestamp>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tailcfg::decode;

    #[test]
    fn a_node_of_the_reference_round_trips() {
        let json = format!(
            r#"{{"ID":1,"StableID":"1","Name":"laptop.example.net.","User":1,"Key":"nodekey:{key}","Machine":"mkey:{key}","DiscoKey":"discokey:{key}","Addresses":["100.64.0.1/32","fd7a:115c:a1e0::1/128"],"AllowedIPs":["100.64.0.1/32","fd7a:115c:a1e0::1/128"],"Endpoints":["192.0.2.1:41641","[2001:db8::1]:41641"],"HomeDERP":900,"Created":"2026-11-20T10:00:00Z","Cap":145,"Online":true,"MachineAuthorized":true,"CapMap":{{"default-auto-update":[false],"https://tailscale.com/cap/ssh":[]}}}}"#,
            key = "1".repeat(64)
        );
        let node: Node = decode(json.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string(&node).unwrap(), json);
    }

    #[test]
    fn an_empty_list_of_endpoints_is_written_and_an_absent_one_is_not() {
        let change =
            PeerChange { node_id: NodeId(2), endpoints: Some(vec![]), ..Default::default() };
        assert_eq!(serde_json::to_string(&change).unwrap(), r#"{"NodeID":2,"Endpoints":[]}"#);
    }

    #[test]
    fn a_patch_to_no_expiry_is_the_zero_time() {
        let change = PeerChange {
            node_id: NodeId(2),
            key_expiry: Some(Timestamp::GO_ZERO),
            ..Default::default()
        };
        let json = serde_json::to_string(&change).unwrap();
        assert_eq!(json, r#"{"NodeID":2,"KeyExpiry":"0001-01-01T00:00:00Z"}"#);
        assert_eq!(decode::<PeerChange>(json.as_bytes()).unwrap(), change);
    }
}
