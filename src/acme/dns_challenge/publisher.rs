//! Publishes the challenges of nodes, and deletes them when they are no longer needed.

use std::time::Duration;

use hydrascale_cluster::{Alarm, Cluster, ProposeError};
use hydrascale_findings::FindingCode;
use hydrascale_netmap::dns::challenge_name;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AddDnsChallenge, DeleteDnsChallenge, DnsChallenge};
use hydrascale_runtime::rate::{KeyedRateLimiter, Rate};
use hydrascale_state::{Node, State};
use hydrascale_types::{NodeId, Timestamp};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::metrics::{DnsMetrics, Limit};
use super::provider::{Provider, ProviderError, TxtRecord};

/// Requests of a node to one replica. Each is a replicated write, and an order needs at most two.
const REQUESTS_PER_MINUTE: u32 = 10;
/// Maximum number of challenges that this replica publishes at the same time. Each has connections
/// to the provider.
const PUBLICATIONS_MAX: usize = 128;
/// Retry delay that is sent to a node if the limit on challenges is reached.
const LIMIT_RETRY_DELAY: Duration = Duration::from_mins(1);
/// Interval between two searches for challenges to delete.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// Pause of the cleanup after a failure.
const CLEANUP_RETRY: Duration = Duration::from_mins(1);
/// Time after the expiry of a challenge at which the attempts to delete its record end.
const CLEANUP_TIMEOUT: Duration = Duration::from_hours(24);

/// Alarm about failed updates; the next successful one clears it.
const UPDATE_ALARM: &str = "DNS provider";
/// Alarm about a record that did not become visible; the next visible one clears it.
const PROPAGATION_ALARM: &str = "DNS propagation";

/// Publisher of the challenges that nodes send to this replica.
pub struct Publisher {
    cluster: Cluster,
    base_domain: String,
    provider: Option<Box<dyn Provider>>,
    requests: KeyedRateLimiter<NodeId>,
    publications: Semaphore,
    metrics: DnsMetrics,
}

/// Reason why a challenge was not published. The texts are for the user of the node.
#[derive(Debug, thiserror::Error)]
pub enum PublishError {
    /// A limit was reached; contains the time to wait.
    #[error("too many DNS challenges; try again in a few minutes")]
    TooMany(Duration),
    /// The challenge was not stored.
    #[error(transparent)]
    Cluster(#[from] ProposeError),
    /// The provider failed.
    #[error("the DNS provider failed; an administrator can find the reason in `cluster status`")]
    Provider,
}

impl Publisher {
    /// Creates a publisher. Without a provider it only stores challenges, for the name servers of
    /// the replicas.
    pub fn new(cluster: Cluster, base_domain: &str, provider: Option<Box<dyn Provider>>) -> Self {
        Self {
            cluster,
            base_domain: base_domain.to_owned(),
            provider,
            requests: KeyedRateLimiter::new(Rate::per_minute(REQUESTS_PER_MINUTE)),
            publications: Semaphore::new(PUBLICATIONS_MAX),
            metrics: DnsMetrics::default(),
        }
    }

    /// Returns the counters.
    pub const fn metrics(&self) -> &DnsMetrics {
        &self.metrics
    }

    /// Returns the names at which a node may publish challenges: for its own name, and for the
    /// services that it hosts.
    pub async fn names_for(&self, state: &State, node: &Node) -> Vec<String> {
        let mut labels = vec![node.given_name.as_str()];
        if state.services().report(node.id).is_some() {
            let permissions = self.cluster.policy(state).await.permissions().unwrap_or_default();
            let services = state.services().advertised_by(node.id);
            let hosted =
                services.filter(|service| permissions.host_approval(service, node).is_approved());
            labels.extend(hosted.map(|service| service.label()));
        }
        let name = |label| challenge_name(label, &self.base_domain);
        labels.into_iter().map(name).collect()
    }

    /// Publishes a challenge of the node at one of [`Self::names_for`], and waits until a certificate
    /// authority can see it.
    ///
    /// # Errors
    /// See [`PublishError`].
    ///
    /// # Cancel safety
    /// The challenge is stored before the provider gets it, so its record is always deleted later.
    pub async fn publish(&self, node: &Node, name: &str, value: &str) -> Result<(), PublishError> {
        let taken = self.requests.check(node.id, Instant::now());
        taken.map_err(|wait| self.too_many(Limit::Requests, wait))?;
        let slot = self.publications.try_acquire();
        let _slot = slot.map_err(|_| self.too_many(Limit::Publications, LIMIT_RETRY_DELAY))?;
        let op = Op::AddDnsChallenge(AddDnsChallenge {
            node_id: node.id.0,
            name: name.to_owned(),
            value: value.to_owned(),
        });
        if let Err(error) = self.cluster.propose(op).await {
            if self.cluster.state().has_room_for_dns_challenge(node.id) {
                return Err(error.into());
            }
            return Err(self.too_many(Limit::Challenges, LIMIT_RETRY_DELAY));
        }
        if let Some(provider) = &self.provider {
            let record = TxtRecord { name, value };
            let added = provider.add(record).await;
            self.report(UPDATE_ALARM, FindingCode::DnsProviderFailing, added).await?;
            let visible = provider.wait_visible(record).await;
            self.report(PROPAGATION_ALARM, FindingCode::DnsPropagationFailed, visible).await?;
        }
        self.metrics.published.inc();
        tracing::info!(node.id = node.id.0, "DNS challenge published");
        Ok(())
    }

