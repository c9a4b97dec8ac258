//! Node attributes: `nodeAttrs`, the settings of the whole tailnet, and the settings of single
//! nodes.

pub(crate) mod known;
pub(crate) mod peers;
pub(crate) mod update;

use std::collections::BTreeSet;

use hydrascale_state::AttributeKind;
use hydrascale_state::lock::LOCK_ATTRIBUTE;
use hydrascale_types::tailcfg::{CapMap, needs_escape};

use super::applications::{APP_CONNECTORS, Application};
use super::document::{Document, NodeAttr};
use super::node_table::NodeTable;
use super::selector::{Role, Selector};
use crate::plan::term::TermNo;
use crate::selector::resolved_terms::ResolvedTerms;

/// Attributes without a value that every node gets, whatever the policy says.
pub const ATTRIBUTES_OF_ALL: [&str; 3] = [
    // `tailscale up --ssh` is allowed.
    "https://tailscale.com/cap/ssh",
    // The SSH server passes on the variables that `acceptEnv` of its rule names.
    "ssh-env-vars",
    // An app connector remembers the domain of each route, and withdraws the route when the policy
    // no longer has the domain. It needs the attribute also after its last application has gone.
    "store-appc-routes",
];

/// Attribute of an administrator's node: its client may show settings that only administrators can
/// change.
pub(super) const IS_ADMIN: &str = "https://tailscale.com/cap/is-admin";
/// Attribute of a node of the tailnet's owner.
pub(super) const IS_OWNER: &str = "https://tailscale.com/cap/is-owner";

/// Attribute of an exit node that clients may suggest.
pub const SUGGEST_EXIT_NODE: &str = "suggest-exit-node";
/// Attribute by which a policy takes [`SUGGEST_EXIT_NODE`] away.
pub(super) const SUGGEST_NO_EXIT_NODE: &str = "disable-suggest-exit-node";
/// Attribute of a node whose IPv4 address is sent to no node.
pub(super) const DISABLE_IPV4: &str = "disable-ipv4";
/// Attribute of a node to whose addresses all names below its name resolve. Peers must get it too.
pub(super) const DNS_SUBDOMAINS: &str = "dns-subdomain-resolve";
/// Attribute of a peer with which clients use no post-quantum handshake (capver 152).
pub(super) const DISABLE_HYBRID_HANDSHAKES: &str =
    "https://tailscale.com/cap/disable-hybrid-handshakes";

/// Attribute with which a client must upload flow logs.
pub(super) const AUDIT_LOGS: &str = "https://tailscale.com/cap/data-plane-audit-logs";

/// Reason why no client gets a name that needs an escape.
pub(super) const ESCAPED_NAME: &str =
    "tailscale-rs does not support names that contain a quote, a backslash or a control character";

/// Risk of [`DISABLE_IPV4`].
pub(super) const ONE_ADDRESS: &str = "Tailscale's Rust client does not support nodes with only one address, either as itself or as \
     a peer";

/// Returns the reason why no client may get an attribute.
pub(super) fn harm(name: &str) -> Option<&'static str> {
    if name == AUDIT_LOGS {
        return Some(
            "a client that does not upload logs turns itself off when it gets this attribute, and \
             stays off until someone runs `tailscale up` on it; use `hydrascale agent` to log connections",
        );
    }
    name.contains(needs_escape).then_some(ESCAPED_NAME)
}

/// Returns an effect of an attribute that is unexpected, or that a later policy may not undo.
pub fn risk(name: &str) -> Option<&'static str> {
    match name {
        DISABLE_IPV4 => Some(ONE_ADDRESS),
        "default-auto-update" => {
            Some("clients store the first value that they get and ignore later ones")
        }
        "https://tailscale.com/cap/debug-disable-bind-conn-to-interface"
        | "https://tailscale.com/cap/debug-disable-bind-conn-to-interface-apple-ext" => Some(
            "an Apple client with an exit node can send its own connections into the tunnel, and \
             then stops receiving policy updates",
        ),
        _ => None,
    }
}

