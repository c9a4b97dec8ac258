//! Simulated client of a DERP relay.
//!
//! [`Target::dial`] connects to a relay, and [`open`] performs the handshake. The wire format
//! follows `derp/` in tailscale/tailscale, protocol version 2.

mod client;
pub mod frame;
mod node;
mod target;

pub use client::{
    INFO, MAGIC, UPGRADE, open, receive_server_info, receive_server_key, upgrade, upgrade_request,
};
pub use node::Node;
pub use target::{Scheme, Target, Transport};
