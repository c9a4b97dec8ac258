//! DERP relay and STUN server of a replica.

pub mod derp;
pub mod stun;
