//! Effects in the form that the API sends. Each entry has a `text` for people beside its fields.

use hydrascale_policy::explain::Owners;
use serde::{Deserialize, Serialize};

/// Effects of a change, as far as one caller may read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effects {
    /// Reasons to ask before the change is made; empty for a routine change.
    pub risks: Vec<Risk>,
    /// Access that exists only after the change, the widest first.
    pub gained: Listing<AccessChange>,
    /// Access that exists only before the change, the widest first.
    pub lost: Listing<AccessChange>,
    /// Access and roles that can be obtained only after the change.
    pub potential: Listing<Potential>,
    /// Routes, services and DNS names that get other hosts.
    pub hosts: Listing<HostChange>,
    /// Nodes that are added or removed, or change their owner or status. The response of an undo lists
    /// those that return.
    pub nodes: Listing<NodeEffect>,
    /// Parts of netmaps that change.
    pub netmaps: Listing<NetmapChange>,
    /// True if the comparison stopped at its limit, so that effects can be missing.
    pub incomplete: bool,
    /// True if the caller may not read all kinds of effects, whether or not there are any.
    pub filtered: bool,
    /// Hash of the readable effects, including the entries that the lists leave out.
    pub fingerprint: String,
}

impl Effects {
    /// Returns true if a person should confirm the change.
    pub const fn is_risky(&self) -> bool {
        !self.risks.is_empty()
    }

    /// Returns true if the change has no effect that the caller may read.
    pub fn is_empty(&self) -> bool {
        !self.is_risky() && self.sections().is_empty()
    }

    /// Returns the title and the texts of each list that has entries.
    pub fn sections(&self) -> Vec<(&'static str, Listing<&str>)> {
        let all = [
            ("Gained access", self.gained.texts(|entry| &entry.text)),
            ("Lost access", self.lost.texts(|entry| &entry.text)),
            ("Could gain access", self.potential.texts(|entry| &entry.text)),
            ("Routes, services and names", self.hosts.texts(|entry| &entry.text)),
            ("Nodes", self.nodes.texts(|entry| &entry.text)),
            ("Sent to clients", self.netmaps.texts(|entry| &entry.text)),
        ];
        all.into_iter().filter(|(_, texts)| texts.total > 0).collect()
    }
}

/// The first entries of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing<T> {
    /// Entries that are shown.
    pub items: Vec<T>,
    /// Number of all entries.
    pub total: usize,
}

impl<T> Default for Listing<T> {
    fn default() -> Self {
        Self { items: Vec::new(), total: 0 }
    }
}

impl<T> Listing<T> {
    /// Takes up to `max` entries.
    pub fn of(all: impl ExactSizeIterator<Item = T>, max: usize) -> Self {
        Self { total: all.len(), items: all.take(max).collect() }
    }

    fn texts(&self, text: fn(&T) -> &String) -> Listing<&str> {
        let items = self.items.iter().map(|item| text(item).as_str()).collect();
        Listing { items, total: self.total }
    }
}

/// Reason to ask before a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    /// Stable name, such as `last_host`. Later versions add codes.
    pub code: String,
    /// Description.
    pub text: String,
}

/// Access of each source to each destination other than itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessChange {
    /// Sources.
    pub from: Ends,
    /// Destinations.
    pub to: Ends,
    /// Ports as in the `ip` of a grant, `ssh:USER` and `app:NAME VALUE`.
    pub permits: Listing<String>,
    /// Condition on the owners of each pair.
    pub owners: Owners,
    /// Description.
    pub text: String,
}

/// Sources or destinations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    /// Users and tags of the nodes.
    pub owners: Listing<String>,
    /// Names of the nodes.
    pub nodes: Listing<String>,
    /// Addresses behind routers, `svc:NAME` and `autogroup:internet`.
    pub networks: Listing<String>,
}

/// Something that users or tagged nodes can obtain without another change of the policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Potential {
    /// `request`, `approval`, `tag`, `route`, `service`, `first_node`, `ssh` or `rule`.
    pub means: String,
    /// Group, tag, prefix or service; empty for `first_node`, `ssh` and `rule`.
    pub subject: String,
    /// Users and tags.
    pub who: Listing<String>,
    /// Destinations that they would gain, each with its ports.
    pub access: Listing<String>,
    /// Description.
    pub text: String,
}

/// Change of the nodes that serve a route, a service or a DNS name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostChange {
    /// `last_host`, `last_online_host`, `expiring`, `takeover`, `first_host` or `other_hosts`.
    pub change: String,
    /// Prefix, `svc:NAME`, DNS name or `name server ADDRESS`.
    pub subject: String,
    /// Names of the hosts before the change.
    pub before: Listing<String>,
    /// Names of the hosts after the change.
    pub after: Listing<String>,
    /// Description.
    pub text: String,
}

/// Change of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEffect {
    /// `owner_lost`, `published`, `removed`, `disabled`, `added`, `enabled`,
    /// `owner_changed`, `renamed` or `unpublished`.
    pub change: String,
    /// Name of the node.
    pub node: String,
    /// Description.
    pub text: String,
}

/// Similar parts of a netmap that change for some nodes, or in their entries at their peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetmapChange {
    /// Such as `packet filter`, `DNS setting Resolvers` or `attribute funnel`.
    pub parts: Listing<String>,
    /// Names of the nodes.
    pub nodes: Listing<String>,
    /// Description.
    pub text: String,
}
