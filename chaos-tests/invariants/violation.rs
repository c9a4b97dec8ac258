//! Names of the invariants, and reports about them.

use std::fmt;

/// Invariant of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// A credential that has ended works again only through a command that may restore it.
    Revocation,
    /// A single-use key or a login is used once.
    SingleUse,
    /// Addresses, names and keys are unique, and IDs are never reused.
    Unique,
    /// No row refers to one that does not exist.
    References,
    /// A refused command changes nothing.
    Atomic,
    /// A command takes effect only if its precondition holds.
    Precondition,
    /// The state that apply has built equals the state that is loaded from its rows.
    Reload,
    /// The change of a command lists every difference that readers can see.
    Change,
    /// Each audited command has one record, which stays until its retention ends.
    Audit,
    /// Each subscribed event is queued once, and stays until it is delivered or dropped.
    Events,
    /// No table grows beyond its limit, and no row outlives its deadline.
    Bounded,
    /// A new address of a node is in the pools of its command, and in no smaller pool of others.
    Pools,
    /// A batch has the effects of its operations, one after the other.
    Sequence,
    /// What has happened to a node or a key stays as it was, and does not lie in the future.
    History,
    /// The paths of a node change only by a newer report with its key.
    Paths,
    /// Only a node that is absent is pruned, or loses its name to a node that replaces it.
    Absence,
    /// Only time that a leader has measured counts towards retention.
    Retention,
    /// Access on request starts by the decision of someone else, and ends on time.
    Access,
    /// Settings change only as requested, and stay within the operator's limits.
    Settings,
    /// No subnet is routed to a router while another one is healthier.
    Routers,
    /// The history of access reproduces earlier states.
    AccessHistory,
    /// Nobody reviews their own access, and the decisions of a finished review stay.
    Reviews,
    /// The cursor of a log stream only advances, and stays within the audit log.
    Streams,
    /// A guest stays a guest, without a role, and no user has access after an end date.
    Guests,
    /// Only the device to which a serial number belongs has attributes from an inventory.
    Inventories,
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Revocation => "revocation",
            Self::SingleUse => "single use",
            Self::Unique => "uniqueness",
            Self::References => "references",
            Self::Atomic => "atomicity",
            Self::Precondition => "precondition",
            Self::Reload => "reload",
            Self::Change => "complete change",
            Self::Audit => "audit log",
            Self::Events => "events",
            Self::Bounded => "bounded state",
            Self::Pools => "address pools",
            Self::Sequence => "batch as a sequence",
            Self::History => "history",
            Self::Paths => "order of paths",
            Self::Absence => "absence",
            Self::Retention => "retention",
            Self::Access => "access on request",
            Self::Settings => "settings",
            Self::Routers => "choice of routers",
            Self::AccessHistory => "history of access",
            Self::Reviews => "access reviews",
            Self::Streams => "log streams",
            Self::Guests => "guests and end dates",
            Self::Inventories => "inventories",
        })
    }
}

/// Evidence that an invariant does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Invariant that does not hold.
    pub invariant: Invariant,
    /// What was observed.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// Adds a violation to a list unless the condition holds.
macro_rules! require {
    ($found:expr, $invariant:expr, $condition:expr, $($detail:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            $found.push($crate::Violation {
                invariant: $invariant,
                detail: format!($($detail)+),
            });
        }
    };
}

pub(crate) use require;
