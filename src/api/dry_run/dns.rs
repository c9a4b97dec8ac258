//! What a change of the DNS settings does on the nodes.

use hydrascale_netmap::dns::DnsSettings;

/// Returns a sentence for each difference whose effect is not evident from the new value.
pub(super) fn notes([old, new]: &[DnsSettings; 2]) -> Vec<String> {
    let overrides = |dns: &DnsSettings| dns.override_local_dns && !dns.global.is_empty();
    let notes = [
        (
            !old.magic_dns && new.magic_dns,
            "nodes start to resolve the names of other nodes and services",
        ),
        (
            !overrides(old) && overrides(new),
            "nodes use the tailnet's name servers instead of their local ones",
        ),
        (overrides(old) && !overrides(new), "nodes use their local name servers again"),
        (
            !overrides(old) && !new.override_local_dns && old.global != new.global,
            "nodes keep their local name servers, because the override of local DNS is off; the \
             tailnet's name servers are only a fallback",
        ),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}
