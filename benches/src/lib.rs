//! Small Tailscale client for load and fault tests: it registers nodes and reads map streams, but
//! transfers no traffic between nodes. The load generator `hs-load` uses it.
//!
//! It shares no codec with the server, so that it checks the wire format independently: the
//! messages, the record layer and the framing are implemented again here.

pub mod client;
pub mod derp;
pub mod fleet;
mod limit;
pub mod load;
