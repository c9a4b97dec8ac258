//! Poller of device inventories. It runs on the leader, keeps each provider's last answer in memory,
//! and commits only the differences.

mod client;
mod providers;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use hydrascale_cluster::{Alarm, AppliedChange, AuditEvent, Cluster, ProposeError};
use hydrascale_findings::FindingCode;
use hydrascale_proto::state::v1::{InventoryRow, InventorySource, SyncInventory};
use hydrascale_state::inventories::{Inventory, source_hash};
use hydrascale_state::{Entity, State};
use hydrascale_types::{NodeId, Timestamp};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep_until};

pub use self::client::ProviderClient;
pub use self::providers::Provider;
use crate::WebhookOptions;

/// Pause after a failed poll, unless the interval is shorter.
const RETRY_PAUSE: Duration = Duration::from_mins(1);

/// Task that keeps the attributes from providers current.
pub struct InventoryPoller {
    /// Cluster that stores the attributes.
    pub cluster: Cluster,
    /// Addresses that providers may have, and the key of their secrets.
    pub options: WebhookOptions,
}

/// Last answer of a provider.
struct Polled {
    /// Settings and request to which it is the answer.
    cause: (Bytes, u64),
    inventory: Option<Inventory>,
    next: Instant,
}

/// Returns the subject of the alarm about the provider of an inventory.
pub fn alarm_subject(name: &str) -> String {
    format!("inventory {name}")
}

impl InventoryPoller {
    /// Polls while this replica leads.
    pub async fn run(self) {
        self.cluster.while_leading("inventories", || self.follow_all()).await;
    }

