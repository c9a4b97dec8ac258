//! Set of routes that answers questions about containment in logarithmic time.

use ipnet::IpNet;

/// Ranges for private networks (RFC 1918, RFC 6598, RFC 4193).
const PRIVATE_RANGES: [&str; 5] =
    ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];

pub(crate) struct RouteSet {
    exits: Vec<IpNet>,
    /// Subnet routes that no other one contains, sorted. They are disjoint.
    subnets: Vec<IpNet>,
}

impl FromIterator<IpNet> for RouteSet {
    fn from_iter<I: IntoIterator<Item = IpNet>>(routes: I) -> Self {
        let (exits, mut subnets): (Vec<_>, Vec<_>) = routes
            .into_iter()
            .map(|route| route.trunc())
            .partition(|route| route.prefix_len() == 0);
        subnets.sort_unstable_by_key(|route| (route.network(), route.prefix_len()));
        subnets.dedup_by(|later, earlier| earlier.contains(&*later));
        Self { exits, subnets }
    }
}

impl RouteSet {
    /// Returns true if a subnet route contains this one. An exit route does not count, because it
    /// applies only to the clients that choose it.
    pub(crate) fn includes(&self, route: IpNet) -> bool {
        self.intersecting(route).next().is_some_and(|subnet| subnet.contains(&route))
    }

    /// Returns true if this route and one of the set can carry traffic to the same address.
    pub(crate) fn overlaps(&self, route: IpNet) -> bool {
        let mut candidates = self.intersecting(route).chain(&self.exits);
        candidates.any(|other| carries(*other, route) || carries(route, *other))
    }

    fn intersecting(&self, route: IpNet) -> impl Iterator<Item = &IpNet> {
        let start = self.subnets.partition_point(|subnet| subnet.broadcast() < route.network());
        self.subnets[start..].iter().take_while(move |subnet| subnet.network() <= route.broadcast())
    }
}

/// An exit route carries no traffic to private addresses.
fn carries(outer: IpNet, inner: IpNet) -> bool {
    let mut private = PRIVATE_RANGES.iter().flat_map(|range| range.parse::<IpNet>());
    outer.contains(&inner)
        && (outer.prefix_len() > 0 || !private.any(|range| range.contains(&inner)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_routes_and_exit_routes_are_found() {
        let routes = ["10.1.2.0/24", "10.1.0.0/16", "10.1.0.0/24", "10.3.0.0/24", "::/0"];
        let set = RouteSet::from_iter(routes.map(|route| route.parse::<IpNet>().unwrap()));
        for (text, expected) in [
            ("10.1.9.0/24", (true, true)),
            ("10.3.0.0/24", (true, true)),
            ("10.2.0.0/15", (false, true)),
            ("10.2.0.0/16", (false, false)),
            ("0.0.0.0/0", (false, false)),
            ("2001:db8::/32", (false, true)),
            ("fd00::/64", (false, false)),
        ] {
            let route = text.parse().unwrap();
            assert_eq!((set.includes(route), set.overlaps(route)), expected, "{text}");
        }
    }
}
