//! A running replica: proposals, reads and leadership, and its calls to other replicas.

pub(crate) mod core;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod preflight;
