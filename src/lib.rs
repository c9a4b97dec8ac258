//! Hydrascale: a self-hosted control plane for official Tailscale clients, without a single point
//! of failure.
//!
//! Three or more equal replicas replicate the tailnet's state in one Raft group; any replica
//! terminates any client's Noise session and streams its netmap.
//!
//! This package composes the packages in the folders of `src/` and holds the offline commands.
//! `.github/CONTRIBUTING.md` has the diagram of all packages.

pub mod commands;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod server;
