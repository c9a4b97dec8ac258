//! The public side of Funnel: passes TLS connections to the nodes that their server names belong to.
//!
//! ```text
//! client -- TCP --> ingress -- local API --> tailscaled == WireGuard ==> peer API of the node
//! ```
//!
//! The ingress has no keys and never terminates TLS. It learns the nodes from the `tailscaled`
//! beside it, and talks to no replica. Invariants and decisions: `DESIGN.md`.

mod args;
mod connection;
mod directory;
mod hello;
mod metrics;
mod pipe;
mod server;
mod tailscaled;
#[cfg(test)]
mod tests;
mod usage;

pub use self::args::IngressArgs;
pub use self::hello::fuzz;
pub use self::server::{IngressError, run};
