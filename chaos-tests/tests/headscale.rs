//! The data, commands, configuration and APIs of headscale, and the tools that use them.
//!
//! Each file returns its scenarios, because each needs other programs.

mod conformance;
mod federation;
pub(crate) mod go_client;
mod grpc;
pub(crate) mod import;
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
        .ci(oauth::scenarios())
        .release(federation::scenarios())
        .ci(webhooks::scenarios())
        .ci(import::scenarios())
        .release(walkthrough::release_scenarios())
        .release(go_client::release_scenarios())
        .release(python_client::release_scenarios())
        .release(grpc::release_scenarios())
        .release(monitoring::release_scenarios())
        .release(import::one_port::release_scenarios())
        .release(import::release_scenarios())
        .release(monitoring::prometheus::release_scenarios())
        .weekly(kubernetes::release_scenarios())
        .release(conformance::release_scenarios())
        .release(schemathesis::scenarios())
        .weekly(schemathesis::release_scenarios())
}