/// Attributes and the nodes that get them.
#[derive(Debug, PartialEq)]
pub(super) struct AttributeGrant {
    /// Terms whose nodes get the attributes; absent: all nodes.
    pub(super) targets: Option<Vec<TermNo>>,
    pub(super) attributes: CapMap,
    /// Tags, or `*`, that the applications among the attributes name as their connectors.
    connectors: BTreeSet<String>,
}

impl AttributeGrant {
    pub(super) fn new(targets: Option<Vec<TermNo>>, attributes: CapMap) -> Self {
        let applications = Application::all(attributes.get(APP_CONNECTORS).into_iter().flatten());
        let connectors = applications.flat_map(|app| app.connectors).collect();
        Self { targets, attributes, connectors }
    }

    /// Returns true if a node with these tags may be a connector of one of the applications.
    pub(super) fn names_connector(&self, tags: &[String]) -> bool {
        self.connectors.contains("*") || tags.iter().any(|tag| self.connectors.contains(tag))
    }

    pub(super) fn applies_to(&self, terms: &ResolvedTerms, index: usize) -> bool {
        let targets = self.targets.as_ref();
        targets.is_none_or(|targets| terms.any_match(targets, index))
    }
}

/// Returns the attributes of the node at this index (`tailcfg.Node.CapMap`). Of the policy's
/// attributes, only the wanted ones are copied.
pub(super) fn of_node(
    grants: &[AttributeGrant],
    terms: &ResolvedTerms,
    table: &NodeTable,
    index: usize,
    is_wanted: fn(&str) -> bool,
) -> CapMap {
    let Some(node) = table.node(index) else {
        return CapMap::new();
    };
    let mut attributes = by_role(table, index);
    for grant in grants.iter().filter(|grant| grant.applies_to(terms, index)) {
        for (name, values) in grant.attributes.iter().filter(|(name, _)| is_wanted(name)) {
            let own = attributes.entry(name.clone()).or_default();
            // Applications add up. Of any other attribute, the last entry decides.
            if name != APP_CONNECTORS {
                own.clear();
            }
            own.extend(values.iter().cloned());
        }
    }
    for (name, values) in node.attributes.of_kind(AttributeKind::Capability) {
        let values = serde_json::from_value(values).unwrap_or_default();
        attributes.insert(name.to_owned(), values);
    }
    // A backup or an import can contain attributes that were never checked.
    attributes.retain(|name, _| harm(name).is_none());
    attributes
}

/// Returns true if all peers get [`DISABLE_HYBRID_HANDSHAKES`]. Clients read it only on peers, so
/// two nodes would choose different handshakes if just one of them had it.
pub(super) fn disables_hybrid_handshakes(document: &Document) -> bool {
    let entries = document.node_attrs.iter().filter(|attr| names_hybrid_handshakes(attr));
    let mut targets = entries.flat_map(|attr| &attr.target);
    targets.any(|target| target.selector == Selector::Any)
}

/// Returns true if this entry of `nodeAttrs` contains [`DISABLE_HYBRID_HANDSHAKES`].
fn names_hybrid_handshakes(attr: &NodeAttr) -> bool {
    attr.attr.iter().any(|name| name == DISABLE_HYBRID_HANDSHAKES)
}

/// Returns the attributes that depend on the owner's role. If no user is an administrator, every
/// node gets the attribute of administrators, as in headscale, but none may lock the tailnet.
fn by_role(table: &NodeTable, index: usize) -> CapMap {
    let owner = table.node(index).and_then(|node| node.owner);
    let user = owner.and_then(|owner| table.users.user(owner));
    let names: &[&str] = if !table.has_admin {
        &[IS_ADMIN]
    } else if user.is_some_and(|user| Role::Owner.is_of(user)) {
        &[IS_OWNER, IS_ADMIN, LOCK_ATTRIBUTE]
    } else if user.is_some_and(|user| Role::Admin.is_of(user)) {
        &[IS_ADMIN, LOCK_ATTRIBUTE]
    } else {
        &[]
    };
    let caps = names.iter().map(|name| ((*name).to_owned(), Vec::new()));
    caps.collect()
}
