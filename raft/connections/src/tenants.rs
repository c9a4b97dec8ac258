//! Authenticated connections by tenant.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tokio_util::sync::CancellationToken;

use crate::ledger::Id;

/// Group of principals that gets a fair share of a full limiter.
pub type Tenant = u64;

#[derive(Debug, Default)]
pub(crate) struct Tenants {
    connections: HashMap<Tenant, BTreeMap<Id, CancellationToken>>,
    /// Tenants with connections, by the number of these.
    order: BTreeSet<(usize, Tenant)>,
}

impl Tenants {
    pub(crate) fn edit(
        &mut self,
        tenant: Tenant,
        edit: impl FnOnce(&mut BTreeMap<Id, CancellationToken>),
    ) {
        let mut connections = self.connections.remove(&tenant).unwrap_or_default();
        self.order.remove(&(connections.len(), tenant));
        edit(&mut connections);
        if !connections.is_empty() {
            self.order.insert((connections.len(), tenant));
            self.connections.insert(tenant, connections);
        }
    }

    /// Returns the tenant with the most connections, and their number.
    pub(crate) fn largest(&self) -> Option<(Tenant, usize)> {
        self.order.last().map(|(count, tenant)| (*tenant, *count))
    }

    /// Returns the newest connection of the largest tenant, if that has more than an equal share of
    /// `total`. The principals without a tenant count as one more tenant.
    pub(crate) fn excess(&self, total: usize) -> Option<(Id, CancellationToken)> {
        let share = total / (self.order.len() + 1);
        let (tenant, _) = self.largest().filter(|(_, count)| *count > share)?;
        let (id, evict) = self.connections.get(&tenant)?.last_key_value()?;
        Some((*id, evict.clone()))
    }
}
