//! Observations that belong to no operation.

use serde::{Deserialize, Serialize};

/// Observation that belongs to no operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fact", rename_all = "snake_case")]
pub enum Fact {
    /// A linearizable read returned this certificate of the cluster. The reads do not overlap.
    Stored {
        /// Hash of the certificate.
        certificate: String,
    },
    /// The certificate was renewed once more after the last fault.
    Renewed {
        /// Number of certificates that the authority issued in the run.
        issued: usize,
        /// Reason why not all replicas serve a new and trusted certificate.
        problem: Option<String>,
    },
    /// The backup of a replica was loaded after the last operation.
    Backup {
        /// Violated invariant, or difference from the running replica.
        problem: Option<String>,
    },
}
