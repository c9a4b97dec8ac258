//! Public address records for the names of nodes with Funnel on.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hydrascale_cluster::{Alarm, Cluster, ProposeError, ReadError};
use hydrascale_findings::FindingCode;
use hydrascale_netmap::NetmapInput;
use hydrascale_proto::state::v1::SetFunnelRecords;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::timers::next_tick;
use tokio::time::sleep;

use super::metrics::DnsMetrics;
use super::provider::{AddressUpdate, Provider, ProviderError};

/// Interval at which the leader looks for changes. Its tick also wakes other tasks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Alarm about records that the provider did not update; cleared when it has all of them.
pub(super) const ALARM: &str = "Funnel records";

/// Function that returns the input of netmaps as of a log index of a change or later; `None` when
/// the replica stops.
pub type NetmapInputSource =
    Arc<dyn Fn(u64) -> BoxFuture<'static, Option<Arc<NetmapInput>>> + Send + Sync>;

/// Names with Funnel on, and the addresses to which they point.
#[derive(Clone)]
pub struct FunnelNames {
    /// Domain of the names of nodes.
    pub base_domain: String,
    /// Public addresses of the ingresses; empty = no name is published.
    pub addresses: BTreeSet<IpAddr>,
    /// Source of the nodes with Funnel on.
    pub netmap_input_at: NetmapInputSource,
}

impl FunnelNames {
    /// Returns true if a name, in lower case and without a final dot, is published.
    pub(super) fn contains(&self, input: &NetmapInput, name: &str) -> bool {
        let (label, domain) = name.split_once('.').unwrap_or_default();
        domain == self.base_domain && input.funnel_nodes().any(|node| node.given_name == label)
    }

    fn all(&self, input: &NetmapInput) -> BTreeSet<String> {
        let nodes = input.funnel_nodes().filter(|_| !self.addresses.is_empty());
        nodes.map(|node| format!("{}.{}", node.given_name, self.base_domain)).collect()
    }
}

/// Task that keeps the records at a provider equal to the names with Funnel on, on the leader.
pub struct FunnelPublisher {
    cluster: Cluster,
    names: FunnelNames,
    provider: Box<dyn Provider>,
    metrics: DnsMetrics,
    /// Names whose records the provider has confirmed in `term`. The state has a name before the
    /// provider does, so a new leader sends all of them again.
    confirmed: BTreeSet<String>,
    term: u64,
}

/// Reason why the records are not up to date.
#[derive(Debug, thiserror::Error)]
pub(super) enum SyncError {
    #[error("this replica is no longer the leader")]
    NotLeader,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Provider(#[from] ProviderError),
}

impl FunnelPublisher {
    /// Creates the publisher.
    pub fn new(
        cluster: Cluster,
        names: FunnelNames,
        provider: Box<dyn Provider>,
        metrics: DnsMetrics,
    ) -> Self {
        Self { cluster, names, provider, metrics, confirmed: BTreeSet::new(), term: 0 }
    }

    /// Updates the records while this replica is the leader. Never returns.
    pub async fn run(mut self) {
        while self.has_work() {
            next_tick(CHECK_INTERVAL).await;
            if self.cluster.leads()
                && let Err(error) = self.sync().await
            {
                tracing::debug!(%error, "cannot update the records of Funnel, retrying");
                sleep(RETRY_PAUSE).await;
            }
        }
        std::future::pending().await
    }

    /// Returns false if no addresses are configured, and no records of earlier ones are left.
    fn has_work(&self) -> bool {
        let state = self.cluster.state();
        !self.names.addresses.is_empty()
            || !self.cluster.has_caught_up()
            || state.funnel_record_names().next().is_some()
    }

    /// Updates all names that differ, the withdrawn ones first. A provider may refuse single names,
    /// so its failure does not stop the others.
    pub(super) async fn sync(&mut self) -> Result<(), SyncError> {
        let term = self.cluster.status().term;
        if std::mem::replace(&mut self.term, term) != term {
            self.confirmed.clear();
        }
        let input = self.netmap_input().await?;
        let wanted = self.names.all(&input);
        self.confirmed.retain(|name| wanted.contains(name));
        let state = self.cluster.state();
        let withdrawn = state.funnel_record_names().filter(|name| !wanted.contains(*name));
        let outdated = wanted.iter().filter(|name| {
            !self.confirmed.contains(*name) || *state.funnel_records(name) != self.names.addresses
        });
        let due: Vec<String> = withdrawn.chain(outdated).cloned().collect();
        let mut failure = None;
        for name in &due {
            match self.update(name).await {
                Err(SyncError::Provider(error)) if failure.is_none() => {
                    let text = format!("on replica {}: {error}", self.cluster.replica_id());
                    let alarm = Alarm::new(FindingCode::FunnelRecordsFailing, &text);
                    self.cluster.raise_alarm(ALARM, &alarm).await;
                    failure = Some(error);
                }
                Ok(()) | Err(SyncError::Provider(_)) => {}
                Err(error) => return Err(error),
            }
        }
        if let Some(error) = failure {
            return Err(error.into());
        }
        self.cluster.clear_alarm(ALARM).await;
        Ok(())
    }

    /// Gives a name the records that it needs now. The state lists every record that the provider
    /// may have, whenever this replica stops.
    async fn update(&mut self, name: &str) -> Result<(), SyncError> {
        self.confirmed.remove(name);
        let stored = self.cluster.linearizable().await?.funnel_records(name).clone();
        let is_wanted = self.names.contains(&*self.netmap_input().await?, name);
        if !self.cluster.leads() {
            return Err(SyncError::NotLeader);
        }
        let wanted = if is_wanted { self.names.addresses.clone() } else { BTreeSet::new() };
        if !wanted.is_subset(&stored) {
            self.store(name, &(&stored | &wanted)).await?;
        }
        let update = AddressUpdate { name, add: &wanted, delete: &(&stored - &wanted) };
        if let Err(error) = self.provider.update_addresses(update).await {
            self.metrics.provider_failures.inc();
            // The record of an earlier base domain may be outside the zone.
            if name.split_once('.').is_some_and(|parts| parts.1 == self.names.base_domain) {
                return Err(error.into());
            }
            tracing::warn!(name, "Funnel address records were left behind at the DNS provider");
        }
        // If this replica was frozen, its update may have undone one of the next leader. That leader
        // finds the difference in the state, and repeats its update.
        if *self.cluster.linearizable().await?.funnel_records(name) != wanted {
            self.store(name, &wanted).await?;
        }
        self.confirmed.insert(name.to_owned());
        Ok(())
    }

    async fn netmap_input(&self) -> Result<Arc<NetmapInput>, SyncError> {
        let (index, _) = self.cluster.changed();
        let input = (self.names.netmap_input_at)(index).await;
        input.ok_or(SyncError::NotLeader)
    }

    async fn store(&self, name: &str, addresses: &BTreeSet<IpAddr>) -> Result<(), ProposeError> {
        let op = Op::SetFunnelRecords(SetFunnelRecords {
            name: name.to_owned(),
            addresses: addresses.iter().map(ToString::to_string).collect(),
        });
        self.cluster.propose(op).await.map(drop)
    }
}
