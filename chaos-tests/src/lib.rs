//! Fault runs, attacks and the soak test, on the real processes of [`hydrascale_kit`].
//!
//! `DESIGN.md` defines how outcomes are interpreted.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the crate prints test results")]

pub mod attack;
pub mod checker;
pub mod coverage;
pub mod history;
pub mod nemesis;
pub mod outcome;
pub mod results;
pub mod run;
pub mod soak;
pub mod steady;
pub mod summary;
pub mod workload;
