//! Generates clients and servers of the services between replicas. Their messages come from
//! `hydrascale-peer-proto`.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../hydrascale/raft");
    let files = ["join", "peer"].map(|name| format!("hydrascale/raft/v1/{name}.proto"));
    let descriptors = protox::compile(files, [".."])?;
    tonic_prost_build::configure()
        .extern_path(".hydrascale.raft.v1", "::hydrascale_peer_proto::raft::v1")
        .compile_fds(descriptors)?;
    Ok(())
}
