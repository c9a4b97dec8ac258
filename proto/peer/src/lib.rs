//! Generated protobuf types of the Raft log and of the messages between replicas. They are apart from
//! the commands and rows, so that a change to either kind does not rebuild the users of the other.
//! The `.proto` files below `proto/hydrascale` contain the documentation.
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

/// Objects of the archive, and requests for them between replicas.
pub mod archive {
    /// Version 1.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/hydrascale.archive.v1.rs"));
    }
}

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
