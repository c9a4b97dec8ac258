//! Metadata of every request: sender, receiver and feature level.

use std::fmt;
use std::str::FromStr;

use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::Levels;
use crate::log::starts::Progress;

/// Metadata of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    /// UUID of the cluster.
    pub(crate) cluster_id: String,
    /// Sending replica.
    pub(crate) from: u64,
    /// Receiving replica.
    pub(crate) to: u64,
    /// Progress of the sender's data directory.
    pub(crate) progress: Progress,
    /// Furthest progress that the sender has seen of the receiver.
    pub(crate) seen: Option<Progress>,
    /// Progress that the receiver has seen of the sender, and that the sender has checked.
    pub(crate) checked: Option<Progress>,
    /// Feature level of the request, which is the level of the sender's cluster.
    pub(crate) level: u32,
    /// `host:port` at which other replicas reach the sender.
    pub(crate) from_addr: String,
}

impl Envelope {
    /// Writes the envelope into a request's metadata. Omits values that are not valid header
    /// values; the receiver then rejects the request.
    pub(crate) fn write(&self, metadata: &mut MetadataMap) {
        let mut put = |key: &'static str, value: String| {
            if let Ok(value) = MetadataValue::<Ascii>::try_from(value) {
                metadata.insert(key, value);
            }
        };
        put(CLUSTER_ID, self.cluster_id.clone());
        put(FROM, self.from.to_string());
        put(TO, self.to.to_string());
        put(PROGRESS, self.progress.to_string());
        for (key, progress) in [(SEEN, self.seen), (CHECKED, self.checked)] {
            if let Some(progress) = progress {
                put(key, progress.to_string());
            }
        }
        put(LEVEL, self.level.to_string());
        put(FROM_ADDR, self.from_addr.clone());
    }

    /// Reads the envelope of a request.
    ///
    /// # Errors
    /// A field is missing or malformed.
    pub(crate) fn read(metadata: &MetadataMap) -> Result<Self, Refusal> {
        Ok(Self {
            cluster_id: text(metadata, CLUSTER_ID)?.to_owned(),
            from: number(metadata, FROM)?,
            to: number(metadata, TO)?,
            progress: number(metadata, PROGRESS)?,
            seen: progress_in(metadata, SEEN),
            checked: progress_in(metadata, CHECKED),
            level: number(metadata, LEVEL)?,
            from_addr: text(metadata, FROM_ADDR)?.to_owned(),
        })
    }
}

/// Returns the progress in a field of a request or a response, if it has that field.
pub(super) fn progress_in(metadata: &MetadataMap, field: &'static str) -> Option<Progress> {
    number(metadata, field).ok()
}

fn text<'a>(metadata: &'a MetadataMap, field: &'static str) -> Result<&'a str, Refusal> {
    let value = metadata.get(field).ok_or(Refusal::Field { field })?;
    value.to_str().map_err(|_| Refusal::Field { field })
}

fn number<T: FromStr>(metadata: &MetadataMap, field: &'static str) -> Result<T, Refusal> {
    text(metadata, field)?.parse().map_err(|_| Refusal::Field { field })
}

/// Reason for which a request is rejected before its message is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The client has no certificate.
    NoCertificate,
    /// A field of the envelope is missing or malformed.
    Field {
        /// Name of the field.
        field: &'static str,
    },
    /// The request is for another cluster.
    WrongCluster {
        /// Cluster of the receiver.
        ours: String,
        /// Cluster of the sender.
        theirs: String,
    },
    /// The certificate and the envelope name different replicas.
    WrongSender {
        /// Replica in the certificate.
        certified: u64,
        /// Replica in the envelope.
        claimed: u64,
    },
    /// The request is for another replica.
    WrongAddressee {
        /// Replica that received the request.
        ours: u64,
        /// Replica that the request is for.
        meant: u64,
    },
    /// The replica called itself.
    OwnCall,
    /// This replica does not support the feature level of the request.
    Level {
        /// Feature level of the request.
        level: u32,
        /// Feature levels that this replica supports.
        supported: Levels,
    },
    /// The sender's start has not checked the progress that the receiver has seen of its replica.
    OtherStart,
    /// The sender has seen the receiver at a point that is not part of the receiver's history.
    Disputed,
    /// The cluster has not assigned the sender's id.
    UnknownSender,
    /// The data directory of the receiver went back in time.
    WentBack,
    /// The cluster removed the sender.
    Removed {
        /// Sender of the request.
        replica: u64,
    },
}

impl Refusal {
    /// Returns the gRPC status. The sender recognises refusals that must stop it by [`Self::code`].
    pub(crate) fn into_status(self) -> Status {
        let mut status = Status::new(Code::FailedPrecondition, self.to_string());
        status.metadata_mut().insert(CODE, MetadataValue::from_static(self.code()));
        status
    }

