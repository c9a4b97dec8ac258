//! Transaction of a command: the state that it changes, with the resulting rows and changes.

mod write;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_machine::{FEATURE_LEVELS, RowWrite};
use hydrascale_proto::state::v1::{Rank, Refusal, RefusalCode};
use hydrascale_types::{NodeId, NodeKey, RegionId, Timestamp, UserId};

use self::write::TxnState;
use super::result::refuse;
use super::work::{ROW_STEPS, Work};
use crate::lock::state::NodeLock;
use crate::rights::Rights;
use crate::rights::caller::Caller;
use crate::tables::Record;
use crate::{
    Approval, Change, Entity, MapStream, Node, NodeChange, Replica, RunningTime, Settings,
    SshApproval, SshCheck, SshLogin, State, Tailnet, User, reason,
};

/// Log position of a command, the replicated time at which it takes effect, and the feature level
/// that determines its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyContext {
    /// Log index of the command's entry.
    pub index: u64,
    /// Replicated time; it decreases only by `ResetTime`.
    pub now: Timestamp,
    /// Feature level of the cluster at this log position.
    pub level: u32,
}

/// Command in progress on a copy of the state.
pub(crate) struct Txn<'a> {
    pub(crate) state: TxnState,
    /// Log index of the command's entry.
    pub(crate) index: u64,
    /// Time of the entry; see [`Self::now`].
    entry_time: Timestamp,
    /// Feature level of the entry. It is private, because only the dispatch may depend on it.
    pub(super) level: u32,
    /// Position of the current operation in its batch; 0 outside a batch.
    pub(crate) position: u32,
    /// Time that an operation of this command has set.
    pub(crate) set_time: Option<Timestamp>,
    writes: Vec<RowWrite>,
    /// Tailnet before the command. Its row is encoded at the end, because each new node changes it
    /// three times.
    stored_tailnet: Option<Arc<Tailnet>>,
    pub(crate) change: Change,
    pub(crate) work: Work,
    /// Caller of the operation in progress, if it comes from the API.
    pub(crate) caller: Option<Caller>,
    /// Rank of whoever has caused the operation in progress; the lowest one between operations.
    pub(crate) rank: Rank,
    /// Returns true for the key of a node of another tailnet.
    pub(crate) is_foreign: &'a dyn Fn(&NodeKey) -> bool,
    /// True if the operation in progress has given such a key to a node.
    pub(crate) has_foreign_key: bool,
    /// Running time of the cluster before the command.
    pub(crate) running_time: RunningTime,
    /// State that has the credentials of operators, if this is an additional tailnet.
    pub(crate) first_tailnet: Option<&'a State>,
}

/// State to restore if an operation is refused.
pub(crate) struct Savepoint {
    pub(crate) state: State,
    set_time: Option<Timestamp>,
    writes: usize,
    change: Change,
}

