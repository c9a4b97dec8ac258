//! The data, commands, configuration and APIs of headscale, and the tools that use them.
//!
//! Each file returns its scenarios, because each needs other programs.

#![allow(missing_docs, reason = "a test")]

mod conformance;
mod go_client;
mod grpc;
mod import;
mod kubernetes;
mod monitoring;
mod oauth;
mod schemathesis;
mod walkthrough;
mod webhooks;

use std::process::ExitCode;

use hydrascale_chaos_tests::{Scenario, runner};

type Tables = &'static [fn() -> Vec<Scenario>];

/// One scenario of each kind.
#[rustfmt::skip]
const SHORT: Tables = &[
    import::scenarios,
    walkthrough::scenarios,
    oauth::scenarios,
    webhooks::scenarios,
    go_client::short,
    grpc::short,
    monitoring::short,
    schemathesis::scenarios,
];

/// Variants and slow scenarios. They run only when selected.
#[rustfmt::skip]
const FURTHER: Tables = &[
    import::further_scenarios,
    kubernetes::further_scenarios,
    conformance::further_scenarios,
    schemathesis::further_scenarios,
];

fn main() -> ExitCode {
    let collect = |tables: Tables| tables.iter().flat_map(|table| table()).collect();
    runner::main_with_further("headscale", collect(SHORT), collect(FURTHER))
}
