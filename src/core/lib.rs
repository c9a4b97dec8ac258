//! Pure core of Hydrascale: the state of the tailnet, its policy, and the netmaps computed from
//! them.
//!
//! No code here is asynchronous, does IO, reads a clock or generates randomness: time and
//! randomness are arguments. `make check` verifies that no dependency breaks this rule.
//!
//! Module dependencies: `types` <- `tailcfg`, `lock` <- `state` <- `policy`, `dns` <- `netmap`;
//! `state` <- `rights`; `yaml` has none. Invariants and design decisions: `DESIGN.md`.

pub mod dns;
pub mod lock;
pub mod netmap;
pub mod policy;
mod reason;
pub mod rights;
pub mod state;
pub mod tailcfg;
pub mod types;
pub mod yaml;
