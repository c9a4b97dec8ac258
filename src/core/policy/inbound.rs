//! What a node admits, read from the packet filter and the SSH policy that it is sent.

mod networks;
mod reader;
mod source_list;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

use hydrascale_types::tailcfg::{FilterRule, SshPolicy};
use hydrascale_types::{Meter, NodeId};
use ipnet::IpNet;

pub use self::networks::Networks;
use self::networks::routed;
pub use self::reader::InboundReader;
use self::source_list::SourceList;
use crate::explain::Owners;
pub use crate::explain::access::services::Services;
use crate::explain::access::services::short_name;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// Steps that it takes to parse or copy one entry of a rule. A step is about 10 ns, or one byte kept.
const ENTRY_STEPS: usize = 32;

/// Access of each source to each destination other than itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flow {
    /// Sources.
    pub from: End,
    /// Destinations.
    pub to: End,
    /// Ports, SSH users and capabilities.
    pub services: Services,
    /// Condition on the owners of each pair.
    pub owners: Owners,
}

/// Sources or destinations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// Nodes, in ID order.
    pub nodes: Vec<NodeId>,
    /// Addresses, prefixes and ranges, `svc:NAME` and `autogroup:internet`.
    pub networks: Vec<String>,
}

/// Packet filter and SSH policy of one node. The default admits nothing.
#[derive(Default)]
pub struct Inbound {
    /// Addresses of all nodes, sorted.
    addresses: Rc<[IpAddr]>,
    admissions: Vec<Admission>,
    /// Rules of the filter, with their sources taken out.
    filter: Vec<(Rc<SourceList>, FilterRule)>,
    ssh: SshPolicy,
    /// Indexes of the SSH rules, by the addresses of their principals.
    logins: BTreeMap<IpAddr, Vec<usize>>,
}

/// All rules of a filter that open the same services at the same addresses.
struct Admission {
    from: Sources,
    to: AddressSet,
    services: Services,
}

#[derive(Default)]
struct Sources {
    /// Positions in [`Inbound::addresses`].
    nodes: NodeSet,
    /// Addresses behind subnet routers.
    subnets: AddressSet,
}

/// The rules of an [`Inbound`] that name a source. Sources with equal values have equal access.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Matches {
    /// Indexes of the admissions, and whether they match the IPv6 address.
    admissions: Vec<(usize, bool)>,
    logins: BTreeSet<usize>,
}

impl Inbound {
    /// Returns true if both have the same packet filter.
    pub fn has_same_filter(&self, other: &Self) -> bool {
        self.filter == other.filter
    }

    /// Returns true if both have the same SSH policy.
    pub fn has_same_ssh_policy(&self, other: &Self) -> bool {
        self.ssh == other.ssh
    }

    /// Returns the rules that name a node with these addresses.
    pub fn matches(&self, source: &[IpAddr], meter: &Meter) -> Matches {
        let mut matches = Matches::default();
        for address in source {
            let Ok(position) = self.addresses.binary_search(address) else {
                continue;
            };
            let all = self.admissions.iter().enumerate();
            let found = all.filter(|(_, admission)| admission.from.nodes.contains(position));
            matches.admissions.extend(found.map(|(index, _)| (index, address.is_ipv6())));
            matches.logins.extend(self.logins.get(address).into_iter().flatten());
        }
        meter.add(self.admissions.len() + 8 * (matches.admissions.len() + matches.logins.len()));
        matches
    }

    /// Returns the ports and capabilities of a source on the node itself, which has the addresses `own`.
    pub fn on_node(&self, matches: &Matches, own: &[IpAddr], meter: &Meter) -> Services {
        let open = self.matched(matches).filter(|(admission, is_ipv6)| {
            own.iter().any(|ip| ip.is_ipv6() == *is_ipv6 && admission.to.contains(*ip))
        });
        let parts = open.map(|(admission, _)| &admission.services);
        Services::union_of(parts.inspect(|part| meter.add(ENTRY_STEPS + part.ranges())))
    }

    /// Adds to `reached` what a source may use through these routes of the node.
    pub fn behind(
        &self,
        matches: &Matches,
        routes: &BTreeSet<IpNet>,
        reached: &mut Networks,
        meter: &Meter,
    ) {
        let routed = routed(routes);
        for (admission, is_ipv6) in self.matched(matches).take_while(|_| !meter.is_exceeded()) {
            meter.add(admission.to.ranges().len());
            let addresses = admission.to.intersection(&routed).into_family(is_ipv6);
            reached.add(&admission.services, addresses, meter);
        }
    }

    /// Returns the subnets that may connect to the node, if it has these routes for its replies.
    pub fn subnet_sources(
        &self,
        routes: impl Iterator<Item = IpNet>,
        own: &[IpAddr],
        meter: &Meter,
    ) -> Networks {
        let routed = AddressSet::of(routes.filter(|route| route.prefix_len() > 0));
        let mut sources = Networks::default();
        for address in own {
            let answered = routed.clone().into_family(address.is_ipv6());
            let all = self.admissions.iter().take_while(|_| !meter.is_exceeded());
            for Admission { from, services, .. } in all.filter(|open| open.to.contains(*address)) {
                sources.add(services, from.subnets.intersection(&answered), meter);
            }
        }
        sources
    }

    fn matched<'a>(&'a self, matches: &'a Matches) -> impl Iterator<Item = (&'a Admission, bool)> {
        let all = matches.admissions.iter();
        all.filter_map(|(index, is_ipv6)| Some((self.admissions.get(*index)?, *is_ipv6)))
    }

    /// Returns the accepted SSH users. As on the client, the first rule for a user decides.
    pub fn logins(&self, matches: &Matches, meter: &Meter) -> Services {
        let mut decided: BTreeSet<&str> = BTreeSet::new();
        let mut names = BTreeSet::new();
        for rule in matches.logins.iter().filter_map(|index| self.ssh.rules.get(*index)) {
            meter.add(rule.ssh_users.len() * ENTRY_STEPS);
            let only_root_is_open = decided.contains("*");
            for (user, _) in rule.ssh_users.iter().filter(|(_, local)| !local.is_empty()) {
                let is_first =
                    (user == "root" || !only_root_is_open) && decided.insert(user.as_str());
                if let Some(action) =
                    rule.action.as_ref().filter(|action| is_first && !action.reject)
                {
                    let name = if user == "*" { "autogroup:nonroot" } else { user.as_str() };
                    let suffix = if action.accept { "" } else { " (check)" };
                    names.insert(short_name("ssh:", name) + suffix);
                }
            }
        }
        Services::of_names(names)
    }
}
