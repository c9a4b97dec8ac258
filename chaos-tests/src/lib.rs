//! Tests with real processes: replicas, a balancer and official clients in a private network
//! namespace.
//!
//! `tests/main.rs` passes [`Group`]s of [`Scenario`]s to [`runner::main`], which runs each scenario
//! as a process in its own namespace. `DESIGN.md` defines how outcomes are interpreted.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the crate prints test results"
)]

pub mod address;
pub mod attack;
pub mod balancer;
pub mod blocked;
pub mod certificate;
pub mod checker;
pub mod clients;
pub mod cluster;
pub mod costs;
pub mod coverage;
pub mod etcd;
pub mod fleet;
pub mod flood;
pub mod history;
pub mod homes;
pub mod http;
pub mod links;
pub mod load;
pub mod log;
pub mod nemesis;
pub mod netns;
pub mod observer;
pub mod outcome;
pub mod pebble;
pub mod porcupine;
pub mod process;
pub mod program;
pub mod proxy;
pub mod requests;
pub mod rest;
pub mod results;
pub mod reverse_proxy;
pub mod run;
pub mod runner;
pub mod soak;
pub mod ssh;
pub mod sso;
pub mod summary;
pub mod tailnet;
pub mod wait;
pub mod workload;
pub mod writes;

pub use runner::{Context, Group, Scenario};
