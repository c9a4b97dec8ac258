//! Input of netmaps: a state and the data derived from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_policy::{Engine, LockedOut};
use hydrascale_state::{Change, Node, RegionalRoutes, RouteTable, State};
use hydrascale_types::tailcfg::{self, CapMap, DerpMap, FilterRule, SshPolicy, SshRule};
use hydrascale_types::{NodeId, Timestamp};
use ipnet::IpNet;

use super::connectors::Connectors;
use super::rust_client::for_all_clients;
use super::service_routes::ServiceRoutes;
use crate::dns::{Aliases, DnsConfig, add_services, dns_config, profiles_of};

/// State with the derived data that all netmaps need. Cloning is cheap.
#[derive(Clone)]
pub struct NetmapInput {
    /// Raft log index of [`Self::state`].
    pub index: u64,
    /// Number of times that this replica has changed the state without a log entry
    /// ([`State::with_paths`], [`State::without_expired_access`]).
    pub revision: u64,
    /// State of the tailnet.
    pub state: Arc<State>,
    /// Policy engine for the nodes of the state.
    pub engine: Arc<Engine>,
    routes: Arc<RouteTable>,
    /// App connectors of the tailnet.
    pub connectors: Connectors,
    pub(super) aliases: Arc<Aliases>,
    /// Hosts of the services.
    pub services: Arc<ServiceRoutes>,
    /// Nodes that Tailnet Lock excludes.
    pub locked_out: Arc<LockedOut>,
}

impl std::fmt::Debug for NetmapInput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut input = f.debug_struct("NetmapInput");
        input.field("index", &self.index).finish_non_exhaustive()
    }
}

impl NetmapInput {
    /// Computes the derived data of a state.
    pub fn of(index: u64, state: Arc<State>) -> Self {
        let engine = Arc::new(Engine::of(&state));
        Self {
            index,
            revision: 0,
            connectors: Connectors::of(&state, &engine),
            aliases: Arc::new(Aliases::of(&state)),
            services: Arc::new(ServiceRoutes::of(&state, &engine)),
            locked_out: Arc::new(LockedOut::of(&state)),
            engine,
            routes: Arc::new(RouteTable::of(&state)),
            state,
        }
    }

    /// Returns the input of a later state, and the change with its consequences added: nodes whose
    /// routes moved, and a new DERP map.
    pub fn follow(&self, index: u64, state: Arc<State>, mut change: Change) -> (Self, Change) {
        let mut routes = Arc::clone(&self.routes);
        if RouteTable::concerns(&state, &change) {
            Arc::make_mut(&mut routes).follow(&state, &mut change);
        }
        let engine = self.engine.follow(&state, &change);
        change.derp_map |= self.engine.document().derp_map != engine.document().derp_map;
        let next = Self {
            index,
            revision: self.revision,
            connectors: self.connectors.follow(&state, &engine, &change),
            aliases: self.aliases.follow(&state, &change),
            services: self.services.follow(&state, &engine, &change),
            locked_out: self.locked_out.follow(&state, &change),
            engine,
            routes,
            state,
        };
        (next, change)
    }

