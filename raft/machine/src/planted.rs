//! Known bugs that are enabled on purpose, to verify that the tests find each of them.
//!
//! They exist only in builds with the feature `planted-bugs`, which every build of the tests has and
//! no release. The environment variable [`PLANTED_BUG`] selects one for the whole process, and
//! `plant` selects one for a thread.

/// Environment variable with the name of the bug to enable, in builds with the feature
/// `planted-bugs`.
pub const PLANTED_BUG: &str = "HYDRASCALE_PLANTED_BUG";

/// Bug that can be enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A vote is acknowledged before it is durable.
    VoteNotSynced,
    /// An append is acknowledged before it is durable.
    AckBeforeStoring,
    /// Apply reads the local clock.
    ApplyNotDeterministic,
    /// A command that was applied before is applied again.
    NoDedup,
    /// A leader answers reads without confirmation by a quorum.
    StaleLease,
    /// A snapshot's position and rows come from different views.
    SnapshotMetaRace,
    /// A snapshot install writes no marker, so a restart does not repeat an interrupted one.
    InstallMarkerNotStored,
    /// The proposer of a node chooses its address, and apply accepts it unchecked. Implemented in
    /// the state machine of the application.
    AddressByProposer,
    /// Apply panics when it creates the user `poison`. Implemented in the state machine of the
    /// application.
    ApplyPanics,
    /// A delta omits the removal of a peer that the policy no longer shows.
    RemovalOmitted,
    /// A delta omits a packet filter that allows less than before.
    FilterNotResent,
    /// The audience of a new policy omits the nodes whose results differ.
    RuleAudienceOmitted,
    /// The audience of a changed user omits the viewers of the user's nodes.
    UserViewersOmitted,
    /// The audience of a changed host omits the viewers of its service.
    ServiceViewersOmitted,
    /// Map streams get no full map after a snapshot was installed.
    NoResetAfterSnapshot,
    /// A full map without peers does not remove the peers that the client has.
    LastPeersKept,
    /// A map stream starts from the local state without asking the leader.
    MapWithoutBarrier,
    /// The API accepts a key that the local state accepts, however old that state is.
    StaleRevocation,
    /// A single-use pre-auth key is marked as used only by its second node.
    KeyUsedTooLate,
    /// Loading leaves OAuth tokens out of the index by client.
    IndexNotRebuilt,
    /// Setting the time back makes an API key valid that an administrator expired.
    RevocationUndone,
    /// The deletion of an OAuth client leaves its newest token.
    TokenOutlivesClient,
    /// An audited command gets no record if it changes no described field.
    AuditRecordLost,
    /// Deadlines that are due before a command queue no events.
    EventLost,
    /// A rejected login has no deadline, so its row stays.
    LoginNeverRemoved,
    /// The rows that an operation wrote before its refusal are stored.
    RefusalKeepsWrites,
    /// The change of a login with a new node key does not list the former key.
    ChangeOmitsKey,
    /// A new pre-auth key gets the ID after the greatest existing one.
    IdReused,
    /// A credential that is limited to tags can create one without a limit.
    LimitNotInherited,
    /// A caller can give tags that it does not own.
    TagsNotCompared,
    /// A caller can act for a user whose role has more rights.
    RoleNotCompared,
    /// A key can have any lifetime.
    LifetimeNotLimited,
    /// A limited credential can undo the refusal of a service's host.
    RefusalUndone,
    /// A login replaces the expiry that an administrator scheduled.
    ScheduledExpiryCleared,
    /// The suspension of a user does not stop the tagged keys that the user created.
    TaggedKeysOfOffboardedUser,
    /// The revocation of a stolen credential includes only what it has created itself.
    GrandchildrenSurvive,
    /// A name or address is not reserved when its holder loses it.
    FreedNameNotReserved,
    /// A new node can get an address that the policy or a DNS record names.
    NamedAddressAllocated,
    /// A node can replace the name that an administrator gave it.
    RenameUndone,
    /// A limited credential can approve a route that an administrator has withdrawn.
    WithdrawalUndone,
    /// The credential that gives a client more rights is not recorded.
    WideningForgotten,
    /// The credential that gives a node a user, tags or an address is not recorded.
    IdentityForgotten,
    /// Only the last credential that gave rights to a node or a client is recorded.
    EarlierGrantForgotten,
    /// A suspended user can restore herself with a client that she has created.
    OffboardedUserRestored,
    /// The hand-over of nodes includes those that are logged in as other users.
    UserNodeKept,
    /// An approver can approve their own request for access.
    OwnRequestApproved,
    /// Access on request returns when its suspended user is restored.
    AccessOutlastsSuspension,
    /// A member can change the nodes of other users.
    MemberNotLimited,
    /// A new tailnet continues with the node IDs of the first.
    IdsShared,
    /// An additional tailnet accepts the commands of the cluster.
    TailnetRunsClusterCommands,
    /// The nodes of a suspended tailnet keep their access.
    ClosedTailnetKeepsNodes,
    /// A row of an additional tailnet is deleted in the first.
    DeletionInFirstTailnet,
    /// A command also processes the deadlines of another tailnet.
    DeadlinesOfNeighbour,
    /// The credentials of a removed tailnet still lead to it.
    LocatorsKept,
    /// A node can take the key of a node of another tailnet.
    ForeignKeyAccepted,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 55] = [
        Self::VoteNotSynced,
        Self::AckBeforeStoring,
        Self::ApplyNotDeterministic,
        Self::NoDedup,
        Self::StaleLease,
        Self::SnapshotMetaRace,
        Self::InstallMarkerNotStored,
        Self::AddressByProposer,
        Self::ApplyPanics,
        Self::RemovalOmitted,
        Self::FilterNotResent,
        Self::RuleAudienceOmitted,
        Self::UserViewersOmitted,
        Self::ServiceViewersOmitted,
        Self::NoResetAfterSnapshot,
        Self::LastPeersKept,
        Self::MapWithoutBarrier,
        Self::StaleRevocation,
        Self::KeyUsedTooLate,
        Self::IndexNotRebuilt,
        Self::RevocationUndone,
        Self::TokenOutlivesClient,
        Self::AuditRecordLost,
        Self::EventLost,
        Self::LoginNeverRemoved,
        Self::RefusalKeepsWrites,
        Self::ChangeOmitsKey,
        Self::IdReused,
        Self::LimitNotInherited,
        Self::TagsNotCompared,
        Self::RoleNotCompared,
        Self::LifetimeNotLimited,
        Self::RefusalUndone,
        Self::ScheduledExpiryCleared,
        Self::TaggedKeysOfOffboardedUser,
        Self::GrandchildrenSurvive,
        Self::FreedNameNotReserved,
        Self::NamedAddressAllocated,
        Self::RenameUndone,
        Self::WithdrawalUndone,
        Self::WideningForgotten,
        Self::IdentityForgotten,
        Self::EarlierGrantForgotten,
        Self::OffboardedUserRestored,
        Self::UserNodeKept,
        Self::OwnRequestApproved,
        Self::AccessOutlastsSuspension,
        Self::MemberNotLimited,
        Self::IdsShared,
        Self::TailnetRunsClusterCommands,
        Self::ClosedTailnetKeepsNodes,
        Self::DeletionInFirstTailnet,
        Self::DeadlinesOfNeighbour,
        Self::LocatorsKept,
        Self::ForeignKeyAccepted,
    ];

    /// Bugs that let one tailnet affect another.
    pub const OF_TAILNETS: [Self; 7] = [
        Self::IdsShared,
        Self::TailnetRunsClusterCommands,
        Self::ClosedTailnetKeepsNodes,
        Self::DeletionInFirstTailnet,
        Self::DeadlinesOfNeighbour,
        Self::LocatorsKept,
        Self::ForeignKeyAccepted,
    ];

    /// Bugs in the rules on rights, which show when an attacker uses them.
    pub const OF_RIGHTS: [Self; 20] = [
        Self::LimitNotInherited,
        Self::TagsNotCompared,
        Self::RoleNotCompared,
        Self::LifetimeNotLimited,
        Self::RefusalUndone,
        Self::ScheduledExpiryCleared,
        Self::TaggedKeysOfOffboardedUser,
        Self::GrandchildrenSurvive,
        Self::FreedNameNotReserved,
        Self::NamedAddressAllocated,
        Self::RenameUndone,
        Self::WithdrawalUndone,
        Self::WideningForgotten,
        Self::IdentityForgotten,
        Self::EarlierGrantForgotten,
        Self::OffboardedUserRestored,
        Self::UserNodeKept,
        Self::OwnRequestApproved,
        Self::AccessOutlastsSuspension,
        Self::MemberNotLimited,
    ];

    /// Bugs in the state machine of the application that show in a log of commands, without a
    /// network.
    pub const OF_STATE: [Self; 10] = [
        Self::KeyUsedTooLate,
        Self::IndexNotRebuilt,
        Self::RevocationUndone,
        Self::TokenOutlivesClient,
        Self::AuditRecordLost,
        Self::EventLost,
        Self::LoginNeverRemoved,
        Self::RefusalKeepsWrites,
        Self::ChangeOmitsKey,
        Self::IdReused,
    ];

    /// Returns the name of the bug in [`PLANTED_BUG`].
    pub const fn name(self) -> &'static str {
        match self {
            Self::VoteNotSynced => "vote-not-synced",
            Self::AckBeforeStoring => "ack-before-storing",
            Self::ApplyNotDeterministic => "apply-not-deterministic",
            Self::NoDedup => "no-dedup",
            Self::StaleLease => "stale-lease",
            Self::SnapshotMetaRace => "snapshot-meta-race",
            Self::InstallMarkerNotStored => "install-marker-not-stored",
            Self::AddressByProposer => "address-by-proposer",
            Self::ApplyPanics => "apply-panics",
            Self::RemovalOmitted => "removal-omitted",
            Self::FilterNotResent => "filter-not-resent",
            Self::RuleAudienceOmitted => "rule-audience-omitted",
            Self::UserViewersOmitted => "user-viewers-omitted",
            Self::ServiceViewersOmitted => "service-viewers-omitted",
            Self::NoResetAfterSnapshot => "no-reset-after-snapshot",
            Self::LastPeersKept => "last-peers-kept",
            Self::MapWithoutBarrier => "map-without-barrier",
            Self::StaleRevocation => "stale-revocation",
            Self::KeyUsedTooLate => "key-used-too-late",
            Self::IndexNotRebuilt => "index-not-rebuilt",
            Self::RevocationUndone => "revocation-undone",
            Self::TokenOutlivesClient => "token-outlives-client",
            Self::AuditRecordLost => "audit-record-lost",
            Self::EventLost => "event-lost",
            Self::LoginNeverRemoved => "login-never-removed",
            Self::RefusalKeepsWrites => "refusal-keeps-writes",
            Self::ChangeOmitsKey => "change-omits-key",
            Self::IdReused => "id-reused",
            Self::LimitNotInherited => "limit-not-inherited",
            Self::TagsNotCompared => "tags-not-compared",
            Self::RoleNotCompared => "role-not-compared",
            Self::LifetimeNotLimited => "lifetime-not-limited",
            Self::RefusalUndone => "refusal-undone",
            Self::ScheduledExpiryCleared => "scheduled-expiry-cleared",
            Self::TaggedKeysOfOffboardedUser => "tagged-keys-of-offboarded-user",
            Self::GrandchildrenSurvive => "grandchildren-survive",
            Self::FreedNameNotReserved => "freed-name-not-reserved",
            Self::NamedAddressAllocated => "named-address-allocated",
            Self::RenameUndone => "rename-undone",
            Self::WithdrawalUndone => "withdrawal-undone",
            Self::WideningForgotten => "widening-forgotten",
            Self::IdentityForgotten => "identity-forgotten",
            Self::EarlierGrantForgotten => "earlier-grant-forgotten",
            Self::OffboardedUserRestored => "offboarded-user-restored",
            Self::MemberNotLimited => "member-not-limited",
            Self::AccessOutlastsSuspension => "access-outlasts-suspension",
            Self::OwnRequestApproved => "own-request-approved",
            Self::IdsShared => "ids-shared",
            Self::TailnetRunsClusterCommands => "tailnet-runs-cluster-commands",
            Self::ClosedTailnetKeepsNodes => "closed-tailnet-keeps-nodes",
            Self::DeletionInFirstTailnet => "deletion-in-first-tailnet",
            Self::DeadlinesOfNeighbour => "deadlines-of-neighbour",
            Self::LocatorsKept => "locators-kept",
            Self::ForeignKeyAccepted => "foreign-key-accepted",
            Self::UserNodeKept => "user-node-kept",
        }
    }

    /// Returns the bug with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|bug| bug.name() == name)
    }
}

