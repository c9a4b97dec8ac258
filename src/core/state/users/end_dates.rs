//! End dates: a user is suspended at a set time, which is announced beforehand.

use std::time::Duration;

use hydrascale_proto::state::v1::{EndDate, SetEndDate};
use hydrascale_types::{Timestamp, UserId};

use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::rights::caller::require;
use crate::rights::{Area, Rights};
use crate::tables::Storage;
use crate::{Change, Entity, Node, NodeChange, State, SuspendedBy, User, UserKey, reason};

/// Time before an end date at which it is announced; at most half of the whole period.
const NOTICE: Duration = Duration::from_hours(3 * 24);
/// Actor in the audit records about an end date.
const ACTOR: &str = "time limit";

impl User {
    /// Returns the end date, also if it has passed.
    pub fn ends_at(&self) -> Option<Timestamp> {
        self.end_date.map(|end| Timestamp::from_unix_ms(end.at_ms))
    }

    /// Returns true if the end date has suspended the user.
    pub fn has_ended(&self) -> bool {
        self.suspended_by.contains(&SuspendedBy::EndDate)
    }

    /// Returns the end date if it is near, and the user still has access.
    pub fn announced_end(&self) -> Option<Timestamp> {
        self.ends_at()
            .filter(|_| self.end_date.is_some_and(|end| end.is_announced) && !self.is_suspended())
    }

    pub(crate) fn pending_end(&self) -> Option<Timestamp> {
        self.ends_at().filter(|_| !self.has_ended())
    }

    /// Returns the time of the announcement, and after that the end date.
    pub(crate) fn end_deadline(&self) -> Option<Timestamp> {
        let (end, at) = self.end_date.zip(self.pending_end())?;
        let period = at.saturating_since(Timestamp::from_unix_ms(end.set_at_ms));
        Some(if end.is_announced { at } else { at.saturating_sub(NOTICE.min(period / 2)) })
    }

    /// Returns true if this version of a user ends earlier than another.
    pub(crate) fn ends_before(&self, other: &Self) -> bool {
        self.ends_at().is_some_and(|at| other.ends_at().is_none_or(|other| at < other))
    }

    /// Replaces the end date. Only one that is still to come lifts the suspension by an earlier one.
    pub(super) fn set_end(&mut self, at: Option<Timestamp>, now: Timestamp) {
        self.end_date = at.map(|at| EndDate {
            at_ms: at.unix_ms(),
            set_at_ms: now.unix_ms(),
            is_announced: false,
        });
        if at.is_some_and(|at| at <= now) {
            self.suspended_by.insert(SuspendedBy::EndDate);
        } else {
            self.suspended_by.remove(&SuspendedBy::EndDate);
        }
    }
}

impl State {
    /// Returns the users whose end date is near.
    pub fn users_ending_soon(&self) -> impl Iterator<Item = &User> {
        self.users.find(UserKey::EndsSoon).map(AsRef::as_ref)
    }

    /// Adds the nodes whose suspension differs from `before` to a change of their users. A state
    /// from [`Self::without_expired_access`] has such nodes without a command.
    pub fn compare_suspensions(&self, before: &Self, change: &mut Change) {
        let nodes = change.users.iter().flat_map(|id| self.nodes_by_user(*id));
        let differences = Vec::from_iter(nodes.filter_map(|node| {
            let old =
                before.node(node.id).filter(|old| old.owner_suspended != node.owner_suspended)?;
            Some((node.id, NodeChange::between(old, node)))
        }));
        for (id, difference) in differences {
            change.node(id, difference);
        }
    }

    /// Suspends the users whose end date has come. The result is only for readers.
    pub(super) fn suspend_ended_users(&mut self, now: Timestamp) {
        for (_, id) in self.users.ending.clone().into_iter().take_while(|(at, _)| *at <= now) {
            let Some(mut user) = self.user(id).map(|user| User::clone(user)) else { continue };
            user.suspended_by.insert(SuspendedBy::EndDate);
            User::store(self, id, Some(user));
            for node in Vec::from_iter(self.nodes_by_user(id).cloned()) {
                Node::store(
                    self,
                    node.id,
                    Some(Node { owner_suspended: true, ..Node::clone(&node) }),
                );
            }
        }
    }
}

impl Txn<'_> {
    pub(crate) fn set_end_date(&mut self, op: &SetEndDate) -> OpResult {
        let old = self.existing_user(UserId(op.user_id))?;
        let mut user = old.clone();
        user.set_end(op.at_ms.map(|at| Timestamp::from_unix_ms(at).max(self.now())), self.now());
        let is_extension =
            old.is_guest() && !user.has_ended() && (old.has_ended() || old.ends_before(&user));
        if is_extension {
            let end = user.ends_at().ok_or_else(|| invalid(reason::guest_without_end()))?;
            super::guests::check_stay(end.saturating_since(self.now()))?;
            if !user.guest_groups().is_empty() {
                require(self.authority(), Rights::write(Area::Policy))?;
            }
        }
        self.put_user_with_nodes(user);
        if is_extension {
            self.record_creation(
                &Entity::Guest(old.id),
                self.state.person_of(&Entity::Guest(old.id)),
            );
        }
        Ok(done(op.user_id))
    }

    /// Announces the end date of a user, or suspends the user if it has come.
    pub(crate) fn follow_end_date(&mut self, id: UserId) {
        let Ok(mut user) = self.existing_user(id) else { return };
        let Some((end, at)) = user.end_date.zip(user.ends_at()) else { return };
        if at <= self.now() {
            self.record_about(&user, ACTOR, "user.suspend", "the end date has come");
            user.suspended_by.insert(SuspendedBy::EndDate);
        } else {
            self.record_about(&user, ACTOR, "user.announce_end", &format!("access ends at {at}"));
            user.end_date = Some(EndDate { is_announced: true, ..end });
        }
        self.put_user_with_nodes(user);
    }

    /// Keeps the length of the periods that a clock which was ahead has started.
    pub(crate) fn move_end_dates_back(&mut self, to: Timestamp) {
        for (_, id) in self.state.users.ending.clone() {
            let Ok(mut user) = self.existing_user(id) else { continue };
            let Some(end) = user.end_date.as_mut().filter(|end| end.set_at_ms > to.unix_ms())
            else {
                continue;
            };
            let step = end.set_at_ms.saturating_sub(to.unix_ms());
            end.at_ms = end.at_ms.saturating_sub(step);
            end.set_at_ms = to.unix_ms();
            if let Some(guest) = &mut user.guest {
                guest.invitation_until_ms = guest.invitation_until_ms.saturating_sub(step).max(0);
            }
            self.put_user_row(user);
        }
    }
}
