//! Generated protobuf types of the commands and rows (`state::v1`). The `.proto` files in
//! `hydrascale/state` contain the documentation.
#![allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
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
