//! Full maps and deltas, computed as pure functions of the state.
//!
//! The *viewer* of a netmap is the node that receives it. Parts that are equal for many viewers are
//! separate from the parts of a single viewer, and have a key of all values on which their bytes
//! depend ([`DeltaPlan`], [`Page`]), so that the caller encodes each of them only once. Invariants
//! and design decisions: `DESIGN.md`.

mod connectors;
mod delta;
mod dial_plan;
pub mod dns;
mod frame;
mod full_map;
mod funnel;
mod input;
mod member;
mod message_builder;
mod narrowing;
mod node;
mod plan;
mod profile;
mod rebuild;
mod regional_routes;
mod rust_client;
mod self_description;
mod service_routes;
mod visible_peers_diff;

#[cfg(test)]
mod conformance;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use hydrascale_netmap_config::NetmapConfig;

pub use self::connectors::Connectors;
pub use self::delta::{Audience, Delta, DeltaFrames, Group};
pub use self::dial_plan::{Alternatives, dial_plan};
pub use self::frame::{Encoding, KeepAlive, encode, encode_removal};
pub use self::full_map::{FullMapBuilder, Page};
pub use self::funnel::FunnelProblem;
pub use self::input::NetmapInput;
pub use self::message_builder::rebuild_message;
pub use self::node::{NodeContext, logout_message, unknown_node_message};
pub use self::plan::DeltaPlan;
pub use self::profile::{owner, picture_url, user_profile};
pub use self::rust_client::RefusedValue;
pub use self::service_routes::{Placement, ServiceRoutes, is_ready};

/// Name of the only chunk of the packet filter (`tailcfg.MapResponse.PacketFilters`).
const BASE_FILTER: &str = "base";
