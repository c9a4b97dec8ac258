//! Sets of IP addresses as sorted ranges.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Subnets, Ipv6Subnets};

/// Number of consecutive addresses of nodes from which filters write them as one range.
const NODE_RANGE_MIN: u128 = 16;

/// A set of IP addresses: ranges sorted, disjoint and not adjacent; IPv4 before IPv6.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct AddressSet(Vec<Range>);

/// A range of addresses of one family, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Range {
    is_v6: bool,
    first: u128,
    last: u128,
}

impl Range {
    fn of(prefix: &IpNet) -> Self {
        let (is_v6, first) = key(prefix.network());
        let (_, last) = key(prefix.broadcast());
        Self { is_v6, first, last }
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.is_v6 == other.is_v6 && self.first <= other.last && other.first <= self.last
    }

    /// Returns true if the range ends before another one begins.
    fn is_before(&self, other: &Self) -> bool {
        (self.is_v6, self.last) < (other.is_v6, other.first)
    }

    fn covers(&self, other: &Self) -> bool {
        self.is_v6 == other.is_v6 && self.first <= other.first && other.last <= self.last
    }

    fn address(&self, bits: u128) -> IpAddr {
        if self.is_v6 {
            return Ipv6Addr::from_bits(bits).into();
        }
        Ipv4Addr::from_bits(u32::try_from(bits).unwrap_or(u32::MAX)).into()
    }

    /// Returns the lowest and the highest address.
    pub(crate) fn ends(&self) -> (IpAddr, IpAddr) {
        (self.address(self.first), self.address(self.last))
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        let (is_v6, bits) = key(address);
        self.is_v6 == is_v6 && self.first <= bits && bits <= self.last
    }

    /// Returns the number of addresses, or `usize::MAX` if there are more.
    pub(crate) fn size(&self) -> usize {
        usize::try_from(self.last - self.first).unwrap_or(usize::MAX).saturating_add(1)
    }

    /// Returns an upper bound of the number of [`Self::prefixes`], in constant time.
    pub(crate) fn prefixes_max(&self) -> usize {
        // Both ends are split at the highest bit in which they differ.
        let low_bits = u128::MAX.checked_shr((self.first ^ self.last).leading_zeros()).unwrap_or(0);
        let below = (self.first.wrapping_neg() & low_bits).count_ones();
        let above = (self.last.wrapping_add(1) & low_bits).count_ones();
        (below + above).max(1) as usize
    }

