//! Numbers of nodes for the menus of a filter.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use hydrascale_api_types::inventory::NodeFacets;
use hydrascale_state::State;

use super::filter::{PROPERTIES, Subject};

/// Maximum number of values of one facet, so that a response does not grow with the tailnet.
const VALUES_MAX: usize = 100;

pub(super) fn count<'a>(state: &State, subjects: impl Iterator<Item = Subject<'a>>) -> NodeFacets {
    let mut total = 0;
    let mut states = [0; PROPERTIES.len()];
    let [mut users, mut tags, mut systems, mut versions] = <[Tally<'a>; 4]>::default();
    let mut homes = HashMap::new();
    for subject in subjects {
        total += 1;
        for (count, property) in states.iter_mut().zip(PROPERTIES) {
            let is_readable = subject.has_details || !property.is_detail;
            *count += usize::from(is_readable && (property.holds)(&subject));
        }
        if let Some(user) = subject.owner() {
            users.add(if user.name.is_empty() { &user.email } else { &user.name });
        }
        subject.node.tags.iter().for_each(|tag| tags.add(tag));
        systems.add(subject.system());
        versions.add(subject.version());
        if subject.has_details && state.is_connected(subject.node) {
            *homes.entry(subject.node.home_derp).or_default() += 1;
        }
    }
    let states = PROPERTIES.iter().zip(states).filter(|(_, count)| *count > 0);
    let regions = state.derp_map().regions.unwrap_or_default().into_iter();
    let relays =
        regions.filter_map(|(id, region)| Some((region.region_name, *homes.get(&Some(id))?)));
    NodeFacets {
        total,
        relays: relays.collect(),
        states: states.map(|(property, count)| (property.name.to_owned(), count)).collect(),
        users: users.most_frequent(),
        tags: tags.most_frequent(),
        systems: systems.most_frequent(),
        versions: versions.most_frequent(),
    }
}

#[derive(Default)]
struct Tally<'a>(HashMap<&'a str, usize>);

impl<'a> Tally<'a> {
    fn add(&mut self, value: &'a str) {
        *self.0.entry(value).or_default() += 1;
    }

    /// Leaves out the values that a query cannot express.
    fn most_frequent(self) -> BTreeMap<String, usize> {
        let is_word = |value: &str| {
            !value.is_empty() && !value.contains(|char: char| char == ',' || char.is_whitespace())
        };
        let mut counts = Vec::from_iter(self.0.into_iter().filter(|(value, _)| is_word(value)));
        counts.sort_unstable_by_key(|&(value, count)| (Reverse(count), value));
        counts
            .into_iter()
            .take(VALUES_MAX)
            .map(|(value, count)| (value.to_owned(), count))
            .collect()
    }
}
