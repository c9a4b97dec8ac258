//! Deadlines: changes that happen at a certain time, without a command of their own. The times are
//! a pure function of the rows.

mod apply;
mod retention;
mod schedule;

use hydrascale_types::{NodeId, TailnetId, Timestamp, UserId};
use imbl::{OrdMap, OrdSet};

use super::SshLogin;

/// Change that happens at a deadline. Of several changes at the same time, key expiries come last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deadline {
    /// The interactive login with this auth ID expires.
    Login(String),
    /// The grace period after the node's map stream ended is over: the node goes offline.
    MapStream(NodeId),
    /// The clients of the node have stopped taking turns: it is no longer duplicated.
    Duplicate(NodeId),
    /// The last replica of the ephemeral node is down or back: its timer pauses or resumes.
    EphemeralPause(NodeId),
    /// The ephemeral node was offline for too long: it is deleted.
    Ephemeral(NodeId),
    /// An attribute of the node expires.
    Attribute(NodeId),
    /// The node's key expires in a day: webhooks get an event.
    ExpiryWarning(NodeId),
    /// The SSH login with this auth ID expires.
    SshCheck(String),
    /// The approval of this SSH login is older than any policy allows.
    SshApproval(SshLogin),
    /// The sign-in at an identity provider with this ID expires.
    SignIn(String),
    /// The user has not logged in during the grace period, and is suspended.
    Grace(UserId),
    /// A request of the user for access ends, or is deleted.
    Access(UserId),
    /// The end date of the user is near, or has come.
    EndDate(UserId),
    /// The attributes from this inventory are no longer valid: some nodes lose them.
    Inventory(String),
    /// The deleted tailnet can no longer be brought back: its entry is removed.
    Tailnet(TailnetId),
    /// The router has worked for long enough since its failure: it can take its routes back.
    Failback(NodeId),
    /// A committed restore continues, or an unfinished upload is discarded.
    Restore,
    /// The node's key expires: its peers get a delta.
    Expiry(NodeId),
}

/// All deadlines, in order of time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Deadlines {
    order: OrdSet<(Timestamp, Deadline)>,
    times: OrdMap<Deadline, Timestamp>,
}

impl Deadlines {
    /// Sets the time of a change; `None` removes it.
    pub(super) fn set(&mut self, deadline: Deadline, at: Option<Timestamp>) {
        if let Some(old) = self.times.get(&deadline).copied() {
            if at == Some(old) {
                return;
            }
            self.order.remove(&(old, deadline.clone()));
        }
        match at {
            Some(at) => {
                self.times.insert(deadline.clone(), at);
                self.order.insert((at, deadline));
            }
            None => {
                self.times.remove(&deadline);
            }
        }
    }

    /// Returns the nodes whose keys expire at exactly this time.
    pub(super) fn expiries_at(&self, at: Timestamp) -> impl Iterator<Item = NodeId> + '_ {
        let from = (at, Deadline::Expiry(NodeId(0)));
        let same = self.order.range(from..).take_while(move |(time, _)| *time == at);
        same.filter_map(|(_, deadline)| match deadline {
            Deadline::Expiry(id) => Some(*id),
            Deadline::Login(_)
            | Deadline::MapStream(_)
            | Deadline::Duplicate(_)
            | Deadline::ExpiryWarning(_)
            | Deadline::EphemeralPause(_)
            | Deadline::Ephemeral(_)
            | Deadline::Attribute(_)
            | Deadline::SignIn(_)
            | Deadline::Grace(_)
            | Deadline::Access(_)
            | Deadline::EndDate(_)
            | Deadline::Inventory(_)
            | Deadline::Tailnet(_)
            | Deadline::Failback(_)
            | Deadline::Restore
            | Deadline::SshCheck(_)
            | Deadline::SshApproval(_) => None,
        })
    }

    /// Returns the earliest deadline.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.order.get_min().map(|(at, _)| *at)
    }

    /// Returns the earliest change if it is due.
    pub(super) fn first(&self, now: Timestamp) -> Option<Deadline> {
        self.order.get_min().filter(|(at, _)| *at <= now).map(|(_, deadline)| deadline.clone())
    }
}
