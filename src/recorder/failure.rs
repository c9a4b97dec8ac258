//! Reasons why a session is refused or interrupted.

use std::fmt;

use hyper::StatusCode;
use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder};

/// The sender gets the text, and reports it to the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub(crate) enum Failure {
    #[error("the sender is no node of the recorder's tailnet")]
    UnknownSender,
    #[error("the recorder's tailscaled does not answer")]
    Tailscaled,
    #[error("the recorder is stopping")]
    Stopping,
    #[error("the recorder's limit --sessions is reached")]
    Sessions,
    #[error("the recorder's limit --server-sessions is reached")]
    SenderSessions,
    #[error("the recorder's spool is full")]
    SpoolFull,
    #[error("the recorder's disk is full")]
    DiskFull,
    #[error("this server has used up its share of the recorder's spool")]
    SenderShare,
    #[error("the recorder cannot write to its disk")]
    Disk,
    #[error("the header of the session did not arrive in time")]
    HeaderTimeout,
    #[error("the session does not start with a JSON object")]
    Header,
    #[error("a line of the session is longer than 1 MiB")]
    LongLine,
    #[error("the upload of the session broke off")]
    Connection,
}

impl Failure {
    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::UnknownSender => StatusCode::FORBIDDEN,
            Self::Tailscaled | Self::Stopping | Self::Sessions => StatusCode::SERVICE_UNAVAILABLE,
            Self::SenderSessions => StatusCode::TOO_MANY_REQUESTS,
            Self::SpoolFull | Self::DiskFull | Self::SenderShare | Self::Disk => {
                StatusCode::INSUFFICIENT_STORAGE
            }
            Self::HeaderTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::Header | Self::LongLine | Self::Connection => StatusCode::BAD_REQUEST,
        }
    }
}

impl EncodeLabelValue for Failure {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        let label = match self {
            Self::UnknownSender => "unknown_sender",
            Self::Tailscaled => "tailscaled",
            Self::Stopping => "stopping",
            Self::Sessions => "sessions",
            Self::SenderSessions => "server_sessions",
            Self::SpoolFull => "spool_full",
            Self::DiskFull => "disk_full",
            Self::SenderShare => "server_share",
            Self::Disk => "disk_error",
            Self::HeaderTimeout => "header_timeout",
            Self::Header => "header",
            Self::LongLine => "long_line",
            Self::Connection => "connection",
        };
        label.encode(encoder)
    }
}
