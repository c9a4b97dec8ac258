//! Sets of addresses, ports and nodes, from which rules are built.

pub(crate) mod address_scope;
pub(crate) mod address_set;
pub(crate) mod node_set;
pub(crate) mod ports;
pub(crate) mod ranges;
