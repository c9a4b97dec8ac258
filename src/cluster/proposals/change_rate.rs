//! The quota `changes_per_second` of an additional tailnet, at this replica.
//!
//! A change passes a gate for its credential, and then one for each entity up the chain of creators.
//! A gate admits one change at a time, in the order of arrival. A credential and all that descends
//! from it thus have a single place in the line at its creator's gate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::Quota;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::rate::TokenBucket;
use hydrascale_state::{Entity, Queue, State};
use hydrascale_types::UserId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout};

use super::entry::inner_op;
use super::{QUEUE_WAIT_MAX, queue_of};
use crate::error::ProposeError;
use crate::metrics::{ClusterMetrics, Limit};
use crate::view::View;

/// Time whose changes can be made at once after a pause.
const BURST: Duration = Duration::from_secs(2);
/// Longest wait behind the changes of the same proposer, except for a revocation.
const OWN_WAIT_MAX: Duration = Duration::from_secs(2);
/// A revocation counts as one more change for each such part of its size.
const REVOCATION_UNIT_BYTES: usize = 128;
/// Number of gates in a chain of creators, from its start; limits the memory of a waiting change.
const DEPTH_MAX: usize = 64;

/// Origin of a change.
#[derive(Clone, Copy)]
pub(crate) enum Proposer<'a> {
    /// An operator or the local socket, to which the quota does not apply.
    Operator,
    Credential(&'a Credential),
    /// The server, for the named actor if there is one.
    System(&'a str),
}

impl Proposer<'_> {
    /// Returns the proposer's name, and the groups whose turns it shares, the largest first.
    fn position(self, op: &Op, state: &State) -> (String, Vec<String>) {
        let entity = match (self, inner_op(op)) {
            (_, Op::CreateOauthToken(token)) => Entity::Client(token.client_id.clone()),
            (Self::Credential(Credential::UserId(id)), _) => Entity::User(UserId(*id)),
            (Self::Credential(Credential::ApiKeyId(id)), _) => Entity::ApiKey(*id),
            (Self::Credential(Credential::OauthToken(prefix)), _) => Entity::Client(
                state.oauth_token(prefix).map(|token| token.client_id.clone()).unwrap_or_default(),
            ),
            (Self::System(actor), _) => {
                return (format!("system:{actor}"), vec!["system".to_owned()]);
            }
            (Self::Operator, _) => return (String::new(), Vec::new()),
        };
        let name = entity.to_string();
        let mut chain = vec![&name];
        chain.extend(
            state.lineage(&entity).map(|row| &row.creator).filter(|creator| !creator.is_empty()),
        );
        let groups = chain.into_iter().rev().take(DEPTH_MAX).cloned().collect();
        (name, groups)
    }
}

/// Each queue has the whole quota, so that a flood in one does not delay another. Reports of nodes
/// have other limits.
#[derive(Default)]
pub(crate) struct ChangeRate {
    administration: FairQueue,
    registrations: FairQueue,
    revocations: FairQueue,
}

impl ChangeRate {
    /// Waits until the quota and the share of the log allow a further change. A caller that stops
    /// waiting has used nothing. `rate_max` lowers the quota while disk space is short.
    pub(crate) async fn admit(
        &self,
        op: &Op,
        proposer: Proposer<'_>,
        rate_max: Option<u64>,
        view: &View,
        metrics: &ClusterMetrics,
    ) -> Result<(), ProposeError> {
        let kind = queue_of(op);
        let quota = view.state().quota(Quota::ChangesPerSecond).into_iter().chain(rate_max).min();
        let (queue, rate) = match (kind, quota) {
            _ if matches!(proposer, Proposer::Operator) => return Ok(()),
            (Queue::Report, _) | (_, None) => return Ok(()),
            (Queue::Admin, Some(rate)) => (&self.administration, rate),
            (Queue::Registration, Some(rate)) => (&self.registrations, rate),
            (Queue::Revocation, Some(rate)) => {
                let weight = 1 + inner_op(op).encoded_len() / REVOCATION_UNIT_BYTES;
                (&self.revocations, rate / weight as u64)
            }
        };
        let (name, groups) = proposer.position(op, &view.state());
        let Gates { own, shared } = queue.gates(name, groups);
        let passing = async {
            let mut turns = Vec::new();
            for gate in &shared {
                turns.push(gate.acquire().await);
            }
            queue.pace(kind, rate, view, metrics).await;
            drop(turns);
        };
        if kind == Queue::Revocation {
            let _turn = own.acquire().await;
            passing.await;
            return Ok(());
        }
        let start = Instant::now();
        if let Ok(_turn) = timeout(OWN_WAIT_MAX, own.acquire()).await
            && timeout(QUEUE_WAIT_MAX.saturating_sub(start.elapsed()), passing).await.is_ok()
        {
            return Ok(());
        }
        metrics.limit_hit(Limit::ChangesPerSecond);
        let cause = rate_max.map_or("", |_| ", because the disks of all replicas are nearly full");
        let reason = format!(
            "the tailnet exceeds its changes_per_second quota of {rate} or its share of the \
             log{cause}"
        );
        Err(ProposeError::Unavailable { reason })
    }
}

#[derive(Default)]
struct FairQueue {
    /// Gates by depth and name. Changes pass them by descending depth, which rules out a deadlock.
    gates: Mutex<BTreeMap<(usize, String), Arc<Semaphore>>>,
    /// The next change holds the lock while it waits.
    quota: tokio::sync::Mutex<TokenBucket>,
}

/// Gates of one change, in the order in which it passes them.
struct Gates {
    own: Arc<Semaphore>,
    shared: Vec<Arc<Semaphore>>,
}

impl FairQueue {
    fn gates(&self, name: String, groups: Vec<String>) -> Gates {
        let mut gates = self.gates.lock();
        gates.retain(|_, gate| Arc::strong_count(gate) > 1);
        let mut gate = |key: (usize, String)| {
            Arc::clone(gates.entry(key).or_insert_with(|| Arc::new(Semaphore::new(1))))
        };
        let own = gate((DEPTH_MAX, name));
        Gates { own, shared: groups.into_iter().enumerate().rev().map(gate).collect() }
    }

    async fn pace(&self, kind: Queue, rate: u64, view: &View, metrics: &ClusterMetrics) {
        let mut quota = self.quota.lock().await;
        let now = Instant::now();
        let interval = Duration::from_nanos(1_000_000_000 / rate.max(1));
        // A copy, so that a change that stops waiting has used nothing.
        let mut charged = *quota;
        charged.charge(interval, now);
        let mut wait = charged.debt(BURST, now);
        // Registrations have no turns to protect, and wait for the share in their batcher.
        if kind != Queue::Registration {
            wait = wait.max(view.log_share.account(kind).debt());
        }
        if !wait.is_zero() {
            metrics.limit_hit(Limit::LogShare);
            sleep_until(now + wait).await;
        }
        *quota = charged;
    }
}

#[cfg(test)]
mod tests;