    /// Deletes old challenges while this replica is the leader. Never returns.
    pub async fn run_cleanup(&self, clock: fn() -> Timestamp) {
        loop {
            sleep(CLEANUP_INTERVAL).await;
            if self.cluster.leads()
                && let Err(error) = self.clean_up(clock()).await
            {
                tracing::debug!(%error, "cannot delete DNS challenge, retrying");
                sleep(CLEANUP_RETRY).await;
            }
        }
    }

    /// Deletes the challenges that have expired or whose node no longer has their name. A provider
    /// may refuse single names, so its failure does not stop the others.
    pub(super) async fn clean_up(&self, now: Timestamp) -> Result<(), PublishError> {
        if self.provider.is_none() {
            self.cluster.clear_alarm(UPDATE_ALARM).await;
            self.cluster.clear_alarm(PROPAGATION_ALARM).await;
            self.cluster.clear_alarm(super::funnel::ALARM).await;
        }
        let state = self.cluster.state();
        let challenges: Vec<_> = state.dns_challenges().collect();
        let mut has_deleted = false;
        let mut has_failed = false;
        for (id, challenge) in challenges {
            // Nodes may extend their challenges while earlier ones are deleted.
            let current = self.cluster.state();
            let names = match current.node(id) {
                Some(node) => self.names_for(&current, node).await,
                None => Vec::new(),
            };
            let is_needed =
                now.unix_ms() < challenge.expires_at_ms && names.contains(&challenge.name);
            if is_needed || !current.dns_challenges_of(id).contains(challenge) {
                continue;
            }
            if self.delete_record(challenge).await.is_ok() {
                has_deleted = true;
            } else {
                has_failed = true;
                if !self.cluster.leads() {
                    break;
                }
                if self.should_retry(challenge, now) {
                    continue;
                }
                self.metrics.limit_hit(Limit::Cleanup);
                let value = &challenge.value;
                tracing::warn!(value, "TXT record of a challenge left at the DNS provider");
            }
            let op = Op::DeleteDnsChallenge(DeleteDnsChallenge {
                node_id: id.0,
                challenge: Some(challenge.clone()),
            });
            self.cluster.propose(op).await?;
        }
        if has_failed {
            return Err(PublishError::Provider);
        }
        if has_deleted {
            self.cluster.clear_alarm(UPDATE_ALARM).await;
        }
        Ok(())
    }

    async fn delete_record(&self, challenge: &DnsChallenge) -> Result<(), PublishError> {
        let DnsChallenge { name, value, .. } = challenge;
        if let Some(provider) = &self.provider
            && let Err(error) = provider.delete(TxtRecord { name, value }).await
        {
            return self.report(UPDATE_ALARM, FindingCode::DnsProviderFailing, Err(error)).await;
        }
        Ok(())
    }

    fn should_retry(&self, challenge: &DnsChallenge, now: Timestamp) -> bool {
        let overdue = now.saturating_since(Timestamp::from_unix_ms(challenge.expires_at_ms));
        // The record of an earlier base domain may be outside the zone.
        let domain = challenge.name.splitn(3, '.').nth(2);
        overdue <= CLEANUP_TIMEOUT && domain == Some(self.base_domain.as_str())
    }

    /// Raises or clears an alarm by the result of the provider.
    async fn report(
        &self,
        subject: &str,
        code: FindingCode,
        result: Result<(), ProviderError>,
    ) -> Result<(), PublishError> {
        if let Err(ProviderError(text)) = result {
            self.metrics.provider_failures.inc();
            // Each replica has its own key file, clock and route to the provider.
            let text = format!("on replica {}: {text}", self.cluster.replica_id());
            self.cluster.raise_alarm(subject, &Alarm::new(code, &text)).await;
            return Err(PublishError::Provider);
        }
        self.cluster.clear_alarm(subject).await;
        Ok(())
    }

    fn too_many(&self, limit: Limit, wait: Duration) -> PublishError {
        self.metrics.limit_hit(limit);
        PublishError::TooMany(wait)
    }
}
