//! A recorder of Tailscale SSH sessions: it stores what servers send, and uploads it to the archive.
//!
//! ```text
//! SSH server == WireGuard ==> tailscaled -- HTTP --> recorder -- spool --> archive of the cluster
//! ```
//!
//! Invariants and decisions: `DESIGN.md`.

mod args;
mod failure;
mod http;
mod listeners;
mod metrics;
mod queue;
mod recording;
mod server;
mod session;
mod slots;
mod space;
mod spool;
#[cfg(test)]
mod tests;
mod upload;

pub use self::args::RecorderArgs;
pub use self::server::{RecorderError, Signals, run};
pub use self::spool::SpoolError;
