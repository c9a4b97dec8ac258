//! What the agent reads from `tailscaled`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hydrascale_runtime::rate::{Rate, RateLimiter};
use hydrascale_sidecar::{RequestError, Tailscaled};
use ipnet::IpNet;
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use crate::ledger::{Bytes, Peer};
use crate::view::{Identity, View, is_in_tailnet};

const SSH_PORT: u16 = 22;
const WEB_CLIENT_PORT: u16 = 5252;
const NOT_FOUND: u16 = 404;
/// Time for which the owner of an address is trusted, because addresses are reused within seconds.
const OWNER_AGE: Duration = Duration::from_millis(500);
/// The same, once the lookups exceed [`LOOKUPS`].
const OWNER_AGE_MAX: Duration = Duration::from_secs(10);
const LOOKUPS: Rate = Rate::per_second(50);
/// Time for a lookup, and the pause after a failed one. Events queue up during a lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// `ipnstate.Status`.
#[derive(Deserialize)]
struct Status {
    #[serde(rename = "TUN", default)]
    has_tun: bool,
    #[serde(rename = "Self")]
    own: Option<PeerStatus>,
    #[serde(rename = "Peer")]
    peers: Option<BTreeMap<String, PeerStatus>>,
}

/// `ipnstate.PeerStatus`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct PeerStatus {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "TailscaleIPs")]
    addresses: Option<Vec<IpAddr>>,
    rx_bytes: u64,
    tx_bytes: u64,
}

/// `ipn.Prefs`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Prefs {
    #[serde(rename = "ControlURL")]
    control_url: String,
    #[serde(rename = "RunSSH")]
    run_ssh: bool,
    run_web_client: bool,
    advertise_routes: Option<Vec<IpNet>>,
}

/// `ipn.ServeConfig`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ServeConfig {
    #[serde(rename = "TCP")]
    ports: BTreeMap<u16, serde::de::IgnoredAny>,
    #[serde(rename = "Foreground")]
    foreground: BTreeMap<String, Option<Self>>,
}

/// Returns the view, or `None` if the client is not logged in and so passes no traffic.
pub(crate) async fn view(tailscaled: &Tailscaled) -> Result<Option<View>, RequestError> {
    let status = tailscaled.get("status?peers=false").await?;
    let prefs = tailscaled.get("prefs").await?;
    let serve: Option<ServeConfig> = match tailscaled.get("serve-config").await {
        // A client can be built without Serve.
        Err(RequestError::Status(NOT_FOUND)) => None,
        serve => serve?,
    };
    Ok(view_of(status, prefs, &serve.unwrap_or_default()))
}

fn view_of(status: Status, prefs: Prefs, serve: &ServeConfig) -> Option<View> {
    let own = status.own?;
    let addresses = own.addresses.filter(|addresses| !addresses.is_empty())?;
    let advertised = prefs.advertise_routes.unwrap_or_default();
    // `tailscaled` itself translates the routes of 4via6, which are in the range of the tailnet.
    let is_via = |route: &IpNet| route.addr().is_ipv6() && is_in_tailnet(route.addr());
    let is_subnet = |route: &IpNet| route.prefix_len() > 0 && !is_via(route);
    let configs = serve.foreground.values().flatten().chain([serve]);
    let mut hidden_ports: BTreeSet<u16> =
        configs.flat_map(|config| config.ports.keys().copied()).collect();
    hidden_ports.extend(prefs.run_ssh.then_some(SSH_PORT));
    hidden_ports.extend(prefs.run_web_client.then_some(WEB_CLIENT_PORT));
    Some(View {
        identity: Identity { control_url: prefs.control_url, node: own.id },
        has_tun: status.has_tun,
        addresses,
        is_exit_node: advertised.iter().any(|route| route.prefix_len() == 0),
        routes: advertised.into_iter().filter(is_subnet).collect(),
        hidden_ports,
    })
}

/// Returns true if the error shows that no `tailscaled` is running.
pub(crate) fn is_stopped(error: &RequestError) -> bool {
    matches!(error, RequestError::Socket { error, .. }
        if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused))
}

/// Returns the text of an error, with the remedy for a missing right.
pub(crate) fn explain(error: &RequestError) -> String {
    if let RequestError::Socket { path, error } = error
        && error.kind() == ErrorKind::PermissionDenied
    {
        let path = path.display();
        return format!("this user may not use tailscaled's socket {path}; run the agent as root");
    }
    error.to_string()
}

