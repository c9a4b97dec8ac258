//! Reasons for which the connection of an admitted client ends.

use super::frame::FrameError;
use super::metrics::DropReason;

/// Reason why the connection of an admitted client ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseReason {
    /// The relay is draining.
    Draining,
    /// The key opened too many connections.
    Evicted,
    /// The client broke the protocol.
    Frame(FrameError),
    /// The transport failed.
    Io(std::io::ErrorKind),
    /// The client closed the connection.
    PeerClosed,
    /// The node was removed or its access revoked.
    Removed,
    /// The relay is shutting down.
    ShuttingDown,
    /// The client did not answer a ping.
    Silent,
    /// The client did not read for too long, so that writing stalled.
    WriteStalled,
}

impl CloseReason {
    /// Returns the label for logs.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Draining => "draining",
            Self::Evicted => "evicted",
            Self::Frame(_) => "frame_error",
            Self::Io(_) => "io_error",
            Self::PeerClosed => "peer_closed",
            Self::Removed => "removed",
            Self::ShuttingDown => "shutting_down",
            Self::Silent => "silent",
            Self::WriteStalled => "write_stalled",
        }
    }

    /// Returns true if the transport still works, so that the TLS connection can be closed
    /// properly.
    pub(crate) const fn is_orderly(self) -> bool {
        !matches!(self, Self::Io(_) | Self::WriteStalled)
    }

    /// Returns the metric label for packets that are still queued when the connection ends.
    pub(crate) const fn drop_reason(self) -> DropReason {
        match self {
            Self::Io(_) | Self::WriteStalled => DropReason::WriteError,
            Self::Draining
            | Self::Evicted
            | Self::Frame(_)
            | Self::PeerClosed
            | Self::Removed
            | Self::Silent
            | Self::ShuttingDown => DropReason::GoneDisconnected,
        }
    }
}
