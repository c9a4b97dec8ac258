//! The data, commands, configuration and APIs of headscale, and the tools that use them.
//!
//! Each file returns its scenarios, because each needs other programs.

mod conformance;
mod federation;
mod go_client;
mod grpc;
mod import;
mod kubernetes;
mod monitoring;
mod oauth;
mod python_client;
mod schemathesis;
mod walkthrough;
mod webhooks;

use hydrascale_kit::Group;

pub(crate) fn group() -> Group {
    Group::new("headscale")
        .parallel(walkthrough::scenarios())
        .parallel(oauth::scenarios())
        .parallel(federation::scenarios())
        .parallel(webhooks::scenarios())
        .parallel(go_client::scenarios())
        .parallel(python_client::scenarios())
        .parallel(grpc::scenarios())
        .parallel(monitoring::scenarios())
        .parallel(import::one_port::scenarios())
        .alone(import::scenarios())
        .alone(schemathesis::scenarios())
        .ignored(import::ignored_scenarios())
        .ignored(kubernetes::ignored_scenarios())
        .ignored(conformance::ignored_scenarios())
        .ignored(schemathesis::ignored_scenarios())
}
