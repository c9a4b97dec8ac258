//! Open connections of a limiter, and the choice of the one to evict.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::tenants::{Tenant, Tenants};
use crate::{Limits, Refusal, Source};

/// Age before which only a source with a better [`Rank`] evicts a connection: enough for the
/// handshakes of a client on a slow link.
pub(crate) const GRACE: Duration = Duration::from_secs(5);
/// Maximum number of authenticated connections of one principal; further ones stay anonymous. A
/// node has one or two, a replica a few, and Terraform ten.
pub(crate) const PER_PRINCIPAL_MAX: usize = 64;
/// Number of closing connections at which only preferred sources evict more, and the listeners of a
/// full limiter pause.
pub(crate) const CLOSING_HIGH: usize = Limits::CLOSING / 2;

/// Number of a connection; later ones have greater numbers.
pub(crate) type Id = u64;

/// Numbers of connections of a limiter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Open anonymous connections.
    pub anonymous: usize,
    /// Open authenticated connections.
    pub authenticated: usize,
    /// Evicted connections that have not closed yet.
    pub closing: usize,
    /// Connections that were evicted since the start.
    pub evicted: u64,
}

impl Usage {
    /// Returns true if a new connection has to evict another one, whatever its source.
    pub(crate) const fn reaches(self, limits: Limits) -> bool {
        self.anonymous >= limits.anonymous
            || self.anonymous + self.authenticated >= limits.connections
    }
}

/// Order in which sources lose connections, the greatest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_stranger: bool,
    connections: usize,
}

/// Owner of authenticated connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Principal {
    pub(crate) tenant: Option<Tenant>,
    pub(crate) hash: u64,
}

#[derive(Clone, Copy, Debug)]
enum Slot {
    Anonymous(Source),
    Authenticated(Source, Principal),
    Closing,
}

/// Anonymous connections of one source; never empty.
#[derive(Debug, Default)]
struct Share {
    is_stranger: bool,
    connections: BTreeMap<Id, (Instant, CancellationToken)>,
}

impl Share {
    fn key(&self, source: Source) -> Option<(Rank, Reverse<Id>, Source)> {
        let rank = Rank { is_stranger: self.is_stranger, connections: self.connections.len() };
        Some((rank, Reverse(*self.connections.keys().next()?), source))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    slots: HashMap<Id, Slot>,
    shares: HashMap<Source, Share>,
    /// The keys of all shares; the last one loses its oldest connection next.
    order: BTreeSet<(Rank, Reverse<Id>, Source)>,
    principals: HashMap<Principal, usize>,
    pub(crate) tenants: Tenants,
    pub(crate) usage: Usage,
}

impl Ledger {
    /// Makes room for an anonymous connection. Returns the source of the evicted one, if any.
    pub(crate) fn make_room(
        &mut self,
        limits: Limits,
        source: Source,
        is_stranger: bool,
        now: Instant,
    ) -> Result<Option<Source>, Refusal> {
        let connections = self.shares.get(&source).map_or(0, |share| share.connections.len());
        let open = self.usage.anonymous + self.usage.authenticated;
        let closing_max = if is_stranger { CLOSING_HIGH } else { Limits::CLOSING };
        let may_evict = self.usage.closing < closing_max;
        let (victim, refusal) =
            if source.is_public() && connections >= limits.anonymous_per_source() {
                let own = self.shares.get(&source).and_then(|share| share.key(source));
                (own, Refusal::SourceConnections)
            } else if open >= limits.connections
                && may_evict
                && let Some(owner) = self.evict_excess(limits)
            {
                return Ok(Some(owner));
            } else if self.usage.reaches(limits) {
                (self.order.last().copied(), Refusal::Connections)
            } else {
                return Ok(None);
            };
        let (rank, Reverse(id), owner) = victim.ok_or(refusal)?;
        let oldest = self.shares.get(&owner).and_then(|share| share.connections.get(&id));
        let (since, evict) = oldest.cloned().ok_or(refusal)?;
        let own_rank = Rank { is_stranger, connections };
        // A proxy names its client at once, unless the client is silent.
        let yields = owner == Source::PENDING
            || (owner != source && rank > own_rank)
            || now - since >= GRACE;
        if !yields || !may_evict {
            return Err(refusal);
        }
        self.evict(id, &evict);
        Ok(Some(owner))
    }