    /// Returns true if both inputs share their engine and have equal routes, connectors, hosts of
    /// services and locked-out nodes. Only inputs that follow the same one share an engine.
    pub fn has_same_rules(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.engine, &other.engine)
            && self.routes == other.routes
            && self.connectors == other.connectors
            && self.services == other.services
            && self.locked_out == other.locked_out
    }

    /// Returns a number that grows from each input of a replica to the next one.
    pub const fn version(&self) -> u64 {
        self.index.saturating_add(self.revision)
    }

    /// Returns the DERP map: the regions of the state, with the additions and omissions of the
    /// policy.
    pub fn derp_map(&self) -> DerpMap {
        for_all_clients(self.merged_derp_map())
    }

    fn merged_derp_map(&self) -> DerpMap {
        let Some(of_policy) = &self.engine.document().derp_map else {
            return self.state.derp_map();
        };
        let is_replaced = |id| of_policy.regions.contains_key(&id);
        let mut map = self.state.derp_map_hiding(is_replaced);
        of_policy.merge_into(&mut map);
        map
    }

    /// Returns the peers that a viewer sees, in ID order.
    pub fn peers<'a>(&'a self, viewer: &Node) -> impl Iterator<Item = &'a Node> {
        let peers = self.engine.peers(viewer.id);
        peers.filter_map(|id| self.state.node(id).map(|node| &**node))
    }

    /// Returns the DNS configuration of a viewer with these attributes, including the domains of app
    /// connectors, the names of services and the aliases.
    pub fn dns_config(
        &self,
        config: &DnsConfig,
        viewer: &Node,
        attributes: &CapMap,
        now: Timestamp,
    ) -> tailcfg::DnsConfig {
        let profiles = profiles_of(&self.state, &self.engine, viewer);
        let mut dns = dns_config(config, &self.state, viewer, attributes, &profiles, now);
        if let Some(routes) = &mut dns.routes {
            routes.extend(self.connectors.dns_routes(&self.state, &self.engine, viewer.id));
        }
        if viewer.has_access(now) {
            let known = self.engine.services_known_to(viewer.id);
            let hosted = self.engine.services_hosted_by(viewer.id);
            add_services(&mut dns, config, known, hosted);
            let aliases = self.aliases.records(&self.engine, viewer, attributes);
            dns.extra_records.extend(aliases);
        }
        dns
    }

    /// Returns the packet filter of a node, including the rules for DNS queries to an app connector
    /// and for the ingresses of Funnel.
    pub fn filter(&self, id: NodeId) -> Vec<FilterRule> {
        self.complete_filter(id, self.engine.filter(id))
    }

    /// Turns the filter of the policy engine into that of the netmap.
    pub fn complete_filter(&self, id: NodeId, mut filter: Vec<FilterRule>) -> Vec<FilterRule> {
        if self.connectors.contains(id) {
            filter.extend(self.engine.query_rule(id));
        }
        self.engine.exclude_service_sources(&mut filter);
        let mut complete = self.engine.admit_ingresses(id, filter);
        self.locked_out.exclude_from_filter(&mut complete);
        complete
    }

    /// Returns true if a packet filter of the message was too large to exclude all locked-out nodes.
    pub fn admits_locked_out(&self, message: &tailcfg::MapResponse) -> bool {
        let mut filters = message.packet_filters.values().flatten();
        filters.any(|filter| self.locked_out.is_admitted_by(filter))
    }

    /// Returns the SSH policy that a node gets if it runs Tailscale SSH.
    pub fn ssh_server_policy(&self, id: NodeId) -> SshPolicy {
        let mut policy = self.engine.ssh_policy(id);
        self.locked_out.exclude_from_ssh_policy(&mut policy);
        policy
    }

    /// Returns true if the node runs Tailscale SSH; only then does its client report host keys.
    pub fn runs_ssh(&self, id: NodeId) -> bool {
        let node = self.state.node(id);
        node.is_some_and(|node| !node.hostinfo.ssh_host_keys.is_empty())
    }

    /// Returns the SSH policy of a node. Without an SSH server it allows nothing, because each change
    /// of it makes the client rebuild its netmap. A destination of a rule then gets one rule that
    /// matches no login: without any, `tailscale up --ssh` warns that the policy allows no access.
    pub fn ssh_policy(&self, id: NodeId) -> SshPolicy {
        if self.runs_ssh(id) {
            return self.ssh_server_policy(id);
        }
        let placeholder = self.engine.is_ssh_destination(id).then(SshRule::default);
        SshPolicy { rules: placeholder.into_iter().collect() }
    }

    /// Returns the subnet routes for which the node is primary in some region, sorted.
    pub fn primary(&self, id: NodeId) -> &[IpNet] {
        self.routes.primary(id)
    }

    /// Returns the routes that depend on the region of the viewer.
    pub fn regional(&self) -> &Arc<RegionalRoutes> {
        self.routes.regional()
    }

    /// Returns the routes that a viewer can use through a peer, including the addresses of services.
    pub fn routes(&self, viewer: NodeId, peer: NodeId) -> BTreeSet<IpNet> {
        let mut routes = self.subnet_routes(viewer, peer);
        routes.extend(self.service_routes(viewer, peer));
        routes
    }
}
