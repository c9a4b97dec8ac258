//! DERP relay and STUN server of a replica, and the probes that tell which replica answers at an address.

pub mod derp;
mod identity;
pub mod probe;
pub mod stun;

pub use self::identity::Identity;
