//! The node attributes that Tailscale's clients or this server know, and warnings about those that
//! have no effect. Each name needs a row in `testdata/effects.txt`.

use hydrascale_state::ROUTER_PRIORITY;
use hydrascale_state::lock::LOCK_ATTRIBUTE;

use super::{
    ATTRIBUTES_OF_ALL, DISABLE_HYBRID_HANDSHAKES, DISABLE_IPV4, DNS_SUBDOMAINS, IS_ADMIN, IS_OWNER,
    SUGGEST_EXIT_NODE, SUGGEST_NO_EXIT_NODE,
};
use crate::applications::APP_CONNECTORS;
use crate::check::spelling::closest;
use crate::funnel::{FUNNEL, FUNNEL_INGRESS, FunnelPorts};

/// Prefix of the attributes that choose a profile of NextDNS.
pub const NEXTDNS: &str = "nextdns:";
/// Maximum length of the name of such a profile, in bytes.
const PROFILE_BYTES_MAX: usize = 64;

/// Attributes that have an effect by their name alone.
const FLAGS: &[&str] = &[
    "auto-exit-node",
    "client-side-reachability",
    "client-side-reachability-routecheck",
    "debug-always-stun",
    "debug-disable-subnets-if-pac",
    "debug-disable-upnp",
    "disable-android-bind-to-active-network",
    "disable-cache-network-maps",
    "disable-captive-portal-detection",
    "disable-delta-updates",
    "disable-hosts-file-updates",
    "disable-linux-cgnat-drop-rule",
    "disable-local-dns-override-via-nrpt",
    "disable-relay-client",
    "disable-relay-server",
    "disable-skip-status-queue",
    "disable-split-dns-when-no-custom-resolvers",
    "disable-suggest-exit-node-ui",
    "disable-tun-tcp-gro",
    "disable-tun-udp-gro",
    "disable-udp-gro",
    "disable-udp-gso",
    "disable-web-client",
    "dns-forwarder-disable-tcp-retries",
    "drive:access",
    "drive:share",
    "emit-runtime-metrics",
    "force-register-magicdns-ipv4-only",
    "https://tailscale.com/cap/bind-to-interface-by-route",
    "https://tailscale.com/cap/debug",
    "https://tailscale.com/cap/debug-disable-bind-conn-to-interface",
    "https://tailscale.com/cap/debug-disable-bind-conn-to-interface-apple-ext",
    "https://tailscale.com/cap/debug-ts-dns-resolution",
    "https://tailscale.com/cap/file-sharing",
    "https://tailscale.com/cap/funnel-ports?ports=443",
    "https://tailscale.com/cap/mac-ui-v2",
    "https://tailscale.com/cap/services-in-desktop-clients",
    "linux-netfilter?v=iptables",
    "linux-netfilter?v=nftables",
    "magicdns-aaaa",
    "never-gso-equal-tail",
    "nextdns:PROFILE",
    "nextdns:no-device-info",
    "one-cgnat?v=false",
    "one-cgnat?v=true",
    "only-tcp-443",
    "peer-mtu-enable",
    "probe-udp-lifetime",
    "randomize-client-port",
    "silent-disco",
    "ssh-behavior-v1",
    "ssh-behavior-v2",
    "traffic-steering",
    "user-dial-routes",
    DISABLE_HYBRID_HANDSHAKES,
    DISABLE_IPV4,
    DNS_SUBDOMAINS,
    FUNNEL,
    FUNNEL_INGRESS,
    IS_ADMIN,
    IS_OWNER,
    LOCK_ATTRIBUTE,
    SUGGEST_EXIT_NODE,
    SUGGEST_NO_EXIT_NODE,
];

/// Attributes that have an effect only with values.
pub(crate) const WITH_VALUES: &[&str] = &[
    "default-auto-update",
    "tailnet-display-name",
    "tailnet.maxKeyDuration",
    "tailscale.com/app-connectors-experimental",
    "tailscale.com/app-connectors-experimental-ippools",
    APP_CONNECTORS,
];

const OF_ALL: &str = "every node already has this attribute";
const UNREAD: &str = "clients no longer read it";
const HOSTED: &str = "only Tailscale's own service uses it";

/// Attributes that have no effect in a policy, with the reason.
const INEFFECTIVE: &[(&str, &str)] = &[
    ("cache-network-maps", OF_ALL),
    ("debug-no-wg-trim", UNREAD),
    ("disable-magicsock-crypto-routing", UNREAD),
    ("https", "nodes get certificates only if dns.certificates is configured, and then all do"),
    ("https://tailscale.com/cap/debug-disable-alternate-default-route-interface", UNREAD),
    ("https://tailscale.com/cap/ssh-rule-in", UNREAD),
    ("https://tailscale.com/cap/warn-funnel-no-https", UNREAD),
    ("https://tailscale.com/cap/warn-funnel-no-invite", UNREAD),
    ("log-exit-flows", "use the setting connection_logs.internet_destinations"),
    ("mullvad", "Mullvad exit nodes are not supported"),
    ("native-ipv4", HOSTED),
    ("service-host", "hosts are approved by autoApprovers.services or an administrator"),
    ("ssh-aggregator", HOSTED),
    ("suggest-exit-node-ui", OF_ALL),
    ("tailscale.com/visible-groups", "clients do not receive the groups of users"),
];

/// Returns all known names. A name that has a parameter is given with an example.
pub(crate) fn known() -> impl Iterator<Item = &'static str> {
    let ineffective = INEFFECTIVE.iter().map(|(name, _)| name);
    let names = FLAGS.iter().chain(WITH_VALUES).chain(ineffective);
    names.copied().chain(ATTRIBUTES_OF_ALL)
}

/// Returns a warning if an attribute has no effect, or if it is neither known nor named after the
/// domain of an application.
pub fn attribute_warning(name: &str, has_values: bool) -> Option<String> {
    let reason = if let Some((_, reason)) = INEFFECTIVE.iter().find(|(known, _)| *known == name) {
        *reason
    } else if name == "ssh-env-vars" {
        "every node already has this attribute, except clients before 1.102.1, whose local users \
         could then read the values"
    } else if ATTRIBUTES_OF_ALL.contains(&name) {
        OF_ALL
    } else if WITH_VALUES.contains(&name) {
        (!has_values).then_some("it needs a list of values; set it under \"app\"")?
    } else if let Some(profile) = name.strip_prefix(NEXTDNS) {
        (!is_nextdns_profile(profile))
            .then_some("a profile can contain only letters, digits and ._-")?
    } else if FLAGS.contains(&name)
        || name == ROUTER_PRIORITY
        || FunnelPorts::is_attribute(name)
        || is_foreign(name)
    {
        return None;
    } else {
        return Some(match closest(name, known().chain([ROUTER_PRIORITY])) {
            Some(meant) => format!("{name:?} has no effect: write {meant:?}"),
            None => format!(
                "{name:?} is not a known attribute; it is sent as written. Use DOMAIN/NAME for \
                 your own applications' attributes"
            ),
        });
    };
    Some(format!("{name:?} has no effect: {reason}"))
}

/// Returns true if a name begins with a domain that does not resemble Tailscale's.
fn is_foreign(name: &str) -> bool {
    let name = name.split_once("://").map_or(name, |(_, rest)| rest);
    name.split_once('/').is_some_and(|(domain, _)| {
        domain.contains('.') && closest(domain, ["tailscale.com"]).is_none()
    })
}

/// Returns true if the name is a valid profile of NextDNS, and cannot change another part of a URL.
pub fn is_nextdns_profile(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=PROFILE_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}