/// Returns the peers that have had traffic.
pub(crate) async fn peers(tailscaled: &Tailscaled) -> Result<Vec<Peer>, RequestError> {
    let status: Status = tailscaled.get("status").await?;
    let peer = |peer: PeerStatus| {
        let bytes = Bytes(peer.rx_bytes, peer.tx_bytes);
        Some(Peer { node: peer.id.parse().ok()?, address: *peer.addresses?.first()?, bytes })
    };
    let peers = status.peers.unwrap_or_default().into_values().filter_map(peer);
    Ok(peers.filter(|peer| peer.bytes != Bytes::default()).collect())
}

/// Recent answers of `tailscaled` about the nodes that have addresses.
pub(crate) struct Owners {
    answers: HashMap<IpAddr, (Option<u64>, Instant)>,
    lookups: RateLimiter,
    failed: Option<Instant>,
}

impl Owners {
    pub(crate) fn new() -> Self {
        Self { answers: HashMap::new(), lookups: RateLimiter::new(LOOKUPS), failed: None }
    }

    /// Returns the node that has an address now, or `None` if that is not known.
    pub(crate) async fn find(&mut self, tailscaled: &Tailscaled, address: IpAddr) -> Option<u64> {
        self.find_with(address, tailscaled.whois(SocketAddr::new(address, 0))).await
    }

    async fn find_with(
        &mut self,
        address: IpAddr,
        lookup: impl Future<Output = Result<Option<u64>, RequestError>>,
    ) -> Option<u64> {
        let now = Instant::now();
        let known = self.answers.get(&address).map(|&(node, asked)| (node, now - asked));
        if let Some((node, age)) = known
            && age <= OWNER_AGE
        {
            return node;
        }
        if self.lookups.check(now).is_err()
            && let Some((node, age)) = known
            && age <= OWNER_AGE_MAX
        {
            return node;
        }
        if self.failed.is_some_and(|failed| now - failed < LOOKUP_TIMEOUT) {
            return None;
        }
        let Ok(Ok(node)) = timeout(LOOKUP_TIMEOUT, lookup).await else {
            self.failed = Some(Instant::now());
            return None;
        };
        self.answers.insert(address, (node, now));
        node
    }

    /// Frees the answers that are too old to be used.
    pub(crate) fn prune(&mut self) {
        self.answers.retain(|_, (_, asked)| asked.elapsed() <= OWNER_AGE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use serde_json::{from_value, json};
    use tokio::time::advance;

    use super::*;

    #[test]
    fn the_view_claims_nothing_that_ends_inside_tailscaled() {
        let status = json!({"TUN": true, "Self": {"ID": "7", "TailscaleIPs": ["100.64.0.7"]}});
        let routes = ["0.0.0.0/0", "::/0", "10.1.0.0/16", "fd7a:115c:a1e0:b1a:0:7:a01:0/112"];
        let prefs = json!({"RunSSH": true, "AdvertiseRoutes": routes});
        let serve =
            json!({"TCP": {"443": {"HTTPS": true}}, "Foreground": {"a": {"TCP": {"80": {}}}}});
        let serve = from_value(serve).unwrap();
        let view =
            view_of(from_value(status).unwrap(), from_value(prefs).unwrap(), &serve).unwrap();
        assert_eq!(view.hidden_ports, [22, 80, 443].into());
        assert_eq!(view.routes, ["10.1.0.0/16".parse().unwrap()].into());
        assert!(view.is_exit_node && view.has_tun);

        let logged_out = from_value(json!({"TUN": true, "Self": {"TailscaleIPs": null}})).unwrap();
        assert_eq!(view_of(logged_out, Prefs::default(), &serve), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_owner_is_trusted_for_longer_only_beyond_the_budget() {
        let mut owners = Owners::new();
        let mut find = async |host: u8, node: u64| {
            owners.find_with([100, 64, 0, host].into(), ready(Ok(Some(node)))).await
        };
        assert_eq!(find(1, 1).await, Some(1));
        assert_eq!(find(1, 2).await, Some(1));
        advance(2 * OWNER_AGE).await;
        assert_eq!(find(1, 2).await, Some(2));
        for (pause, expected) in [(2 * OWNER_AGE, 2), (OWNER_AGE_MAX, 3)] {
            advance(pause).await;
            for host in 2..200 {
                assert_eq!(find(host, 9).await, Some(9));
            }
            assert_eq!(find(1, 3).await, Some(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_client_delays_a_batch_only_once() {
        let mut owners = Owners::new();
        let start = Instant::now();
        for host in 0..100 {
            assert_eq!(owners.find_with([100, 64, 0, host].into(), pending()).await, None);
        }
        assert_eq!(start.elapsed(), LOOKUP_TIMEOUT);
    }
}
