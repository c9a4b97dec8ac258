//! Whether this replica still belongs to the cluster that it reaches, and whether a caller does.

use futures::future::join_all;

use super::Core;
use crate::Fatal;
use crate::trust::tls::rejoin_settings;

const EXCLUDED: &str = "the data directory of this replica has a different history from the \
                        replicas that it reaches, so one side runs on copies, such as clones or \
                        restored snapshots of virtual machines. This replica serves no clients \
                        and keeps its data. Stop the copies, and start each replica with the \
                        directory that it last used in production. If the problem remains, replace \
                        the rejected replica once the others have a quorum, or use `cluster \
                        recover` if they are lost";

impl Core {
    /// Returns the reason and the remedy while this replica must not serve.
    pub(crate) fn halted(&self) -> Option<&str> {
        self.divergence.halted().or_else(|| self.is_excluded().then_some(EXCLUDED))
    }

    /// Returns true while disputes about its history keep this replica out of every quorum.
    pub(crate) fn is_excluded(&self) -> bool {
        let incarnations = self.pool.incarnations();
        if incarnations.is_doubted() {
            return true;
        }
        let disputing = incarnations.disputes().responders();
        !disputing.is_empty()
            && !self.is_majority(|id| !disputing.contains(&id))
            && self.is_cut_off()
    }

    /// Returns true if this replica has not had a leader in this start, or has lost it.
    fn is_cut_off(&self) -> bool {
        !self.pool.incarnations().is_established() || self.lacks_leader().is_some()
    }

    /// Returns true if `includes` holds for a majority of the voters.
    fn is_majority(&self, includes: impl Fn(u64) -> bool) -> bool {
        let stored = self.effective_membership();
        stored.voter_ids().filter(|id| includes(*id)).count() > stored.voter_ids().count() / 2
    }

    /// Returns true if the cluster has never assigned the id `caller`, as with a replica that has
    /// joined a clone of it. Without a leader, this replica may only be behind.
    pub(crate) fn is_outsider(&self, caller: u64) -> bool {
        caller > self.records.load().last_replica_id()
            && self.member(caller).is_none()
            && self.member(self.id()).is_some()
            && self.metrics().vote.leader_id.node_id != caller
            && self.lacks_leader().is_none()
    }

    /// Returns the problem and the remedy if a process with the id of a member has another history.
    pub(crate) fn dispute_with(&self, id: u64) -> Option<String> {
        let disputes = self.pool.incarnations().disputes();
        let addr = match disputes.responders().contains(&id) {
            true => self.pool.address(id),
            false => disputes.caller_addr(id),
        }?;
        Some(format!(
            "has run at {addr} with a different history from replica {}, which ignores that \
             process. One of the two uses a copy of a data directory: stop the copy, and keep its \
             data",
            self.id()
        ))
    }

    /// Stops this replica if it has no quorum because the cluster has removed it. A member must say
    /// so, or the unknown replicas at so many of the voters' addresses that no quorum remains.
    pub(super) async fn check_removal(&self) {
        if !self.is_cut_off() {
            return;
        }
        let responding = self.probes.recent(self.timing.reachable_within());
        let responds =
            |id: u64| id == self.id() || responding.iter().any(|(other, _)| *other == id);
        if self.is_majority(responds) {
            return;
        }
        let silent = self.others().into_iter().filter(|id| !responds(*id));
        let asked: Vec<_> = silent.map(|id| self.ask_about_removal(id)).collect();
        let reports: Vec<RemovalReport> = join_all(asked).await.into_iter().flatten().collect();
        let is_confirmed = reports.iter().any(|report| report.from == report.at_address_of)
            || !self.is_majority(|id| reports.iter().all(|report| report.at_address_of != id));
        if !reports.is_empty() && is_confirmed && self.is_cut_off() {
            self.fatal.report(Fatal::Removed);
        }
    }

    /// Asks the replica at the address of `member`, which may have replaced that member.
    async fn ask_about_removal(&self, member: u64) -> Option<RemovalReport> {
        let addr = self.pool.address(member)?;
        let tls = rejoin_settings(&self.identity.cluster_id, &self.credentials.load()).ok()?;
        let from = self.pool.occupant(&addr, tls).await?;
        if from != member {
            if self.member(from).is_some() || self.records.load().is_removed(from) {
                return None;
            }
            self.pool.set_address(from, &addr);
        }
        let is_removed = self.pool.reports_removal(from, self.timing.connect()).await;
        is_removed.then_some(RemovalReport { from, at_address_of: member })
    }
}

/// Response that the cluster has removed this replica.
struct RemovalReport {
    from: u64,
    at_address_of: u64,
}
