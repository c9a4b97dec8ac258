//! Newtypes shared by every module: identifiers, keys and time.

mod ids;
mod keys;
mod release;

pub use hydrascale_machine::{ReplicaId, Timestamp, TimestampParseError};

pub use self::ids::{NodeId, RegionId, UserId};
pub use self::keys::{DiscoKey, KeyParseError, LockKey, MachineKey, MachinePrivateKey, NodeKey};
pub use self::release::Release;
