//! The hash chains of the audit log: which one a record belongs to, and its size.

use hydrascale_proto::state::v1::{AuditEntry, AuditRow, Rank, TrimAudit};

use super::{AUDIT_APPROVAL_ACTION, AUDIT_ARCHIVE_ACTION, AUDIT_WITHDRAWAL_ACTION};

/// Sequence of records in which each contains the hash of the previous one. Each chain has its own
/// size limit, so that a flood of records removes only records of the same kind and rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuditChain {
    pub(super) kind: Kind,
    rank: Rank,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Changes,
    /// Logins, which every user can cause.
    Logins,
    /// Logins with pre-auth keys, the keys that clients create for them, logouts, signatures and
    /// host names: what every machine can cause.
    Joins,
    /// Refused attempts of authenticated callers.
    Refusals,
    /// Refused attempts without valid credentials, which any host can cause.
    Anonymous,
}

impl Kind {
    pub(super) fn of(entry: &AuditEntry, is_of_joins: bool) -> Self {
        let action = entry.action.as_str();
        match entry.refusal {
            _ if is_of_joins => Self::Joins,
            Some(_) if entry.actor.is_empty() => Self::Anonymous,
            Some(_) => Self::Refusals,
            None if matches!(
                action,
                AUDIT_WITHDRAWAL_ACTION | AUDIT_APPROVAL_ACTION | "node.logout" | "lock.sign"
            ) =>
            {
                Self::Joins
            }
            // Devices and programs can repeat these at any rate.
            None if matches!(action, "node.report_posture" | "dns.load") => Self::Joins,
            None if matches!(
                action,
                "node.login" | "user.refresh" | "ssh.check" | AUDIT_ARCHIVE_ACTION
            ) || action.starts_with("session.")
                || action.ends_with(".sign_in")
                || action.starts_with("cli_login.") =>
            {
                Self::Logins
            }
            None => Self::Changes,
        }
    }

    /// Returns the rank of a record that stores none.
    pub(super) const fn usual_rank(self) -> Rank {
        match self {
            Self::Changes => Rank::Operator,
            Self::Logins | Self::Joins | Self::Refusals | Self::Anonymous => Rank::Member,
        }
    }
}

impl AuditChain {
    /// Returns the chain of a record.
    pub fn of(row: &AuditRow) -> Self {
        let absent = AuditEntry::default();
        let entry = row.entry.as_ref().unwrap_or(&absent);
        let kind = Kind::of(entry, row.is_of_joins);
        Self { kind, rank: if entry.rank.is_some() { entry.rank() } else { kind.usual_rank() } }
    }

    /// Returns the name that the API shows, such as `logins` or `changes:admin`.
    pub fn name(self) -> String {
        let kind = match self.kind {
            Kind::Changes => "changes",
            Kind::Logins => "logins",
            Kind::Joins => "joins",
            Kind::Refusals => "refusals",
            Kind::Anonymous => "anonymous",
        };
        if self.rank == self.kind.usual_rank() {
            return kind.to_owned();
        }
        let rank = self.rank.as_str_name().trim_start_matches("RANK_");
        format!("{kind}:{}", rank.to_ascii_lowercase())
    }

    /// Returns the rank that the records of the chain with this name store.
    pub fn rank_in(name: &str) -> Option<Rank> {
        let (_, rank) = name.split_once(':')?;
        Rank::from_str_name(&format!("RANK_{}", rank.to_ascii_uppercase()))
    }

    /// Returns the encoded size above which the oldest records of the chain are deleted.
    pub fn bytes_max(self, limits: &TrimAudit) -> u64 {
        let is_busy = match self.kind {
            Kind::Changes => self.rank != Rank::Member,
            Kind::Logins | Kind::Joins | Kind::Refusals | Kind::Anonymous => {
                self.rank == Rank::Member
            }
        };
        let of_kind = match self.kind {
            Kind::Changes | Kind::Logins | Kind::Joins => limits.bytes_max,
            Kind::Refusals | Kind::Anonymous => limits.bytes_max / 4,
        };
        if is_busy { of_kind } else { of_kind / 4 }
    }
}
