//! Address ranges with a fixed meaning.

use std::sync::LazyLock;

use ipnet::IpNet;

use super::address_set::AddressSet;

/// Returns the tailnet's addresses: 100.64.0.0/10 without the range of ChromeOS virtual machines,
/// and Tailscale's ULA prefix.
pub(crate) fn tailnet_addresses() -> &'static AddressSet {
    static SET: LazyLock<AddressSet> = LazyLock::new(|| {
        let all = fixed(&["100.64.0.0/10", "fd7a:115c:a1e0::/48"]);
        all.minus(&fixed(&["100.115.92.0/23"]))
    });
    &SET
}

/// Returns the addresses of `autogroup:internet`.
pub(crate) fn internet() -> &'static AddressSet {
    static SET: LazyLock<AddressSet> = LazyLock::new(|| {
        fixed(&["0.0.0.0/0", "2000::/3"]).minus(&fixed(&[
            "10.0.0.0/8",
            "172.16.0.0/12",
            "192.168.0.0/16",
            "169.254.0.0/16",
            "100.64.0.0/10",
            "fc00::/7",
            "fe80::/10",
            "fd7a:115c:a1e0::/48",
        ]))
    });
    &SET
}

/// Returns the set of all addresses.
pub(crate) fn everything() -> &'static AddressSet {
    static SET: LazyLock<AddressSet> = LazyLock::new(|| fixed(&["0.0.0.0/0", "::/0"]));
    &SET
}

fn fixed(prefixes: &[&str]) -> AddressSet {
    AddressSet::of(prefixes.iter().filter_map(|text| text.parse::<IpNet>().ok()))
}

/// Returns true if the addresses cover the internet, in one address family or in both.
pub(crate) fn covers_internet(addresses: &AddressSet) -> bool {
    let mut families = everything().ranges();
    families.any(|family| addresses.covers_range(family)) || addresses.covers(internet())
}
