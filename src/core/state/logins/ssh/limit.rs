//! Limits on the number of SSH logins that are pending approval. At the limit, a new login is
//! refused; pending logins are never removed to make room.

use hydrascale_types::{NodeId, UserId};

use crate::State;
use crate::reason::{self, Reason};
use crate::tables::query::MAX_SSH_CHECKS;

/// Maximum number of pending logins from one owner to the nodes of another. A person needs only a
/// few. A malicious node that invents logins of another owner can use up only this part of that
/// owner's limit.
pub(crate) const CHECKS_PER_PAIR_MAX: usize = 16;
/// Maximum number of pending logins from one owner, and of those to the nodes of one owner.
pub(crate) const CHECKS_PER_OWNER_MAX: usize = 64;

/// Limit that prevents a new SSH login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.reason())]
pub enum SshLoginLimit {
    /// `CHECKS_PER_PAIR_MAX` is reached.
    Pair,
    /// `CHECKS_PER_OWNER_MAX` is reached for the owner of the source.
    Source,
    /// `CHECKS_PER_OWNER_MAX` is reached for the owner of the destination.
    Destination,
    /// `MAX_SSH_CHECKS` is reached.
    Tailnet,
}

impl SshLoginLimit {
    /// Returns the reason that a refused command stores.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Pair => reason::ssh_pair_limit(),
            Self::Source => reason::ssh_source_limit(),
            Self::Destination => reason::ssh_destination_limit(),
            Self::Tailnet => reason::ssh_tailnet_limit(),
        }
    }
}

/// Owner for whom the logins of a node are counted: its user, or the node itself if it is tagged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LoginOwner {
    User(UserId),
    Node(NodeId),
}

impl State {
    /// Returns the limit that prevents a new SSH login from `src` to `dst`, if any.
    pub fn ssh_login_limit(&self, src: NodeId, dst: NodeId) -> Option<SshLoginLimit> {
        self.reached_limit(src, dst, 1)
    }

    /// Returns the limit that prevents a new sign-in to a web client, if any. Sign-ins need no SSH
    /// rule, so they stop at half of each limit and cannot block SSH logins.
    pub fn web_client_limit(&self, src: NodeId, dst: NodeId) -> Option<SshLoginLimit> {
        self.reached_limit(src, dst, 2)
    }

    fn reached_limit(&self, src: NodeId, dst: NodeId, divisor: usize) -> Option<SshLoginLimit> {
        let from = self.login_owner(src);
        let at = self.login_owner(dst);
        let (mut all, mut same_source, mut same_destination, mut same_pair) = (0, 0, 0, 0);
        for check in self.ssh_checks().filter(|check| check.approved.is_none()) {
            let is_from = self.login_owner(check.src) == from;
            let is_at = self.login_owner(check.dst) == at;
            all += 1;
            same_source += usize::from(is_from);
            same_destination += usize::from(is_at);
            same_pair += usize::from(is_from && is_at);
        }
        if same_pair >= CHECKS_PER_PAIR_MAX / divisor {
            Some(SshLoginLimit::Pair)
        } else if same_source >= CHECKS_PER_OWNER_MAX / divisor {
            Some(SshLoginLimit::Source)
        } else if same_destination >= CHECKS_PER_OWNER_MAX / divisor {
            Some(SshLoginLimit::Destination)
        } else {
            (all >= MAX_SSH_CHECKS / divisor).then_some(SshLoginLimit::Tailnet)
        }
    }

    fn login_owner(&self, id: NodeId) -> LoginOwner {
        let owner = self.node(id).and_then(|node| node.user_id);
        owner.map_or(LoginOwner::Node(id), LoginOwner::User)
    }
}