    async fn follow_all(&self) {
        // Most tailnets have no provider, and then need only one reader of the changes.
        let mut changes = self.cluster.subscribe();
        let is_used = |state: &State, name: &str| {
            state.inventory(name).is_some()
                || state.alarms().any(|(subject, _)| subject == alarm_subject(name))
        };
        while !Provider::ALL.iter().any(|provider| is_used(&self.cluster.state(), provider.name()))
        {
            loop {
                match changes.recv().await {
                    Ok(applied) if matches!(&applied.change, AppliedChange::Change(change) if !change.inventories) =>
                        {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                }
            }
        }
        drop(changes);
        join_all(Provider::ALL.map(|provider| self.follow(provider))).await;
    }

    async fn follow(&self, provider: Provider) {
        let mut changes = self.cluster.subscribe();
        let mut polled: Option<Polled> = None;
        loop {
            let state = self.cluster.state();
            match state.inventory(provider.name()).filter(|row| !row.encrypted_source.is_empty()) {
                Some(row) => {
                    let cause = (row.encrypted_source.clone(), row.requests);
                    if polled
                        .as_ref()
                        .is_none_or(|last| last.cause != cause || last.next <= Instant::now())
                    {
                        let earlier = polled
                            .filter(|last| last.cause.0 == cause.0)
                            .and_then(|last| last.inventory);
                        let (inventory, pause) = Box::pin(self.poll(provider, &state, row)).await;
                        polled = Some(Polled {
                            cause,
                            inventory: inventory.or(earlier),
                            next: Instant::now() + pause,
                        });
                    }
                }
                None => {
                    polled = None;
                    self.cluster.clear_alarm(&alarm_subject(provider.name())).await;
                }
            }
            drop(state);
            let next = polled.as_ref().map(|last| last.next);
            let received = tokio::select! {
                received = changes.recv() => received,
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => continue,
            };
            let nodes = match received {
                Ok(applied) => changed_nodes(&applied.change),
                Err(RecvError::Lagged(_)) => None,
                Err(RecvError::Closed) => return,
            };
            if let Some(inventory) = polled.as_ref().and_then(|last| last.inventory.as_ref()) {
                self.match_nodes(provider, inventory, nodes).await;
            }
        }
    }

    /// Returns the inventory if it was read, and the pause before the next poll.
    async fn poll(
        &self,
        provider: Provider,
        state: &State,
        row: &InventoryRow,
    ) -> (Option<Inventory>, Duration) {
        let subject = alarm_subject(&row.name);
        let source = self.options.decrypt_source(state, row).map_err(|error| error.to_string());
        let interval =
            source.as_ref().map_or(RETRY_PAUSE, |source| Duration::from_millis(source.interval_ms));
        let result = match source {
            Ok(_) if state.exceeds_holder(&Entity::Inventory(row.name.clone())) => {
                let (problem, remedy) = state.describe_stop(&Entity::Inventory(row.name.clone()));
                Err(format!("{problem}; {remedy}"))
            }
            Ok(source) => self.synchronize(provider, row, source).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(inventory) => {
                self.cluster.clear_alarm(&subject).await;
                (Some(inventory), interval)
            }
            Err(reason) => {
                tracing::warn!(inventory = row.name, reason, "cannot poll the inventory");
                let alarm = Alarm::new(
                    FindingCode::InventoryUnreachable,
                    &format!("cannot poll the inventory {}: {reason}", row.name),
                );
                self.cluster.raise_alarm(&subject, &alarm).await;
                (None, interval.min(RETRY_PAUSE))
            }
        }
    }

    async fn synchronize(
        &self,
        provider: Provider,
        row: &InventoryRow,
        source: InventorySource,
    ) -> Result<Inventory, String> {
        let grace = Duration::from_millis(source.grace_period_ms);
        let valid_for_ms = source.grace_period_ms;
        let client = ProviderClient::new(provider, source, &self.options.destinations)
            .map_err(|error| error.to_string())?;
        let inventory = Inventory::new(&row.name, client.devices(&|| self.cluster.now()).await?);
        // A removal that nobody has confirmed waits no longer than an outage would.
        let waited =
            self.cluster.now().saturating_since(Timestamp::from_unix_ms(row.held_since_ms));
        let accepted =
            if row.held > 0 && waited >= grace { u64::MAX } else { row.accepted_removals };
        let plan =
            inventory.plan(&self.cluster.state(), usize::try_from(accepted).unwrap_or(usize::MAX));
        let commands = inventory.commands(&plan, &source_hash(row), Some(valid_for_ms));
        self.commit(commands)
            .await
            .map_err(|error| format!("the attributes were not stored: {error}"))?;
        Ok(inventory)
    }

    /// Gives new and changed nodes their attributes without waiting for the next poll. `None` stands
    /// for all nodes.
    async fn match_nodes(
        &self,
        provider: Provider,
        inventory: &Inventory,
        nodes: Option<BTreeSet<NodeId>>,
    ) {
        let state = self.cluster.state();
        let is_valid = |row: &&InventoryRow| {
            row.valid_until_ms > self.cluster.now().unix_ms()
                && !state.exceeds_holder(&Entity::Inventory(row.name.clone()))
        };
        let Some(row) = state.inventory(provider.name()).filter(is_valid) else { return };
        let nodes = nodes.unwrap_or_else(|| state.nodes().map(|node| node.id).collect());
        let commands =
            inventory.commands(&inventory.plan_for(&state, &nodes), &source_hash(row), None);
        if let Err(error) = self.commit(commands).await {
            tracing::debug!(inventory = row.name, %error, "attributes wait for the next poll");
        }
    }

    async fn commit(&self, commands: Vec<SyncInventory>) -> Result<(), ProposeError> {
        for command in commands {
            if command.updates.is_empty() {
                self.cluster.propose(command.into()).await?;
                continue;
            }
            let name = alarm_subject(&command.name);
            let event = AuditEvent {
                actor: name.clone(),
                source: None,
                action: "inventory.sync".to_owned(),
                target: name,
            };
            self.cluster.propose_audited(command.into(), event).await?;
        }
        Ok(())
    }
}

/// Returns the nodes whose serial numbers, owner or attributes may have changed; `None` for all.
fn changed_nodes(change: &AppliedChange) -> Option<BTreeSet<NodeId>> {
    let AppliedChange::Change(change) = change else { return None };
    let nodes = change
        .nodes
        .iter()
        .filter(|(_, node)| node.added || node.full || node.details || node.attributes);
    Some(nodes.map(|(id, _)| *id).collect())
}
