//! Tailnet addresses of nodes and services.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hydrascale_proto::state::v1::{Refusal, RefusalCode, SetNodeIpv4};
use hydrascale_types::NodeId;
use ipnet::{IpNet, Ipv4Net};

use super::allocate::Pool;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::apply::work::ITEM_STEPS;
use crate::{Approval, reason};

/// Range that Tailscale reserves for services inside its clients.
const CLIENT_SERVICES: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(100, 100, 100, 0), 24));

/// Order in which free addresses are allocated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// The order of `prefixes.allocation`.
    Configured,
    /// At random, without moving the position of the sequence.
    Random,
}

impl Txn<'_> {
    /// Allocates the next IPv4 address; returns `None` if the tailnet has no IPv4 prefix.
    pub(crate) fn next_ipv4(&mut self, entropy: u64) -> Result<Option<Ipv4Addr>, Refusal> {
        self.next_ipv4_in(Order::Configured, entropy)
    }

    pub(crate) fn next_ipv4_in(
        &mut self,
        order: Order,
        entropy: u64,
    ) -> Result<Option<Ipv4Addr>, Refusal> {
        let Some(prefix) = self.settings()?.ipv4_prefix else {
            return Ok(None);
        };
        let cursor = self.state.tailnet().and_then(|tailnet| tailnet.last_ipv4);
        let found = self.next_address(Pool::v4(prefix), cursor.map(IpAddr::V4), order, entropy)?;
        let Some(IpAddr::V4(ip)) = found else {
            return Err(exhausted(&prefix.to_string()));
        };
        if order == Order::Configured {
            self.with_tailnet(|tailnet| tailnet.last_ipv4 = Some(ip))?;
        }
        Ok(Some(ip))
    }

    /// Allocates the next IPv6 address; returns `None` if the tailnet has no IPv6 prefix.
    pub(crate) fn next_ipv6(&mut self, entropy: u64) -> Result<Option<Ipv6Addr>, Refusal> {
        self.next_ipv6_in(Order::Configured, entropy)
    }

    pub(crate) fn next_ipv6_in(
        &mut self,
        order: Order,
        entropy: u64,
    ) -> Result<Option<Ipv6Addr>, Refusal> {
        let Some(prefix) = self.settings()?.ipv6_prefix else {
            return Ok(None);
        };
        let cursor = self.state.tailnet().and_then(|tailnet| tailnet.last_ipv6);
        let found = self.next_address(Pool::v6(prefix), cursor.map(IpAddr::V6), order, entropy)?;
        let Some(IpAddr::V6(ip)) = found else {
            return Err(exhausted(&prefix.to_string()));
        };
        if order == Order::Configured {
            self.with_tailnet(|tailnet| tailnet.last_ipv6 = Some(ip))?;
        }
        Ok(Some(ip))
    }

    pub(crate) fn set_node_ipv4(&mut self, op: &SetNodeIpv4) -> OpResult {
        let mut node = self.existing_node(NodeId(op.node_id))?;
        let ip = Ipv4Addr::from_bits(op.address);
        let prefix = self.settings()?.ipv4_prefix;
        if !prefix.is_some_and(|prefix| Pool::v4(prefix).offers(ip.into())) {
            return Err(invalid(reason::address_not_allowed(ip)));
        }
        let holder = self.state.node_by_ip(ip.into()).map(|holder| holder.id);
        if let Some(id) = holder.filter(|id| *id != node.id) {
            return Err(refuse(RefusalCode::AlreadyExists, reason::address_in_use(ip, id)));
        }
        self.refuse_service_address(ip.into())?;
        if node.ipv4 != Some(ip) {
            self.refuse_client_services(ip.into())?;
            let holder = self.state.holder_of(&node);
            self.give_address(node.ipv4.map(IpAddr::V4), ip.into(), &holder)?;
            self.record_grant(node.id, Approval::Identity);
        }
        node.ipv4 = Some(ip);
        self.put_node(node);
        Ok(done(op.node_id))
    }

    /// Returns [`CLIENT_SERVICES`] if it has this address, unless the tailnet has no other addresses.
    fn client_services_around(&self, ip: IpAddr) -> Option<IpNet> {
        let prefix = IpNet::V4(self.state.settings()?.ipv4_prefix?);
        let is_reserved = CLIENT_SERVICES.contains(&ip) && !CLIENT_SERVICES.contains(&prefix);
        is_reserved.then_some(CLIENT_SERVICES)
    }

    /// Refuses a chosen address in [`CLIENT_SERVICES`].
    pub(crate) fn refuse_client_services(&self, ip: IpAddr) -> Result<(), Refusal> {
        self.client_services_around(ip)
            .map_or(Ok(()), |range| Err(invalid(reason::address_of_clients(ip, range))))
    }

    fn next_address(
        &self,
        pool: Pool,
        cursor: Option<IpAddr>,
        order: Order,
        entropy: u64,
    ) -> Result<Option<IpAddr>, Refusal> {
        let used = &self.state.index.node_by_ip;
        let first = if order == Order::Random || self.settings()?.random_allocation {
            pool.random(entropy, used)
        } else {
            pool.after(cursor, used)
        };
        let kept = |ip: IpAddr| self.is_address_kept(ip).then(|| IpNet::from(ip));
        Ok(first.and_then(|first| self.first_outside(pool, first, kept)))
    }

    /// Returns the first free address of a pool, from the free address `first` on, around which
    /// `gap` finds no range to skip. It belongs to a deleted node, or lies in an approved subnet or
    /// in [`CLIENT_SERVICES`], only if there is no other.
    pub(crate) fn first_outside(
        &self,
        pool: Pool,
        first: IpAddr,
        gap: impl Fn(IpAddr) -> Option<IpNet>,
    ) -> Option<IpAddr> {
        let search = |gap: &dyn Fn(IpAddr) -> Option<IpNet>| {
            let mut candidate = first;
            let mut skipped = BTreeSet::new();
            while let Some(range) = gap(candidate) {
                // The search has wrapped around if it reaches a range again.
                if !skipped.insert(range) {
                    return None;
                }
                self.work.add(ITEM_STEPS);
                self.work.check().ok()?;
                candidate = pool.after(Some(range.broadcast()), &self.state.index.node_by_ip)?;
            }
            Some(candidate)
        };
        let routed = |ip: IpAddr| {
            self.state
                .subnet_around(ip)
                .or_else(|| gap(ip))
                .or_else(|| self.client_services_around(ip))
        };
        let held = |ip: IpAddr| self.state.journal.holds_address(ip).then(|| IpNet::from(ip));
        let has_journal = !self.state.journal.rows.is_empty();
        let unused = if has_journal { search(&|ip| routed(ip).or_else(|| held(ip))) } else { None };
        unused.or_else(|| search(&routed)).or_else(|| search(&gap))
    }
}

fn exhausted(prefix: &str) -> Refusal {
    refuse(RefusalCode::AddressesExhausted, reason::addresses_exhausted(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, refusal};

    #[test]
    fn a_node_cannot_choose_an_address_that_tailscale_reserves() {
        let mut net = Tailnet::builder().user("ann").nodes(1).build();
        let set = |octets| SetNodeIpv4 { node_id: 1, address: u32::from_be_bytes(octets) };
        let (_, message) = refusal(&net.apply(set([100, 100, 100, 5])));
        assert!(message.contains("100.100.100.0/24"), "{message}");
        net.ok(set([100, 100, 101, 5]));
    }
}
