//! Netmaps for connected nodes, and requests from the control server to these nodes.

pub mod c2n;
pub mod map_stream;
