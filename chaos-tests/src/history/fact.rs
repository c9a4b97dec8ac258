//! Operations on credentials, and observations that belong to no operation.

use hydrascale_invariants::revocation::Kind;
use serde::{Deserialize, Serialize};

use super::OpId;

/// Request in the life of a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Kind of the credential.
    pub kind: Kind,
    /// Name of the credential, unique in the run.
    pub credential: String,
    /// Effect of the request on the credential.
    pub effect: Effect,
    /// Name of the request, such as `apikey.expire`.
    pub action: String,
    /// Event that webhooks get if the request takes effect: its type and the name of its object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
}

/// Effect of a [`Step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Creates the credential, or an object that it needs.
    Create,
    /// Presents the credential. The outcome is *ok* if it works.
    Use,
    /// Makes the credential invalid.
    Revoke,
    /// Undoes a revocation.
    Restore,
    /// Deletes an object of the credential, which may work afterwards or not.
    Retire,
}

/// Observation that belongs to no operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fact", rename_all = "snake_case")]
pub enum Fact {
    /// If this operation takes effect, the audit log must have a record of it.
    Audited {
        /// The operation.
        operation: OpId,
    },
    /// The audit log was read after the last operation.
    AuditLog {
        /// For each record of a change, the operation that it names.
        records: Vec<OpId>,
    },
    /// The endpoint of a webhook accepted an event.
    Delivered {
        /// Id of the event.
        id: String,
        /// Type and object, as in [`Step::event`].
        event: String,
    },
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
