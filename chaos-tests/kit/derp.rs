//! Load generator for DERP relays, and the TLS proxy that they are compared with.
//!
//! [`Load::connect`] opens pairs of clients; [`Pairs::run`] sends packets from one client of each
//! pair to the other and checks them. The wire format follows `derp/` in tailscale/tailscale,
//! protocol version 2.

mod client;
mod frame;
mod load;
mod node;
mod packets;
mod pair;
mod proxy;
mod target;
#[cfg(test)]
mod tests;

pub use load::{Load, Pairs, Throughput};
pub use node::Node;
pub use proxy::serve_proxy;
pub use target::{Scheme, Target};
