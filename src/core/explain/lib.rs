//! Answers that the API computes from netmaps: why a connection works or fails ([`connection`]), and
//! what a change would do ([`effects`]).
//!
//! Pure code. No map stream calls it, so it is not optimised in the development profile.

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "fixtures of tests")]
pub mod cases;
pub mod connection;
pub mod effects;
