//! IPv4 addresses from the pools of the policy (`ipPool`), which the proposer has evaluated.

use std::net::{IpAddr, Ipv4Addr};

use hydrascale_proto::state::v1::{AddressPools, Refusal, RefusalCode};
use ipnet::{IpNet, Ipv4Net};

use super::allocate::Pool;
use crate::apply::result::{invalid, refuse};
use crate::apply::txn::Txn;
use crate::reason;

impl Txn<'_> {
    /// Allocates the IPv4 address of a node; returns `None` if the tailnet has no IPv4 prefix.
    pub(crate) fn ipv4_of_pools(
        &mut self,
        pools: Option<&AddressPools>,
        entropy: u64,
    ) -> Result<Option<Ipv4Addr>, Refusal> {
        let (Some(pools), Some(prefix)) = (pools, self.settings()?.ipv4_prefix) else {
            return self.next_ipv4(entropy);
        };
        if pools.policy_version != self.state.current_policy_version() {
            return Err(refuse(RefusalCode::Precondition, reason::policy_changed()));
        }
        let own = parse(&pools.own)?;
        let others = parse(&pools.others)?;
        if own.is_empty() {
            return self.ipv4_outside_pools(prefix, &others, entropy);
        }
        let usable = |range: &Ipv4Net| Some((*range, Pool::v4(prefix).within(*range)?));
        let found = own.iter().filter_map(usable).find_map(|(range, pool)| {
            self.work.check().ok()?;
            let Some(first) = pool.random(entropy, &self.state.index.node_by_ip) else {
                self.work.add(usize::try_from(pool.size()).unwrap_or(usize::MAX));
                return None;
            };
            self.skip_pools(range, pool, first, &others)
        });
        let reason = || match own.iter().find_map(usable) {
            Some(_) => reason::address_pools_exhausted(pools.own.join(", ")),
            None => reason::address_pools_outside_prefix(pools.own.join(", "), prefix),
        };
        let found = found.ok_or_else(|| refuse(RefusalCode::AddressesExhausted, reason()));
        found.map(Some)
    }

    /// Allocates the next address of the prefix that is in no pool.
    fn ipv4_outside_pools(
        &mut self,
        prefix: Ipv4Net,
        pools: &[Ipv4Net],
        entropy: u64,
    ) -> Result<Option<Ipv4Addr>, Refusal> {
        let Some(next) = self.next_ipv4(entropy)? else {
            return Ok(None);
        };
        let Some(ip) = self.skip_pools(prefix, Pool::v4(prefix), next.into(), pools) else {
            let reason = reason::addresses_outside_pools_exhausted(prefix);
            return Err(refuse(RefusalCode::AddressesExhausted, reason));
        };
        if ip != next {
            self.with_tailnet(|tailnet| tailnet.last_ipv4 = Some(ip))?;
        }
        Ok(Some(ip))
    }

    /// Returns the first free address of a range, from the free address `first` on, that is in none
    /// of the smaller pools inside the range and is not kept for another holder.
    fn skip_pools(
        &self,
        range: Ipv4Net,
        addresses: Pool,
        first: IpAddr,
        pools: &[Ipv4Net],
    ) -> Option<Ipv4Addr> {
        let gap = |ip: IpAddr| {
            self.work.add(pools.len());
            let inside = pools.iter().filter(|pool| range.contains(*pool) && **pool != range);
            let pool = inside.map(|pool| IpNet::V4(*pool)).find(|pool| pool.contains(&ip));
            // With a pool of one address, the policy gives that very address to the node's owner.
            let is_kept = match range.prefix_len() {
                32 => self.state.services.with_address(ip).is_some(),
                _ => self.is_address_kept(ip),
            };
            pool.or_else(|| is_kept.then(|| IpNet::from(ip)))
        };
        match self.first_outside(addresses, first, gap)? {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        }
    }
}

fn parse(pools: &[String]) -> Result<Vec<Ipv4Net>, Refusal> {
    let parse = |text: &String| {
        let pool = text.parse::<Ipv4Net>().map(|pool| pool.trunc());
        pool.map_err(|_| invalid(reason::address_pool_invalid(text)))
    };
    pools.iter().map(parse).collect()
}

#[cfg(test)]
mod tests;
