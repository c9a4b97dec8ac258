//! Errors of the frame codec.

use super::FrameType;

/// Invalid frame, which closes its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    /// The first frame of a client is not `ClientInfo`.
    #[error("first frame has type {got:#04x}, expected ClientInfo")]
    NotClientInfo {
        /// Type byte of the frame.
        got: u8,
    },
    /// Only relays of the same region may send this type.
    #[error("client sent {0:?}, which only relays may send")]
    RelaysOnly(FrameType),
    /// The length is above the maximum of this type.
    #[error("frame of type {kind:#04x} has {got} bytes, expected at most {max}")]
    TooLong {
        /// Type byte of the frame.
        kind: u8,
        /// Length in its header.
        got: usize,
        /// Maximum length.
        max: usize,
    },
    /// The length is below the minimum of this type.
    #[error("{kind:?} frame has {got} bytes, expected at least {min}")]
    TooShort {
        /// Type of the frame.
        kind: FrameType,
        /// Length in its header.
        got: usize,
        /// Minimum length.
        min: usize,
    },
    /// The value of `NotePreferred` is neither 0 nor 1.
    #[error("NotePreferred has value {0:#04x}, expected 0 or 1")]
    BadPreferred(u8),
}
