//! Aliases: DNS records whose value is the label of a node, or the name of a service.
//!
//! The [registry](crate::names::reservations) decides who gets such a label, and with it the alias.

use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::DnsRecord;

use crate::{Name, Node, SERVICE_PREFIX, Service, State};

/// Type of the record of an alias. Clients never get it.
pub const ALIAS: &str = "ALIAS";

/// Node or service to whose addresses an alias resolves.
#[derive(Clone, Copy, Debug)]
pub enum AliasTarget<'a> {
    /// A node.
    Node(&'a Node),
    /// A service.
    Service(&'a Service),
}

impl State {
    /// Returns the aliases in effect: the configured ones, then those that administrators added.
    pub fn dns_aliases(&self) -> impl Iterator<Item = &DnsRecord> {
        let extra = self.extra_records.as_deref().into_iter();
        let records = extra.flat_map(|row| row.configured_aliases.iter().chain(&row.added));
        records.filter(|record| record.r#type == ALIAS)
    }

    /// Returns the target of an alias with this value.
    pub fn alias_target(&self, value: &str) -> Option<AliasTarget<'_>> {
        if let Some(node) = self.node_by_given_name(value) {
            return Some(AliasTarget::Node(node));
        }
        match self.services.with_label(label_of_alias(value)) {
            Some(service) => Some(AliasTarget::Service(service)),
            None => self.renamed_node(value).map(AliasTarget::Node),
        }
    }

    /// Returns the node that had a label last, if it still has the same owner. A configured alias
    /// keeps the former label.
    fn renamed_node(&self, label: &str) -> Option<&Node> {
        let reservation = self.reservation(&Name::Host(label.to_owned()))?;
        let former = reservation.holder.as_ref()?;
        let node = self.node(NodeId(former.node_id?))?;
        let user_id = node.user_id.map(|id| id.0);
        (user_id == former.user_id && node.tags == former.tags).then_some(&**node)
    }
}

/// Returns the label to which the value of an alias refers.
pub(crate) fn label_of_alias(value: &str) -> &str {
    value.strip_prefix(SERVICE_PREFIX).unwrap_or(value)
}

#[cfg(test)]
mod tests;
