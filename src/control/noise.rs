//! Noise transport between clients and the control plane.
//!
//! ```text
//! upgrade    decodes a /ts2021 request                      pure
//! handshake  Noise_IK with the client's capability version  pure
//! record     frames of at most 4096 bytes                   pure
//! early      payload before HTTP/2                          pure
//! stream     AsyncRead + AsyncWrite over an upgraded connection
//! ```
//!
//! The `control` module implements HTTP/2 and everything inside it.

mod dh;
pub mod early;
pub mod handshake;
pub mod record;
mod slices;
pub mod stream;
pub mod upgrade;

pub use self::dh::public_key;
pub use self::handshake::{Accepted, HandshakeError, Initiation, accept};
pub use self::record::{RecordDecoder, RecordEncoder, RecordError, SessionKeys};
pub use self::stream::NoiseStream;
pub use self::upgrade::{UpgradeError, UpgradeRequest};