    /// Returns true if the status means that the cluster removed the caller.
    pub(crate) fn is_removed(status: &Status) -> bool {
        code_of(status) == Some(CODE_REMOVED)
    }

    /// Returns true if the status means that the data directory of the callee went back in time.
    pub(crate) fn is_went_back(status: &Status) -> bool {
        code_of(status) == Some(CODE_WENT_BACK)
    }

    /// Returns true if the status means that the callee lacks what the caller has seen of it.
    pub(crate) fn is_disputed(status: &Status) -> bool {
        code_of(status) == Some(CODE_DISPUTED)
    }

    /// Returns true if the status is [`Self::OtherStart`], which follows the callee's check of its
    /// own history. Version 0.2.0 also recognizes it by its text, which therefore must not change.
    pub(crate) fn is_other_start(status: &Status) -> bool {
        code_of(status) == Some(CODE_MISMATCH) && status.message() == Self::OtherStart.to_string()
    }

    fn code(&self) -> &'static str {
        match self {
            Self::Removed { .. } => CODE_REMOVED,
            Self::WentBack => CODE_WENT_BACK,
            Self::Disputed => CODE_DISPUTED,
            Self::NoCertificate
            | Self::UnknownSender
            | Self::OtherStart
            | Self::Field { .. }
            | Self::WrongCluster { .. }
            | Self::WrongSender { .. }
            | Self::WrongAddressee { .. }
            | Self::OwnCall
            | Self::Level { .. } => CODE_MISMATCH,
        }
    }
}

fn code_of(status: &Status) -> Option<&str> {
    let refused = status.code() == Code::FailedPrecondition;
    status.metadata().get(CODE).filter(|_| refused)?.to_str().ok()
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCertificate => f.write_str("a replica certificate is required"),
            Self::Field { field } => write!(f, "metadata `{field}` is missing or malformed"),
            Self::WrongCluster { ours, theirs } => {
                write!(f, "this is a replica of cluster {ours}, not of cluster {theirs}")
            }
            Self::WrongSender { certified, claimed } => {
                write!(f, "the certificate is for replica {certified}, not for replica {claimed}")
            }
            Self::WrongAddressee { ours, meant } => {
                write!(f, "this is replica {ours}, not replica {meant}")
            }
            Self::OwnCall => f.write_str("a replica does not call itself"),
            Self::Level { level, supported } => {
                write!(
                    f,
                    "the request has feature level {level}; this replica supports {supported}"
                )
            }
            Self::OtherStart => f.write_str("another start of the sending replica was seen last"),
            Self::Disputed => f.write_str("the two replicas have different histories"),
            Self::UnknownSender => f.write_str("the cluster has not assigned the id of the sender"),
            Self::WentBack => f.write_str("the data directory of this replica went back in time"),
            Self::Removed { replica } => {
                write!(f, "the cluster permanently removed replica {replica}")
            }
        }
    }
}

const CLUSTER_ID: &str = "cluster-id";
const FROM: &str = "from-replica";
const TO: &str = "to-replica";
/// Progress of the sender; responses contain it too.
pub(crate) const PROGRESS: &str = "progress";
/// Progress seen of the receiver; responses contain it too.
pub(crate) const SEEN: &str = "seen";
const CHECKED: &str = "checked";
const LEVEL: &str = "proto-level";
const FROM_ADDR: &str = "from-addr";
const CODE: &str = "refusal";
const CODE_REMOVED: &str = "removed";
const CODE_WENT_BACK: &str = "went-back";
const CODE_DISPUTED: &str = "disputed";
const CODE_MISMATCH: &str = "mismatch";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_survives_the_metadata() {
        let mut metadata = MetadataMap::new();
        let envelope = Envelope {
            cluster_id: "c".to_owned(),
            from: 1,
            to: 2,
            progress: "3.4.5".parse().unwrap(),
            seen: "6.7.8".parse().ok(),
            checked: None,
            level: 1,
            from_addr: "a:7443".to_owned(),
        };
        envelope.write(&mut metadata);
        assert_eq!(Envelope::read(&metadata), Ok(envelope));
        metadata.insert(TO, MetadataValue::from_static("two"));
        assert_eq!(Envelope::read(&metadata), Err(Refusal::Field { field: TO }));
        metadata.remove(TO);
        assert_eq!(Envelope::read(&metadata), Err(Refusal::Field { field: TO }));
    }

    #[test]
    fn the_refusals_that_stop_a_replica_are_recognised() {
        let removed = Refusal::Removed { replica: 3 }.into_status();
        assert!(Refusal::is_removed(&removed) && !Refusal::is_went_back(&removed));
        let went_back = Refusal::WentBack.into_status();
        assert!(Refusal::is_went_back(&went_back) && !Refusal::is_removed(&went_back));
        assert!(!Refusal::is_removed(&Refusal::OwnCall.into_status()));
    }
}
