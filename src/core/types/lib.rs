//! Types that every package shares: identifiers, keys and time, the messages of the control
//! protocol ([`tailcfg`]), and YAML values with their positions ([`yaml`]).

mod duration;
mod funnel;
mod go_bool;
mod ids;
mod keys;
mod meter;
pub mod relay_field;
mod release;
pub mod tailcfg;
pub mod terminal;
pub mod uploads;
pub mod yaml;

pub use hydrascale_machine::{ReplicaId, ReplicaNames, Timestamp, TimestampParseError};

pub use self::duration::{
    DurationError, GoDuration, GoDurationError, format_duration, parse_go_duration,
    parse_prometheus_duration,
};
pub use self::funnel::{FUNNEL_INGRESS, FunnelPorts};
pub use self::go_bool::parse_go_bool;
pub use self::ids::{NodeId, RegionId, TailnetId, UserId};
pub use self::keys::{DiscoKey, KeyParseError, LockKey, MachineKey, MachinePrivateKey, NodeKey};
pub use self::meter::{LimitExceeded, Meter};
pub use self::release::Release;

/// Maximum length of a policy, in bytes. A policy of 1,000 rules has about 100 KB. With its
/// metadata the longest one fits into 4 MiB: one log entry, and the default limit of gRPC clients.
pub const POLICY_BYTES_MAX: usize = 4_000_000;
