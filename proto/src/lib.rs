//! Generated protobuf types: RPC between replicas and Raft log (`raft::v1`), commands and rows
//! (`state::v1`), packets between relays (`relay::v1`). The `.proto` files below `hydrascale/`
//! contain the documentation.
#![allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::allow_attributes_without_reason,
    rustdoc::invalid_html_tags,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    rustdoc::invalid_html_tags,
    reason = "generated code; the .proto files are the documentation"
)]

pub mod footprint;

/// Encoded `FileDescriptorSet` of the gRPC API `headscale.v1`.
pub const HEADSCALE_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/headscale.bin"));

/// Encoded `FileDescriptorSet` of [`state::v1::Command`], with which tests read and write commands
/// as text.
pub const COMMAND_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/command.bin"));

/// Messages between replicas about requests to clients.
pub mod c2n {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.c2n.v1.rs"));
    }
}

/// Messages between replicas about the recent history of the cluster.
pub mod history {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.history.v1.rs"));
    }
}

/// Messages by which clusters that claim one URL find each other.
pub mod introduction {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.introduction.v1.rs"));
    }
}

/// Messages between replicas, and records on their disks.
pub mod raft {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.raft.v1.rs"));
    }
}

/// Messages between the relays of replicas.
pub mod relay {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.relay.v1.rs"));
    }
}

/// Commands and stored rows of the tailnet.
pub mod state {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.state.v1.rs"));
        include!(concat!(env!("OUT_DIR"), "/commands.rs"));
        include!(concat!(env!("OUT_DIR"), "/footprints.rs"));
    }
}

impl state::v1::dependency::Part {
    /// The version of the policy.
    pub const POLICY: Self = Self::Section(state::v1::Section::Policy as i32);
    /// The settings and the requestable groups.
    pub const SETTINGS: Self = Self::Section(state::v1::Section::Settings as i32);
    /// All users, with their access requests.
    pub const USERS: Self = Self::Section(state::v1::Section::Users as i32);
    /// All nodes with their approved routes, and all services.
    pub const HOSTS: Self = Self::Section(state::v1::Section::Hosts as i32);
}