impl Txn<'_> {
    /// Starts the command of a log entry.
    pub(crate) fn new(state: State, ctx: &ApplyContext) -> Self {
        // An entry below the supported levels comes from the conversion of a data directory. Its
        // cluster has acknowledged it without today's limits, so they must not drop it.
        let work = if ctx.level < FEATURE_LEVELS.min { Work::unlimited() } else { Work::new() };
        Self {
            stored_tailnet: state.tailnet.clone(),
            state: TxnState(state),
            index: ctx.index,
            entry_time: ctx.now,
            level: ctx.level,
            position: 0,
            set_time: None,
            writes: Vec::new(),
            change: Change::default(),
            work,
            caller: None,
            rank: Rank::Member,
            is_foreign: &|_| false,
            has_foreign_key: false,
            running_time: RunningTime::default(),
            first_tailnet: None,
        }
    }

    /// Starts changes that are not a log entry of their own. They have no limits on work or size.
    pub(crate) fn outside_log(state: State, now: Timestamp) -> Self {
        let ctx = ApplyContext { index: 0, now, level: FEATURE_LEVELS.max };
        Self { work: Work::unlimited(), ..Self::new(state, &ctx) }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.set_time.unwrap_or(self.entry_time)
    }

    /// Returns the state, the last write of each row, and the change.
    pub(crate) fn finish(mut self) -> (State, Vec<RowWrite>, Change) {
        let stored = self.stored_tailnet.as_ref().map(Arc::as_ptr);
        let changed = self.state.tailnet.as_ref().filter(|now| Some(Arc::as_ptr(now)) != stored);
        self.writes.extend(changed.map(|tailnet| RowWrite::Put(tailnet.to_row())));
        let mut seen = BTreeSet::new();
        self.writes.reverse();
        self.writes.retain(|write| seen.insert(key_of(write).clone()));
        self.writes.reverse();
        (self.state.0, self.writes, self.change)
    }

    /// Saves the state. The change so far is set aside until the operation ends.
    pub(crate) fn savepoint(&mut self) -> Savepoint {
        Savepoint {
            state: self.state.clone(),
            set_time: self.set_time,
            writes: self.writes.len(),
            change: std::mem::take(&mut self.change),
        }
    }

    /// Keeps everything done since the savepoint.
    pub(crate) fn keep(&mut self, since: Savepoint) {
        let change = std::mem::replace(&mut self.change, since.change);
        self.change.merge(change);
    }

    /// Undoes everything done since the savepoint.
    pub(crate) fn roll_back(&mut self, to: Savepoint) {
        self.state.0 = to.state;
        self.set_time = to.set_time;
        self.writes.truncate(to.writes);
        self.change = to.change;
    }

    pub(crate) fn settings(&self) -> Result<Settings, Refusal> {
        let missing = || refuse(RefusalCode::Precondition, reason::tailnet_missing());
        self.state.settings().cloned().ok_or_else(missing)
    }

    /// Changes the tailnet's row, for example to assign the next ID.
    pub(crate) fn with_tailnet<T>(
        &mut self,
        alter: impl FnOnce(&mut Tailnet) -> T,
    ) -> Result<T, Refusal> {
        let missing = || refuse(RefusalCode::Precondition, reason::tailnet_missing());
        let mut tailnet = (**self.state.tailnet.as_ref().ok_or_else(missing)?).clone();
        let result = alter(&mut tailnet);
        self.put_tailnet(tailnet);
        Ok(result)
    }

    /// Records that key expiries up to this time were announced.
    pub(crate) fn announced_until(&mut self, now: Timestamp) {
        let tailnet = self.state.tailnet.as_ref().filter(|row| row.announced_until < now);
        if let Some(tailnet) = tailnet {
            self.put_tailnet(Tailnet { announced_until: now, ..(**tailnet).clone() });
        }
    }

    /// Stores a user. A suspension revokes the user's requests and their access for good.
    pub(crate) fn put_user(&mut self, mut user: User) {
        self.touch(|| Entity::User(user.id));
        user.confine_if_guest();
        let old = self.state.user(user.id).cloned();
        self.reserve_names_of_user(old.as_deref(), Some(&user));
        if user.is_suspended() {
            user.revoke_access(self.now(), |_| true);
        }
        let rights = |user: &User| Rights::of_role(user.role);
        let id = user.id;
        let is_promoted = old.is_some_and(|old| !rights(&old).covers(rights(&user)));
        self.put_user_row(user);
        if is_promoted {
            self.revoke_keys_beyond_creators(id);
            let nodes = Vec::from_iter(self.state.nodes_by_user(id).map(|node| node.id));
            self.hold_nodes_beyond_creators(&nodes);
        }
    }

    /// Stores a user in which only the requests for access have changed. The caller needs no right
    /// over the user for that.
    pub(crate) fn put_user_row(&mut self, user: User) {
        let old = self.state.user(user.id).cloned();
        self.write(user.id, Some(user));
        if let Some(old) = old {
            self.forget_lost_by(&old);
        }
    }

    pub(crate) fn delete_user(&mut self, id: UserId) {
        self.touch(|| Entity::User(id));
        let old = self.state.user(id).cloned();
        self.reserve_names_of_user(old.as_deref(), None);
        self.delete_refresh_token(id);
        // A user who came back from a backup must not be restored from an earlier deletion.
        self.revoke_deleted(&Entity::User(id));
        self.write::<User>(id, None);
        if let Some(old) = old {
            self.forget_lost_by(&old);
        }
        self.forget(Entity::User(id));
    }

    /// Stores a new or changed node; an equal one is skipped. If the owner or the advertised routes
    /// change, an administrator's decision about the routes no longer applies.
    pub(crate) fn put_node(&mut self, mut node: Node) {
        self.touch(|| Entity::Node(node.id));
        node.owner_suspended = self.state.is_suspended(node.user_id);
        node.is_pending = self.state.index.pending.contains(&node.id);
        if let Some(limit) = node.scheduled_expiry.filter(|at| *at > self.now()) {
            node.expires_at = Some(node.expires_at.map_or(limit, |at| at.min(limit)));
        }
        // A login or an administrator has given the node a new expiry.
        node.expired_on_request &= node.expires_at.is_some_and(|at| at <= self.now());
        node.logged_out &= node.expired_on_request;
        node.approval_revoked &= node.awaits_approval;
        node.auto_approved.retain(|route, _| node.approved_routes.binary_search(route).is_ok());
        node.follow_funnel(self.state.base_domain());
        let old = self.state.nodes.get(&node.id).cloned();
        if let Some(old) = &old {
            let is_owned_otherwise = (old.user_id, &old.tags) != (node.user_id, &node.tags);
            node.has_predecessor &= !is_owned_otherwise && old.given_name == node.given_name;
            node.expiry_is_chosen &= old.user_id == node.user_id;
            if is_owned_otherwise || old.hostinfo.routable_ips != node.hostinfo.routable_ips {
                node.routes_set_under = 0;
            }
            if old.approved_routes != node.approved_routes
                && old.routes_as_written == node.routes_as_written
            {
                node.routes_as_written.clear();
            }
            // The node may now be used by another person than the one who was checked.
            if is_owned_otherwise
                || old.node_key != node.node_key
                || node.owner_suspended
                || node.is_pending
            {
                self.delete_ssh_logins_from(node.id);
            }
            // The approvals were for logins to a node of the previous owner.
            if is_owned_otherwise {
                self.delete_ssh_logins_to(node.id);
            }
            self.follow_service_node(old, &node);
        }
        if old.as_deref() == Some(&node) {
            return;
        }
        let id = node.id;
        self.work.add(node.route_steps().max(old.as_deref().map_or(0, Node::route_steps)));
        self.reserve_names_of_node(old.as_deref(), Some(&node));
        let loses_approval = old.as_ref().is_some_and(|old| {
            old.approved_routes != node.approved_routes
                || (old.awaits_approval, old.approval_revoked)
                    != (node.awaits_approval, node.approval_revoked)
                || old.attributes != node.attributes
                || old.serial_numbers != node.serial_numbers
        });
        let old_home = old.as_ref().and_then(|node| node.home_derp);
        let home = node.home_derp;
        let has_new_key = old.is_none_or(|old| old.node_key != node.node_key);
        self.has_foreign_key |= has_new_key && (self.is_foreign)(&node.node_key);
        self.change_home(old_home, home, |txn| txn.write(id, Some(node)));
        if loses_approval {
            self.forget_approvals(id);
        }
    }

    fn forget_approvals(&mut self, id: NodeId) {
        for approval in
            [Approval::Device, Approval::Identity, Approval::Attributes, Approval::Routes]
        {
            self.forget(Entity::Approval(id, approval));
        }
    }

    /// Deletes a node, its map stream, the SSH checks from and to it, and the approvals of SSH
    /// logins from it.
    pub(crate) fn delete_node_row(&mut self, node: &Node) {
        let id = node.id;
        self.touch(|| Entity::Node(id));
        // The events are queued later, when it is too late to stop.
        self.work.add(node.route_steps() + self.state.webhooks.rows.len() * ROW_STEPS);
        self.reserve_names_of_node(Some(node), None);
        self.delete_ssh_logins_from(id);
        self.delete_ssh_checks(|check| check.dst == id);
        self.delete_marks(id);
        self.release_serial_numbers(node);
        self.delete_ephemeral_timer(id);
        self.delete_service_node(id);
        if self.state.lock.nodes.contains_key(&id) {
            self.delete::<NodeLock>(id);
        }
        if self.state.map_streams.contains_key(&id) {
            // This flag is only about nodes that still exist.
            let duplicates = self.change.duplicates;
            self.delete::<MapStream>(id);
            self.change.duplicates = duplicates;
        }
        self.change_home(node.home_derp, None, |txn| txn.write::<Node>(id, None));
        self.forget_approvals(id);
        self.forget(Entity::Node(id));
    }

    fn delete_ssh_checks(&mut self, is_due: impl Fn(&SshCheck) -> bool) {
        self.work.add(self.state.ssh_checks.len());
        let checks = self.state.ssh_checks().filter(|check| is_due(check));
        let ids: Vec<String> = checks.map(|check| check.auth_id.clone()).collect();
        for auth_id in ids {
            self.delete::<SshCheck>(auth_id);
        }
    }

    /// Adds the pending checks of this login to the change, which wakes the tasks that wait for
    /// them.
    pub(crate) fn announce_ssh_login(&mut self, login: &SshLogin) {
        let checks = self.state.ssh_checks();
        let same = checks.filter(|check| check.approved.is_none() && check.login() == *login);
        let ids = same.map(|check| check.auth_id.clone());
        self.change.ssh_checks.extend(ids);
    }

    /// Deletes the checks and approvals of SSH logins from this node.
    fn delete_ssh_logins_from(&mut self, src: NodeId) {
        self.delete_ssh_checks(|check| check.src == src);
        let first = SshLogin { src, dst: NodeId(0), local_user: String::new() };
        let approved = self.state.ssh_approvals.range(first..);
        let own = approved.take_while(|(login, _)| login.src == src);
        let logins: Vec<SshLogin> = own.map(|(login, _)| login.clone()).collect();
        self.delete_ssh_approvals(logins);
    }

    /// Deletes the checks and approvals of SSH logins to this node.
    fn delete_ssh_logins_to(&mut self, dst: NodeId) {
        self.delete_ssh_checks(|check| check.dst == dst);
        self.work.add(self.state.ssh_approvals.len());
        let approved = self.state.ssh_approvals.keys();
        let own = approved.filter(|login| login.dst == dst);
        let logins: Vec<SshLogin> = own.cloned().collect();
        self.delete_ssh_approvals(logins);
    }

    fn delete_ssh_approvals(&mut self, logins: Vec<SshLogin>) {
        for login in logins {
            self.delete::<SshApproval>(login);
        }
    }

    pub(crate) fn delete_map_stream(&mut self, id: NodeId) {
        self.release_service_region(id);
        self.delete::<MapStream>(id);
    }

    /// Stores a replica's row; an equal one is skipped.
    pub(crate) fn put_replica(&mut self, replica: Replica) {
        let old = self.state.replicas.get(&replica.id);
        if old.is_some_and(|old| **old == replica) {
            return;
        }
        // If the policy hides regions, clients can get relays that the state's own map does not list.
        self.change.derp_map |= old.is_some_and(|old| {
            (&old.relay, old.relay_silent) != (&replica.relay, replica.relay_silent)
                || old.incarnation != replica.incarnation
                    && self.state.replicas_with_own_relay().len() > 1
        });
        // The dial plan is sent with the DERP map, and lists the replicas that are up.
        let is_dialled =
            |replica: &Replica| replica.relay.is_some() && replica.down_since.is_none();
        self.change.derp_map |= old.is_some_and(|old| is_dialled(old)) != is_dialled(&replica);
        let old_map = self.state.derp_map();
        self.write(replica.id, Some(replica));
        self.change.derp_map |= self.state.derp_map() != old_map;
    }

    pub(crate) fn announce_key_expiry(&mut self, id: NodeId) {
        self.count_routes(id);
        self.change.node(id, NodeChange::EXPIRY);
    }

    /// Changes the home region of a node. This can add the region of a relay that no longer runs to
    /// the DERP map, or remove it.
    fn change_home(
        &mut self,
        from: Option<RegionId>,
        to: Option<RegionId>,
        alter: impl FnOnce(&mut Self),
    ) {
        let retired = |txn: &Self, region: Option<RegionId>| {
            from != to && region.is_some_and(|region| txn.state.is_retired_region(region))
        };
        if !retired(self, from) && !retired(self, to) {
            return alter(self);
        }
        let old_map = self.state.derp_map();
        alter(self);
        self.change.derp_map |= self.state.derp_map() != old_map;
    }
}

fn key_of(write: &RowWrite) -> &Bytes {
    match write {
        RowWrite::Put(row) => &row.key,
        RowWrite::Delete(key) => key,
    }
}
