//! All scenarios, in one executable. Each module is a group: `make test TEST=failover`.

#![allow(missing_docs, reason = "a test")]

mod archive;
mod balancer;
mod bucket;
mod client_updates;
mod console;
mod costs;
mod crash;
mod deltas;
mod doctor;
mod failover;
mod faults;
mod frozen;
mod guides;
mod half_broken;
mod harness;
mod headscale;
mod inventories;
mod keycloak;
mod membership;
mod mixed;
mod one_cluster;
mod policy;
mod predecessor;
mod preflight;
mod proxies;
mod quorum;
mod regions;
mod repair;
mod rescue;
mod rolling;
mod rotation;
mod security;
mod sso;
mod streams;
mod tailnet;
mod tailnets;
mod tailscaled;
mod upgrade;

use std::process::ExitCode;

use hydrascale_kit::runner;

fn main() -> ExitCode {
    runner::main([
        balancer::group(),
        bucket::group(),
        console::group(),
        costs::group(),
        crash::group(),
        deltas::group(),
        doctor::group(),
        failover::group(),
        faults::group(),
        frozen::group(),
        guides::group(),
        half_broken::group(),
        harness::group(),
        headscale::group(),
        inventories::group(),
        keycloak::group(),
        membership::group(),
        mixed::group(),
        one_cluster::group(),
        policy::group(),
        predecessor::group(),
        preflight::group(),
        proxies::group(),
        quorum::group(),
        regions::group(),
        repair::group(),
        rescue::group(),
        rolling::group(),
        rotation::group(),
        security::group(),
        sso::group(),
        streams::group(),
        archive::group(),
        client_updates::group(),
        tailnet::group(),
        tailnets::group(),
        tailscaled::group(),
        tailscaled::measurements(),
        tailscaled::agent_measurements(),
        tailscaled::recorder_measurements(),
        upgrade::group(),
    ])
}
