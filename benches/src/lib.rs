//! Small Tailscale client for load and fault tests: it registers nodes, reads map streams, and
//! sends packets through a relay. The load generators `hs-load` and `derp-load` use it.
//!
//! It shares no codec with the server, so that it checks the wire format independently: the
//! messages, the record layer and the framing are implemented again here.

pub mod client;
pub mod derp;
pub mod fleet;
mod limit;
pub mod load;
