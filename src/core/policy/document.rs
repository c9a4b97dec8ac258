//! A policy file as plain data: decoded, and validated against itself and the tailnet's users.
//!
//! This module does not use nodes; other modules resolve the rules to nodes.

mod attrs;
mod capabilities;
mod decode;
mod derp;
mod derp_regions;
mod derp_source;
mod names;
mod notes;
mod parse;
mod posture;
mod rules;
mod selectors;
mod ssh;
mod tests_section;
mod unsupported;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hydrascale_syntax::{PolicyError, PolicyErrors, Position};
use ipnet::IpNet;

#[cfg(test)]
pub(super) use self::capabilities::DOCUMENTED_CAPS;
pub use self::derp_regions::DerpRegions;
pub use self::derp_source::parse_derp_source;
pub(super) use self::names::tag_warning;
pub use self::notes::check_level;
pub(super) use self::ssh::localpart_domain;
use hydrascale_types::tailcfg::PortRange;

use super::posture::{Attributes, Posture};
use super::selector::{LocatedSelector, Selector, SelectorError};
use crate::funnel::IngressTags;
use crate::sets::address_set::AddressSet;

/// String with its position in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct Text {
    /// Position of the first character.
    pub at: Position,
    /// Content; surrounding white space is removed where Tailscale ignores it.
    pub text: String,
}

/// A decoded policy file.
#[derive(Clone, Debug, Default)]
pub struct Document {
    /// First note that version 0.2.0 cannot parse; see [`check_level`].
    first_new_note: Option<Position>,
    /// Groups, hosts, tags, ipsets and postures that rules refer to by name.
    pub names: Names,
    /// `acls`. Absent and empty differ: without `acls` and `grants` everything is allowed.
    pub acls: Option<Vec<Acl>>,
    /// `grants`. Absent and empty differ as for `acls`.
    pub grants: Option<Vec<Grant>>,
    /// `ssh`; absent: no SSH login is allowed.
    pub ssh: Option<Vec<SshRule>>,
    /// Routes that are approved automatically.
    pub auto_approvers: AutoApprovers,
    /// Node attributes.
    pub node_attrs: Vec<NodeAttr>,
    /// Tags that `nodeAttrs` makes ingresses of Funnel.
    pub(super) ingress_tags: IngressTags,
    /// Connections that must, or must not, be allowed.
    pub tests: Vec<Test>,
    /// SSH logins that must, or must not, be allowed.
    pub ssh_tests: Vec<SshTest>,
    /// True if every node uses a random port (`randomize-client-port`).
    pub randomize_client_port: bool,
    /// True if no node has an IPv4 address (`disable-ipv4`).
    pub disable_ipv4: bool,
    /// True if macOS clients install one route for all of 100.64.0.0/10, false if they do not;
    /// absent: the client decides.
    pub one_cgnat_route: Option<bool>,
    /// DERP regions that the policy adds or removes.
    pub derp_map: Option<DerpRegions>,
    /// Values in `derpMap` that clients cannot use, and that are left out. They are errors only in a
    /// new policy.
    pub invalid_relays: PolicyErrors,
    /// Position of `derpMap`.
    pub(super) derp_map_at: Position,
    /// Postures for rules that name none; every source must meet one of them.
    pub default_src_posture: Arc<[String]>,
    /// True for a policy of headscale 0.22 or earlier (YAML), in which tags need no owners.
    pub(super) is_legacy: bool,
    /// Length of the text.
    pub(super) text_bytes: usize,
    /// Warnings that depend only on the text: parts that were left out, names that cannot work.
    pub(super) warnings: Vec<PolicyError>,
    /// True if any rule uses device postures.
    uses_postures: bool,
}

impl Document {
    /// Returns true if the file has `tests` or `sshTests`.
    pub(super) const fn has_tests(&self) -> bool {
        !self.tests.is_empty() || !self.ssh_tests.is_empty()
    }

