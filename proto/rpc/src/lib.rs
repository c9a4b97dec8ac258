//! Generated clients and servers of the services between replicas (`hydrascale/raft/v1/join.proto`,
//! `peer.proto`). Packages without network code depend on `hydrascale-peer-proto` alone.
#![allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::allow_attributes_without_reason,
    rustdoc::invalid_html_tags,
    reason = "generated code; the .proto files are the documentation"
)]

tonic::include_proto!("hydrascale.raft.v1");
