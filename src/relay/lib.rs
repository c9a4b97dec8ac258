//! DERP relay and STUN server of a replica, and the check of the addresses that replicas announce.

pub mod check;
pub mod derp;
mod identity;
pub mod probe;
pub mod stun;

pub use self::identity::Identity;
