//! Tailscale's Rust client, which refuses a whole message for one value that the Go client accepts.

use std::fmt;
use std::net::IpAddr;

use hydrascale_netmap_config::rust_client_takes_resolver;
use hydrascale_state::Node;
use hydrascale_types::tailcfg::{DerpMap, needs_escape};
use hydrascale_types::{NodeId, Timestamp};

use super::NetmapInput;
use crate::dns::DnsConfig;

/// Value in a netmap that the Rust client refuses, and that has no other form for the Go client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RefusedValue {
    /// The node has the attribute `disable-ipv4`.
    HiddenAddress(NodeId),
    /// The node has an address of only one family.
    MissingAddress(NodeId),
    /// The address of this resolver has a zone.
    Resolver(String),
}

impl fmt::Display for RefusedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HiddenAddress(id) => {
                write!(f, "node {id} has the attribute disable-ipv4: remove the attribute")
            }
            Self::MissingAddress(id) => write!(
                f,
                "node {id} has only one address: set prefixes.v4 and prefixes.v6, and run \
                 `nodes backfillips`"
            ),
            Self::Resolver(address) => {
                write!(f, "the resolver {address} has a zone: use an address without one")
            }
        }
    }
}

impl NetmapInput {
    /// Returns the nodes that run the Rust client and cannot decode their netmap, with a reason.
    pub fn refused_netmaps<'a>(
        &'a self,
        config: &'a DnsConfig,
    ) -> impl Iterator<Item = (&'a Node, RefusedValue)> {
        let nodes = self.state.nodes().map(|node| &**node);
        let clients = Vec::from_iter(nodes.filter(|node| node.hostinfo.is_rust_client));
        let with_one_address = match clients.is_empty() {
            true => Vec::new(),
            false => self.nodes_with_one_address(),
        };
        clients.into_iter().filter_map(move |viewer| {
            let known = with_one_address
                .iter()
                .find(|(id, _)| *id == viewer.id || self.engine.sees(viewer.id, *id));
            let value = known.map(|(_, value)| value.clone());
            Some((viewer, value.or_else(|| self.refused_resolver(config, viewer))?))
        })
    }

    fn nodes_with_one_address(&self) -> Vec<(NodeId, RefusedValue)> {
        let found = self.state.nodes().filter_map(|node| {
            let id = node.id;
            if node.ipv4.is_none() || node.ipv6.is_none() {
                return Some((id, RefusedValue::MissingAddress(id)));
            }
            let is_hidden = self.engine.hides_ipv4(id);
            is_hidden.then_some((id, RefusedValue::HiddenAddress(id)))
        });
        found.collect()
    }

    fn refused_resolver(&self, config: &DnsConfig, viewer: &Node) -> Option<RefusedValue> {
        let now = self.state.effective_now(Timestamp::default());
        let dns = self.dns_config(config, viewer, &self.engine.attributes(viewer.id), now);
        let split = dns.routes.into_iter().flatten().flat_map(|(_, resolvers)| resolvers);
        let all = dns.resolvers.into_iter().chain(dns.fallback_resolvers);
        let mut addresses = all.chain(split).map(|resolver| resolver.addr);
        let refused = addresses.find(|address| !rust_client_takes_resolver(address));
        refused.map(RefusedValue::Resolver)
    }
}

/// Returns a DERP map without escapes, whether its texts come from the policy, the configuration or
/// another server.
pub(super) fn for_all_clients(mut map: DerpMap) -> DerpMap {
    let make_plain = |text: &mut String| text.retain(|c| !needs_escape(c));
    for region in map.regions.iter_mut().flat_map(|regions| regions.values_mut()) {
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
