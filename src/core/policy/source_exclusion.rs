//! Removal of addresses from the sources of filter rules.

use std::net::IpAddr;

use hydrascale_types::tailcfg::FilterRule;
use ipnet::IpNet;

use super::address_set::AddressSet;
use super::ranges::everything;

/// Removes addresses from the sources of all rules, and the rules that have no source left.
pub(super) fn exclude_sources(filter: &mut Vec<FilterRule>, excluded: &AddressSet) {
    for rule in filter.iter_mut() {
        exclude(&mut rule.src_ips, excluded);
    }
    filter.retain(|rule| !rule.src_ips.is_empty());
}

/// Splits the entries that contain an excluded address; the others stay as they are written.
fn exclude(sources: &mut Vec<String>, excluded: &AddressSet) {
    let mut rests = Vec::new();
    sources.retain(|text| {
        let set = parse(text).filter(|set| set.ranges().any(|it| excluded.overlaps_range(it)));
        rests.extend(set.iter().flat_map(|set| set.minus(excluded).texts()));
        set.is_none()
    });
    if !rests.is_empty() {
        sources.extend(rests);
        sources.sort_unstable();
        sources.dedup();
    }
}

fn parse(text: &str) -> Option<AddressSet> {
    if text == "*" {
        return Some(everything().clone());
    }
    let prefix = text
        .parse::<IpAddr>()
        .map(IpNet::from)
        .or_else(|_| text.parse());
    let prefix = prefix.ok().map(|prefix| AddressSet::of([prefix]));
    prefix.or_else(|| AddressSet::parse_range(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_an_entry_loses_the_excluded_address() {
        let excluded = parse("10.0.0.2").unwrap();
        for (entry, expected) in [
            ("10.0.0.1", "10.0.0.1"),
            ("10.0.0.2", ""),
            ("10.0.0.0/30", "10.0.0.0/31 10.0.0.3"),
            ("10.0.0.2-10.0.0.6", "10.0.0.3-10.0.0.6"),
            ("*", "0.0.0.0-10.0.0.1 10.0.0.3-255.255.255.255 ::/0"),
        ] {
            let mut sources = vec![entry.to_owned()];
            exclude(&mut sources, &excluded);
            assert_eq!(sources.join(" "), expected);
        }
    }
}
