//! Tailscale's Rust client, which refuses a whole message for one value that the Go client accepts.

use std::net::IpAddr;

use hydrascale_types::tailcfg::{DerpMap, needs_escape};

/// Returns a DERP map without escapes, whether its texts come from the policy, the configuration or
/// another server.
pub(super) fn for_all_clients(mut map: DerpMap) -> DerpMap {
    let make_plain = |text: &mut String| text.retain(|c| !needs_escape(c));
    for region in map.regions.iter_mut().flat_map(|it| it.values_mut()) {
        make_plain(&mut region.region_code);
        make_plain(&mut region.region_name);
        for relay in &mut region.nodes {
            // Clients find a relay by its name, which must stay unique.
            if relay.name.contains(needs_escape) {
                relay.name = blake3::hash(relay.name.as_bytes()).to_string();
            }
            make_plain(&mut relay.host_name);
            make_plain(&mut relay.cert_name);
            make_plain(&mut relay.ipv4);
            make_plain(&mut relay.ipv6);
            if relay.stun_test_ip.parse::<IpAddr>().is_err() {
                relay.stun_test_ip.clear();
            }
        }
    }
    map
}