    /// Returns the fewest prefixes that cover exactly the range.
    pub(crate) fn prefixes(&self) -> Vec<IpNet> {
        match (self.address(self.first), self.address(self.last)) {
            (IpAddr::V4(first), IpAddr::V4(last)) => {
                Ipv4Subnets::new(first, last, 0).map(IpNet::from).collect()
            }
            (IpAddr::V6(first), IpAddr::V6(last)) => {
                Ipv6Subnets::new(first, last, 0).map(IpNet::from).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Formats the range as an address, a CIDR or `a-b`.
    pub(crate) fn text(&self) -> String {
        let (first, last) = self.ends();
        let host_bits = (self.first ^ self.last).count_ones();
        let len = u32::from(IpNet::from(first).max_prefix_len()) - host_bits;
        let prefix = u8::try_from(len).ok().and_then(|len| IpNet::new(first, len).ok());
        match prefix.filter(|prefix| Self::of(prefix) == *self) {
            Some(prefix) => prefix_text(&prefix),
            None => format!("{first}-{last}"),
        }
    }
}

/// Formats a prefix as filters write it: a single address without its prefix length.
pub(crate) fn prefix_text(prefix: &IpNet) -> String {
    if prefix.prefix_len() == prefix.max_prefix_len() {
        address_text(prefix.addr())
    } else {
        prefix.trunc().to_string()
    }
}

/// Formats an address with one allocation; `to_string` takes up to four.
pub(crate) fn address_text(address: IpAddr) -> String {
    let mut text = String::with_capacity(if address.is_ipv4() { 15 } else { 39 });
    // Writing to a string cannot fail.
    let _ = write!(text, "{address}");
    text
}

fn key(address: IpAddr) -> (bool, u128) {
    match address {
        IpAddr::V4(address) => (false, address.to_bits().into()),
        IpAddr::V6(address) => (true, address.to_bits()),
    }
}

impl AddressSet {
    /// Returns the addresses of these prefixes.
    pub(crate) fn of(prefixes: impl IntoIterator<Item = IpNet>) -> Self {
        Self::join(prefixes.into_iter().map(|prefix| Range::of(&prefix)))
    }

    /// Parses `first-last`, two addresses of one family in ascending order.
    pub(crate) fn parse_range(text: &str) -> Option<Self> {
        let (first, last) = text.split_once('-')?;
        let (is_v6, first) = key(first.trim().parse().ok()?);
        let (ends_in_v6, last) = key(last.trim().parse().ok()?);
        (is_v6 == ends_in_v6 && first <= last).then(|| Self(vec![Range { is_v6, first, last }]))
    }

    fn join(ranges: impl IntoIterator<Item = Range>) -> Self {
        let ranges = ranges.into_iter();
        // Most sets have one range, and `collect` would reserve four.
        let mut joined: Vec<Range> = Vec::with_capacity(ranges.size_hint().0);
        joined.extend(ranges);
        // The stable sort merges parts that are sorted already, but allocates even for a single part.
        if !joined.is_sorted() {
            joined.sort();
        }
        joined.dedup_by(|next, kept| {
            let touches = kept.is_v6 == next.is_v6 && next.first <= kept.last.saturating_add(1);
            if touches {
                kept.last = kept.last.max(next.last);
            }
            touches
        });
        joined.shrink_to_fit();
        Self(joined)
    }

    /// Keeps only the addresses of one family.
    pub(crate) fn into_family(mut self, is_v6: bool) -> Self {
        self.0.retain(|range| range.is_v6 == is_v6);
        self
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        Self::join(self.0.iter().chain(&other.0).copied())
    }

    /// Returns the union of all sets in one pass: one by one, each union would cost as much as all
    /// before it.
    pub(crate) fn union_of<'a>(sets: impl IntoIterator<Item = &'a Self>) -> Self {
        Self::join(sets.into_iter().flat_map(|set| &set.0).copied())
    }

    /// Returns the addresses of this set that are not in the other.
    pub(crate) fn minus(&self, other: &Self) -> Self {
        let mut left = Vec::with_capacity(self.0.len());
        let mut holes = other.0.iter().peekable();
        for range in &self.0 {
            // Later ranges do not overlap these holes either.
            while holes.next_if(|hole| hole.is_before(range)).is_some() {}
            let mut rest = Some(*range);
            for hole in holes.clone().take_while(|hole| !range.is_before(hole)) {
                let Some(open) = rest else { break };
                if open.first < hole.first {
                    let last = hole.first - 1;
                    left.push(Range { last, ..open });
                }
                rest = (hole.last < open.last).then(|| Range { first: hole.last + 1, ..open });
            }
            left.extend(rest);
        }
        Self(left)
    }

    /// Returns the addresses that are in both sets.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let mut common = Vec::new();
        for range in &self.0 {
            let passed = other.0.partition_point(|part| part.is_before(range));
            let parts = other.0.iter().skip(passed).take_while(|part| part.overlaps(range));
            common.extend(parts.map(|part| Range {
                first: part.first.max(range.first),
                last: part.last.min(range.last),
                ..*range
            }));
        }
        Self(common)
    }

    pub(crate) fn ranges(&self) -> impl ExactSizeIterator<Item = &Range> {
        self.0.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.range_with(address).is_some()
    }

    /// Returns the range that contains the address.
    pub(crate) fn range_with(&self, address: IpAddr) -> Option<&Range> {
        let (is_v6, bits) = key(address);
        let next = self.0.partition_point(|range| (range.is_v6, range.first) <= (is_v6, bits));
        let found = next.checked_sub(1).and_then(|index| self.0.get(index));
        found.filter(|range| range.is_v6 == is_v6 && bits <= range.last)
    }

    /// Returns true if the set has an address inside the prefix.
    pub(crate) fn overlaps(&self, prefix: &IpNet) -> bool {
        self.overlaps_range(&Range::of(prefix))
    }

    /// Returns true if the set has an address inside the range.
    pub(crate) fn overlaps_range(&self, wanted: &Range) -> bool {
        let found = self.not_before(wanted);
        found.is_some_and(|range| range.overlaps(wanted))
    }

    /// Returns the first range that does not end before `wanted` begins.
    fn not_before(&self, wanted: &Range) -> Option<&Range> {
        self.0.get(self.0.partition_point(|range| range.is_before(wanted)))
    }

    /// Returns true if the set contains all of the other set.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|wanted| self.covers_range(wanted))
    }

    /// Returns true if the set contains all of the range.
    pub(crate) fn covers_range(&self, wanted: &Range) -> bool {
        let found = self.not_before(wanted);
        found.is_some_and(|range| range.covers(wanted))
    }

