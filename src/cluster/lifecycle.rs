//! Lifecycle of a replica: its start, its presence, its upgrade, its stop and its removal.

pub(crate) mod announce;
pub(crate) mod catch_up;
pub(crate) mod members;
pub(crate) mod presence;
pub(crate) mod restart;
pub(crate) mod silent_relays;
pub(crate) mod stopping;
pub(crate) mod upgrade;