    /// Returns the selectors of all sections that give or limit access.
    pub(super) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.located_selectors().map(|located| &located.selector)
    }

    /// Returns [`Self::selectors`] with their positions.
    pub(super) fn located_selectors(&self) -> impl Iterator<Item = &LocatedSelector> {
        self.selectors_by_section().map(|(_, located)| located)
    }

    /// Returns [`Self::located_selectors`] with the names of their sections.
    pub(super) fn selectors_by_section(
        &self,
    ) -> impl Iterator<Item = (&'static str, &LocatedSelector)> {
        let within = |section: &'static str| move |located| (section, located);
        let acls = self
            .acls
            .iter()
            .flatten()
            .flat_map(|acl| acl.src.iter().chain(acl.dst.iter().map(|(dst, _)| dst)));
        let grants =
            self.grants.iter().flatten().flat_map(|grant| grant.src.iter().chain(&grant.dst));
        let ssh = self.ssh.iter().flatten().flat_map(|rule| rule.src.iter().chain(&rule.dst));
        let automatic = &self.auto_approvers;
        let approvers = (automatic.routes.iter().flat_map(|(_, owners)| owners))
            .chain(&automatic.exit_node)
            .chain(automatic.services.iter().flat_map(|(_, owners)| owners));
        acls.map(within("acls"))
            .chain(grants.map(within("grants")))
            .chain(ssh.map(within("ssh")))
            .chain(self.node_attrs.iter().flat_map(|entry| &entry.target).map(within("nodeAttrs")))
            .chain(self.names.tag_owners.values().flatten().map(within("tagOwners")))
            .chain(approvers.map(within("autoApprovers")))
    }
}

/// Named items of a policy: `groups`, `hosts`, `tagOwners`, `ipsets` and `postures`.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// Users by group name (`group:…`).
    pub groups: BTreeMap<String, Vec<Text>>,
    /// Line of each group's definition.
    pub(super) group_lines: BTreeMap<String, u32>,
    /// Address or CIDR by host name.
    pub hosts: BTreeMap<String, IpNet>,
    /// Owners by tag (`tag:…`).
    pub tag_owners: BTreeMap<String, Vec<LocatedSelector>>,
    /// Addresses by ipset name (`ipset:…`).
    pub(super) ipsets: BTreeMap<String, AddressSet>,
    /// Names of the ipsets that contain the internet, or what remains of it after removals.
    pub(super) internet_ipsets: BTreeSet<String>,
    /// Conditions by posture name (`posture:…`).
    pub postures: BTreeMap<String, Posture>,
    /// True if one of them has a message.
    pub has_posture_alerts: bool,
}

/// A rule of `acls`.
#[derive(Clone, Debug)]
pub struct Acl {
    /// Position of the rule.
    pub at: Position,
    /// IP protocol number; absent: TCP, UDP, ICMP and ICMPv6.
    pub protocol: Option<u8>,
    /// Sources.
    pub src: Vec<LocatedSelector>,
    /// Postures of which a source must meet one; empty: no condition.
    pub src_posture: Arc<[String]>,
    /// Destinations with their ports.
    pub dst: Vec<(LocatedSelector, Vec<PortRange>)>,
}

/// A rule of `grants`.
#[derive(Clone, Debug)]
pub struct Grant {
    /// Position of the rule.
    pub at: Position,
    /// Sources.
    pub src: Vec<LocatedSelector>,
    /// Postures of which a source must meet one; empty: no condition.
    pub src_posture: Arc<[String]>,
    /// Destinations.
    pub dst: Vec<LocatedSelector>,
    /// Protocols and ports that the rule opens.
    pub ip: Vec<IpEntry>,
    /// Values by peer capability; empty: none.
    pub app: BTreeMap<String, Vec<serde_json::Value>>,
    /// Tags of the routers to which the grant applies; empty: no restriction.
    pub via: Vec<String>,
}

/// An entry of `ip` in a grant.
#[derive(Clone, Debug, PartialEq)]
pub struct IpEntry {
    /// IP protocol number; absent: TCP, UDP, ICMP and ICMPv6.
    pub protocol: Option<u8>,
    /// Port ranges.
    pub ports: Vec<PortRange>,
}