    /// Evicts a connection of a tenant that has more than its share, and returns its source. This
    /// leaves as much room for handshakes as one source can use, and no more for a flood.
    fn evict_excess(&mut self, limits: Limits) -> Option<Source> {
        let Usage { anonymous, authenticated, .. } = self.usage;
        if anonymous > limits.anonymous_per_source() {
            return None;
        }
        let (id, evict) = self.tenants.excess(authenticated)?;
        let source = self.source(id)?;
        self.evict(id, &evict);
        Some(source)
    }

    fn evict(&mut self, id: Id, token: &CancellationToken) {
        self.close(id);
        self.usage.evicted += 1;
        token.cancel();
    }

    /// Adds an anonymous connection, for which [`Self::make_room`] has succeeded.
    pub(crate) fn insert(
        &mut self,
        id: Id,
        source: Source,
        is_stranger: bool,
        evict: CancellationToken,
        now: Instant,
    ) {
        self.slots.insert(id, Slot::Anonymous(source));
        self.usage.anonymous += 1;
        self.edit_share(source, |share| {
            share.is_stranger = is_stranger;
            share.connections.insert(id, (now, evict));
        });
    }

    /// Returns the source of a connection; `None` if it was evicted.
    pub(crate) fn source(&self, id: Id) -> Option<Source> {
        match self.slots.get(&id)? {
            Slot::Anonymous(source) | Slot::Authenticated(source, _) => Some(*source),
            Slot::Closing => None,
        }
    }

    /// Returns true if the connection counts for `principal` afterwards. Otherwise it is unchanged.
    pub(crate) fn authenticate(
        &mut self,
        id: Id,
        principal: Principal,
        evict: &CancellationToken,
    ) -> bool {
        let source = match self.slots.get(&id) {
            Some(Slot::Authenticated(_, known)) if *known == principal => return true,
            Some(Slot::Anonymous(source) | Slot::Authenticated(source, _)) => *source,
            Some(Slot::Closing) | None => return false,
        };
        self.edit_share(source, |share| share.is_stranger = false);
        let count = self.principals.entry(principal).or_default();
        if *count >= PER_PRINCIPAL_MAX {
            return false;
        }
        *count += 1;
        self.remove(id);
        self.slots.insert(id, Slot::Authenticated(source, principal));
        self.usage.authenticated += 1;
        if let Some(tenant) = principal.tenant {
            self.tenants.edit(tenant, |connections| drop(connections.insert(id, evict.clone())));
        }
        true
    }

    /// Takes a connection out of the limits; it counts as closing until it is removed.
    pub(crate) fn close(&mut self, id: Id) {
        self.remove(id);
        self.slots.insert(id, Slot::Closing);
        self.usage.closing += 1;
    }

    pub(crate) fn remove(&mut self, id: Id) {
        match self.slots.remove(&id) {
            Some(Slot::Anonymous(source)) => {
                self.usage.anonymous -= 1;
                self.edit_share(source, |share| drop(share.connections.remove(&id)));
            }
            Some(Slot::Authenticated(_, principal)) => {
                self.usage.authenticated -= 1;
                let left = self.principals.remove(&principal).filter(|count| *count > 1);
                self.principals.extend(left.map(|count| (principal, count - 1)));
                if let Some(tenant) = principal.tenant {
                    self.tenants.edit(tenant, |connections| drop(connections.remove(&id)));
                }
            }
            Some(Slot::Closing) => self.usage.closing -= 1,
            None => {}
        }
    }

    fn edit_share(&mut self, source: Source, edit: impl FnOnce(&mut Share)) {
        let mut share = self.shares.remove(&source).unwrap_or_default();
        if let Some(key) = share.key(source) {
            self.order.remove(&key);
        }
        edit(&mut share);
        if let Some(key) = share.key(source) {
            self.order.insert(key);
            self.shares.insert(source, share);
        }
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        let tables = [self.slots.len(), self.shares.len(), self.order.len()];
        tables == [0; 3] && self.principals.is_empty() && self.tenants.largest().is_none()
    }
}