/// Error for a name that no bug has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown planted bug {0:?}: use one of {known}, or unset the variable",
    known = Bug::ALL.map(Bug::name).join(", ")
)]
pub struct UnknownBug(pub String);

/// Returns the bug that the environment selects; always `None` in a build without planted bugs.
///
/// # Errors
/// The environment names an unknown bug; the text lists the known ones.
#[cfg(not(feature = "planted-bugs"))]
pub const fn chosen_bug() -> Result<Option<Bug>, UnknownBug> {
    Ok(None)
}

#[cfg(feature = "planted-bugs")]
pub use self::environment::{chosen as chosen_bug, is_planted, plant};

/// Returns true if `bug` is enabled; always false in a build without planted bugs.
#[cfg(not(feature = "planted-bugs"))]
pub const fn is_planted(_bug: Bug) -> bool {
    false
}

#[cfg(feature = "planted-bugs")]
mod environment {
    use std::cell::Cell;
    use std::sync::OnceLock;

    use super::{Bug, PLANTED_BUG, UnknownBug};

    static CHOSEN: OnceLock<Result<Option<Bug>, UnknownBug>> = OnceLock::new();

    thread_local! {
        static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
    }

    /// Enables a bug on this thread, or disables it again.
    pub fn plant(bug: Option<Bug>) {
        PLANTED.set(bug);
    }

    /// Returns true if `bug` is enabled in this process or on this thread.
    pub fn is_planted(bug: Bug) -> bool {
        PLANTED.get() == Some(bug) || matches!(named(), Ok(Some(named)) if *named == bug)
    }

    /// Returns the bug that the environment names; `None` if the variable is unset or empty.
    pub fn chosen() -> Result<Option<Bug>, UnknownBug> {
        named().clone()
    }

    fn named() -> &'static Result<Option<Bug>, UnknownBug> {
        let read = || match std::env::var_os(PLANTED_BUG) {
            Some(name) if !name.is_empty() => parse(&name.to_string_lossy()).map(Some),
            Some(_) | None => Ok(None),
        };
        CHOSEN.get_or_init(read)
    }

    fn parse(name: &str) -> Result<Bug, UnknownBug> {
        Bug::named(name).ok_or_else(|| UnknownBug(name.to_owned()))
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_bug_is_chosen_by_its_name_and_an_unknown_name_lists_all() {
            for bug in Bug::ALL {
                assert_eq!(parse(bug.name()), Ok(bug));
            }
            let refused = parse("no-such-bug").unwrap_err().to_string();
            assert!(refused.contains("\"no-such-bug\"") && refused.contains("stale-lease"));
        }
    }
}