    /// Returns the fewest prefixes that cover exactly the set, sorted.
    pub(crate) fn prefixes(&self) -> Vec<IpNet> {
        self.0.iter().flat_map(Range::prefixes).collect()
    }

    /// Returns an address, a CIDR or `a-b` for each range, sorted by address.
    pub(crate) fn texts(&self) -> Vec<String> {
        self.0.iter().map(Range::text).collect()
    }

    /// Returns the entries of a filter for the addresses of nodes: each address by itself, as in Tailscale,
    /// and one entry for a long run. A filter then does not grow with nodes that get consecutive addresses.
    pub(crate) fn node_texts(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for range in &self.0 {
            if range.last - range.first >= NODE_RANGE_MIN - 1 {
                texts.push(range.text());
            } else {
                texts.extend(
                    (range.first..=range.last).map(|number| address_text(range.address(number))),
                );
            }
        }
        texts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(prefixes: &[&str]) -> AddressSet {
        AddressSet::of(prefixes.iter().map(|text| text.parse().unwrap()))
    }

    #[test]
    fn adjacent_ranges_are_joined_and_formatted_in_the_shortest_form() {
        let all = set(&["10.0.0.0/9", "10.128.0.0/9", "10.1.0.0/16", "1.1.1.1/32"]);
        assert_eq!(all.texts(), ["1.1.1.1", "10.0.0.0/8"]);
        let odd = set(&["100.64.0.0/10"]).minus(&set(&["100.115.92.0/23"]));
        assert_eq!(odd.texts(), ["100.64.0.0-100.115.91.255", "100.115.94.0-100.127.255.255"]);
    }

    #[test]
    fn address_families_are_separate() {
        let v4 = set(&["0.0.0.0/0"]);
        assert!(!v4.contains("::1".parse().unwrap()));
        assert!(v4.contains("255.255.255.255".parse().unwrap()));
        assert!(!v4.overlaps(&"::/0".parse().unwrap()));
        assert!(set(&["::/0", "0.0.0.0/0"]).covers(&v4));
        assert!(!v4.covers(&set(&["::/0"])));
    }

    #[test]
    fn a_set_minus_itself_is_empty() {
        let all = set(&["0.0.0.0/0", "::/0"]);
        assert!(all.minus(&all).is_empty());
        assert_eq!(all.minus(&set(&["::/0"])), set(&["0.0.0.0/0"]));
    }

    #[test]
    fn set_operations_agree_with_single_addresses() {
        let texts = [
            "10.0.0.0/29",
            "10.0.0.2/31",
            "10.0.0.6/32",
            "10.0.0.8/30",
            "10.0.0.12/32",
            "255.255.255.255/32",
            "::/126",
            "::3/128",
        ];
        let sets: Vec<AddressSet> = (0..1_u32 << texts.len())
            .step_by(7)
            .map(|mask| {
                let chosen = texts.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
                AddressSet::of(chosen.map(|(_, text)| text.parse().unwrap()))
            })
            .collect();
        let v4 = (0..16)
            .chain([u32::MAX - 0x0a00_0000])
            .map(|last| IpAddr::from(Ipv4Addr::from_bits(0x0a00_0000 + last)));
        let v6 = (0..6).map(|last| IpAddr::from(Ipv6Addr::from_bits(last)));
        let all: Vec<IpAddr> = v4.chain(v6).collect();
        for (one, other) in sets.iter().flat_map(|a| sets.iter().map(move |b| (a, b))) {
            let left = one.minus(other);
            let both = AddressSet::union_of([one, other]);
            assert!(both.covers(one) && both.covers(other));
            assert_eq!(both, one.union(other));
            for address in &all {
                let is_in = |set: &AddressSet| set.contains(*address);
                assert_eq!(is_in(&left), is_in(one) && !is_in(other), "{address}");
                assert_eq!(is_in(one), one.overlaps(&IpNet::from(*address)));
            }
            assert_eq!(one.covers(other), other.minus(one).is_empty());
        }
    }

    #[test]
    fn a_small_intersection_does_not_keep_the_memory_of_a_large_set() {
        let large =
            AddressSet::of((0..=255).map(|number| format!("10.{number}.0.0/24").parse().unwrap()));
        let small = AddressSet::parse_range("10.1.0.128-10.2.0.3").unwrap();
        for common in [large.intersection(&small), small.intersection(&large)] {
            assert_eq!(common.texts(), ["10.1.0.128/25", "10.2.0.0/30"]);
            assert!(common.0.capacity() < 16);
        }
    }
}
