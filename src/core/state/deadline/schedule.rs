//! Computation of the deadlines of rows, after each change of a row.

use hydrascale_types::{NodeId, Timestamp};

use super::Deadline;
use crate::tables::query::SSH_APPROVAL_LIFE;
use crate::{MapStream, PendingLogin, Replica, SshLogin, State};

impl State {
    /// Returns the time at which a map stream ended and the time at which its node goes offline;
    /// `None` while the stream is open.
    pub(crate) fn map_stream_end(&self, stream: &MapStream) -> Option<MapStreamEnd> {
        let settings = self.settings()?;
        if let Some(at) = stream.closed_at {
            return Some(MapStreamEnd { at, offline_at: at.saturating_add(settings.stream_grace) });
        }
        let replica = self.replicas.get(&stream.replica)?;
        let at = replica_end(replica, stream)?;
        Some(MapStreamEnd { at, offline_at: at.saturating_add(settings.replica_grace) })
    }

    /// Returns true if the map stream is open: it was not closed, and the incarnation of the
    /// replica that serves it still runs.
    pub fn is_stream_open(&self, stream: &MapStream) -> bool {
        self.map_stream_end(stream).is_none()
    }

    pub(crate) fn refresh_map_stream_deadline(&mut self, id: NodeId) {
        let stream = self.map_streams.get(&id);
        let at = stream.and_then(|stream| self.map_stream_end(stream)).map(|end| end.offline_at);
        let duplicated_until = stream.and_then(|stream| stream.processes.duplicated_until);
        self.index.deadlines.set(Deadline::MapStream(id), at);
        self.index.deadlines.set(Deadline::Duplicate(id), duplicated_until);
    }

    pub(crate) fn refresh_node_deadlines(&mut self, id: NodeId) {
        let node = self.nodes.get(&id);
        let ephemeral = node.and_then(|node| self.ephemeral_end(node));
        let announced = self.tailnet.as_ref().map(|tailnet| tailnet.announced_until);
        let expiry = node.and_then(|node| node.expires_at).filter(|at| Some(*at) > announced);
        let attribute = node.and_then(|node| node.attributes.expiries().map(|(_, at)| at).min());
        self.index.deadlines.set(Deadline::Attribute(id), attribute);
        self.index.deadlines.set(Deadline::Ephemeral(id), ephemeral);
        self.index.deadlines.set(Deadline::Expiry(id), expiry);
        let warning = expiry.and_then(|at| self.webhooks.warning_time(id, at));
        self.index.deadlines.set(Deadline::ExpiryWarning(id), warning);
    }

    pub(crate) fn refresh_login_deadline(&mut self, auth_id: &str) {
        let at = self.pending_logins.get(auth_id).and_then(|login| self.login_end(login));
        self.index.deadlines.set(Deadline::Login(auth_id.to_owned()), at);
    }

    pub(crate) fn refresh_ssh_check_deadline(&mut self, auth_id: &str) {
        let check = self.ssh_checks.get(auth_id);
        let at = check.and_then(|check| {
            let ttl = self.settings()?.login_ttl;
            Some(check.created_at.saturating_add(ttl))
        });
        self.index.deadlines.set(Deadline::SshCheck(auth_id.to_owned()), at);
    }

    pub(crate) fn refresh_ssh_approval_deadline(&mut self, login: &SshLogin) {
        let approval = self.ssh_approvals.get(login);
        let at = approval.map(|row| row.approved_at.saturating_add(SSH_APPROVAL_LIFE));
        self.index.deadlines.set(Deadline::SshApproval(login.clone()), at);
    }

    /// Recomputes all deadlines, after a change that affects many rows.
    pub(crate) fn refresh_all_deadlines(&mut self) {
        let map_streams: Vec<NodeId> = self.map_streams.keys().copied().collect();
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        let logins: Vec<String> = self.pending_logins.keys().cloned().collect();
        let checks: Vec<String> = self.ssh_checks.keys().cloned().collect();
        for id in map_streams {
            self.refresh_map_stream_deadline(id);
        }
        for id in nodes {
            self.refresh_node_deadlines(id);
        }
        for auth_id in logins {
            self.refresh_login_deadline(&auth_id);
        }
        for auth_id in checks {
            self.refresh_ssh_check_deadline(&auth_id);
        }
    }

    fn login_end(&self, login: &PendingLogin) -> Option<Timestamp> {
        Some(login.created_at.saturating_add(self.settings()?.login_ttl))
    }
}

/// End of a map stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MapStreamEnd {
    /// Time at which the map stream ended.
    pub(crate) at: Timestamp,
    /// End of the grace period.
    pub(crate) offline_at: Timestamp,
}

/// Returns the time at which the replica stopped serving a map stream; `None` if it still serves
/// it.
fn replica_end(replica: &Replica, stream: &MapStream) -> Option<Timestamp> {
    if stream.incarnation == replica.incarnation {
        return replica.down_since.map(|at| at.max(stream.opened_at));
    }
    let ended = replica.ended.iter().find(|(incarnation, _)| *incarnation == stream.incarnation);
    Some(ended.map_or(stream.opened_at, |(_, at)| (*at).max(stream.opened_at)))
}
