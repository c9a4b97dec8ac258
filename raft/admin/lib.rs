//! Data that the consensus layer exchanges with operators: its status and its join tokens.
//!
//! The package needs no storage and no particular operating system, so that the command line can be
//! built without the server.

mod clock;
mod key_id;
mod space;
mod status;
mod token;

pub use hydrascale_machine::{FEATURE_LEVELS, Levels};

pub use self::clock::{CLOCK_TOLERANCE, TimeState};
pub use self::key_id::KeyId;
pub use self::space::FreeSpace;
pub use self::status::{
    AuthorityStatus, CertificateStatus, JoinTokenStatus, MemberStatus, ROUND_TRIP_MAX, Role, Status,
};
pub use self::token::{JoinToken, JoinTokenError, SECRET_BYTES};