/// A rule of `ssh`.
#[derive(Clone, Debug)]
pub struct SshRule {
    /// Position of the rule.
    pub at: Position,
    /// Validity of a check; absent: logins are accepted without a check.
    pub check_period: Option<Duration>,
    /// Sources.
    pub src: Vec<LocatedSelector>,
    /// Postures of which a source must meet one; empty: no condition.
    pub src_posture: Arc<[String]>,
    /// Destinations.
    pub dst: Vec<LocatedSelector>,
    /// Login users, as written.
    pub users: Vec<String>,
    /// Environment variables that a client may set.
    pub accept_env: Vec<String>,
    /// Tags of the nodes that record sessions; empty: sessions are not recorded.
    pub recorder: Vec<LocatedSelector>,
    /// True if a session that cannot be recorded is refused.
    pub enforce_recorder: bool,
}

/// `autoApprovers`: routes and hosts of services that are approved automatically.
#[derive(Clone, Debug, Default)]
pub struct AutoApprovers {
    /// Owners whose nodes get routes inside the prefix approved.
    pub routes: Vec<(IpNet, Vec<LocatedSelector>)>,
    /// Owners whose nodes get exit routes approved.
    pub exit_node: Vec<LocatedSelector>,
    /// Tags of the nodes that may host services, by the name or by a tag of the services.
    pub services: Vec<(String, Vec<LocatedSelector>)>,
}

/// An entry of `nodeAttrs`.
#[derive(Clone, Debug)]
pub struct NodeAttr {
    /// Nodes that get the attributes.
    pub target: Vec<LocatedSelector>,
    /// Attributes without values.
    pub attr: Vec<String>,
    /// Attributes with values (`app`).
    pub app: BTreeMap<String, Vec<serde_json::Value>>,
    /// Names of `attr` and `app`, with their positions.
    pub(super) names: Vec<Text>,
    /// Ranges for the IPv4 addresses of new nodes.
    pub ip_pool: Vec<IpNet>,
}

/// An entry of `tests`, not validated: an error in it is a failed test.
#[derive(Clone, Debug)]
pub struct Test {
    /// Position of the test.
    pub at: Position,
    /// Source.
    pub src: String,
    /// Posture attributes of the source (`srcPostureAttrs`).
    pub(super) attributes: Attributes,
    /// Protocol name or number; empty: TCP, UDP, ICMP and ICMPv6.
    pub proto: String,
    /// Destinations that must be allowed, `selector:port`.
    pub accept: Vec<String>,
    /// Destinations that must not be allowed, `selector:port`.
    pub deny: Vec<String>,
}

/// An entry of `sshTests`.
#[derive(Clone, Debug)]
pub struct SshTest {
    /// Position of the test.
    pub at: Position,
    /// Source.
    pub src: String,
    /// Posture attributes of the source (`srcPostureAttrs`).
    pub(super) attributes: Attributes,
    /// Destinations.
    pub dst: Vec<Text>,
    /// Login users that must be accepted.
    pub accept: Vec<String>,
    /// Login users that must be refused.
    pub deny: Vec<String>,
    /// Login users that must be accepted after a check.
    pub check: Vec<String>,
}

impl Names {
    /// Returns `NAME@PROVIDER` for `group:NAME@PROVIDER`, unless the file defines this name.
    pub(super) fn provider_group<'a>(&self, text: &'a str) -> Option<&'a str> {
        let group = text.strip_prefix("group:")?;
        (group.contains('@') && !self.groups.contains_key(text)).then_some(group)
    }

    /// Parses a selector. A bare name that is not in `hosts` is a user, as in policies of headscale
    /// 0.22 and earlier.
    pub(super) fn parse_selector(&self, text: &str) -> Result<Selector, SelectorError> {
        if self.provider_group(text).is_some() {
            return Ok(Selector::Group(text.to_owned()));
        }
        let selector = Selector::parse(text)?;
        let is_bare = matches!(&selector, Selector::Host(name) if !self.hosts.contains_key(name));
        if is_bare && !text.contains(':') {
            return Ok(Selector::User(text.to_owned()));
        }
        Ok(selector)
    }
}
