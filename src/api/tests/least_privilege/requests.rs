//! Parser of `requests.txt`.

use std::collections::BTreeMap;

use hydrascale_api_types::Route;

use super::table::name_of;
use crate::routes::SERVED;

/// Valid request to an endpoint.
pub(super) struct Example {
    pub(super) method: &'static str,
    pub(super) uri: String,
    pub(super) body: &'static str,
    /// Part of the expected error, if success needs a connected client or real replicas.
    pub(super) error: Option<&'static str>,
}

impl Example {
    pub(super) fn parse(line: &'static str) -> Self {
        let mut halves = line.split(" => ");
        let mut words = halves.next().unwrap().splitn(3, ' ');
        Self {
            method: words.next().unwrap(),
            uri: format!("/api/{}", words.next().unwrap()),
            body: words.next().unwrap_or_default(),
            error: halves.next(),
        }
    }

    fn matches(&self, route: &Route) -> bool {
        let path = self.uri.split('?').next().unwrap().strip_prefix(route.prefix);
        let given = path.unwrap_or_default().split('/');
        let declared = route.path.split('/');
        self.method == route.method.as_str()
            && given.clone().count() == declared.clone().count()
            && given.zip(declared).all(|(value, name)| value == name || name.starts_with('{'))
    }
}

/// Returns the requests by the name of their route.
pub(super) fn examples_by_route() -> BTreeMap<String, Vec<Example>> {
    let mut examples = BTreeMap::<_, Vec<_>>::new();
    let lines = include_str!("requests.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let example = Example::parse(line);
        let route = SERVED
            .iter()
            .filter(|route| example.matches(route))
            .min_by_key(|route| route.path.matches('{').count())
            .unwrap_or_else(|| panic!("no endpoint serves {line}"));
        examples.entry(name_of(route)).or_default().push(example);
    }
    examples
}
