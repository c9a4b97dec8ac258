//! The part of a node's own reports that netmaps contain. Every peer gets it, so each value has a
//! limit that real clients stay below.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::SocketAddr;

use hydrascale_state::Node;
use hydrascale_types::tailcfg::{Hostinfo, Location, plain};
use ipnet::IpNet;

/// Maximum number of endpoints. Peers send packets to each; they learn further ones from the node.
const ENDPOINTS_MAX: usize = 32;
/// `tailcfg.EndpointLocal`: the address of an interface, of which a host with containers has many.
const LOCAL_ENDPOINT: u8 = 1;
/// Maximum length of the host name in bytes, as in DNS.
const HOSTNAME_BYTES_MAX: usize = 255;
/// Maximum length of the operating system and of each name in a location, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// Maximum number of SSH host keys; clients have three.
const SSH_KEYS_MAX: usize = 4;
/// Maximum length of an SSH host key in bytes: enough for RSA with 8,192 bits.
const SSH_KEY_BYTES_MAX: usize = 1536;
/// Maximum number of advertised routes that are not approved.
const UNAPPROVED_ROUTES_MAX: usize = 16;

/// Returns the endpoints in the order of the node. Of too many, those that are not local come first.
pub(super) fn endpoints(node: &Node) -> Vec<SocketAddr> {
    let mut all = Cow::Borrowed(&node.endpoints[..]);
    if all.len() > ENDPOINTS_MAX {
        all.to_mut().sort_by_key(|endpoint| endpoint.kind == LOCAL_ENDPOINT);
    }
    all.iter().take(ENDPOINTS_MAX).map(|endpoint| endpoint.addr).collect()
}

/// Returns the fields of the Hostinfo that peers need; the others stay private. `ShareeNode` is not
/// among them: with it, a node would hide itself from `tailscale status` on its peers.
pub(super) fn hostinfo(node: &Node) -> Hostinfo {
    let reported = &node.hostinfo;
    let mut protocols = BTreeSet::new();
    let services =
        reported.peer_api.iter().filter(|service| protocols.insert(service.proto.as_str()));
    let keys = reported.ssh_host_keys.iter().filter(|key| key.len() <= SSH_KEY_BYTES_MAX);
    Hostinfo {
        os: shortened(&reported.os, NAME_BYTES_MAX),
        hostname: shortened(&reported.hostname, HOSTNAME_BYTES_MAX),
        services: services.cloned().collect(),
        location: reported.location.as_deref().map(location),
        routable_ips: advertised_routes(node),
        ssh_host_keys: keys.take(SSH_KEYS_MAX).map(|key| plain(key)).collect(),
        app_connector: reported.app_connector,
        ..Default::default()
    }
}

/// Returns the advertised routes that are approved, and the first of the others, each once.
fn advertised_routes(node: &Node) -> Vec<IpNet> {
    let mut seen = BTreeSet::new();
    let mut unapproved = 0;
    let is_sent = |route: &IpNet| {
        let is_approved = node.approved_routes.binary_search(route).is_ok();
        unapproved += usize::from(!is_approved);
        (is_approved || unapproved <= UNAPPROVED_ROUTES_MAX) && seen.insert(*route)
    };
    node.hostinfo.routable_ips.iter().copied().filter(is_sent).collect()
}

fn location(reported: &Location) -> Location {
    Location {
        country: shortened(&reported.country, NAME_BYTES_MAX),
        country_code: shortened(&reported.country_code, NAME_BYTES_MAX),
        city: shortened(&reported.city, NAME_BYTES_MAX),
        city_code: shortened(&reported.city_code, NAME_BYTES_MAX),
        ..*reported
    }
}

fn shortened(text: &str, bytes_max: usize) -> String {
    plain(text.get(..text.floor_char_boundary(bytes_max)).unwrap_or_default())
}
