//! Whether devices use Tailscale's DNS. Clients report that setting neither in their host
//! information nor in a map request, so they are asked for their preferences.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_explain::connection::needs_tailscale_dns;
use hydrascale_maps::c2n::split_answer;
use hydrascale_netmap::dns::{DnsConfig, DnsSettings};
use hydrascale_netmap::{NetmapInput, NodeContext};
use hydrascale_state::{Node, State, normal_domain};
use hydrascale_types::NodeId;
use serde::Deserialize;

use crate::call::Call;

/// Time that a device has to answer. An explanation must fit the timeout of the command line.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of devices that are asked for one explanation: all of one person.
const DEVICES_MAX: usize = 8;

/// Part of the client's `ipn.Prefs`.
#[derive(Deserialize)]
struct Preferences {
    /// `tailscale set --accept-dns`.
    #[serde(rename = "CorpDNS")]
    accepts_dns: bool,
}

/// Returns a sentence for each connected source that may be unable to resolve `name`.
pub(super) async fn notes(
    call: &Call,
    input: &NetmapInput,
    sources: &[NodeId],
    name: &str,
) -> Vec<(NodeId, String)> {
    let config = call.streams().config();
    if !needs_tailscale_dns(NodeContext { config: &config, input, now: call.now() }, name) {
        return Vec::new();
    }
    if lacks_magic_dns(&config.dns, &input.state, name) {
        let note = format!("MagicDNS is off in this tailnet, so devices may not find {name:.256}");
        return sources.iter().map(|id| (*id, note.clone())).collect();
    }
    let nodes = sources.iter().filter_map(|id| input.state.node(*id)).map(Arc::as_ref);
    let connected = nodes.filter(|node| input.state.is_connected(node)).take(DEVICES_MAX);
    let asked = Vec::from_iter(connected.map(|node| ask(call, node, name)));
    join_all(asked).await.into_iter().flatten().collect()
}

fn lacks_magic_dns(config: &DnsConfig, state: &State, name: &str) -> bool {
    normal_domain(name).ends_with(&format!(".{}", config.base_domain))
        && !DnsSettings::of(config, state).magic_dns
}

async fn ask(call: &Call, node: &Node, name: &str) -> Option<(NodeId, String)> {
    let request = call.streams().c2n().ask(node, "GET /debug/prefs", ANSWER_TIMEOUT);
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, request).await.ok().and_then(Result::ok);
    Some((node.id, note(&node.given_name, name, answer.as_deref().unwrap_or_default())?))
}

/// Words the HTTP response of a device; `None` if the device uses Tailscale's DNS.
fn note(device: &str, name: &str, http: &[u8]) -> Option<String> {
    let body = split_answer(http).filter(|(status, _)| *status == 200);
    match body.and_then(|(_, json)| serde_json::from_slice(json).ok()) {
        Some(Preferences { accepts_dns: true }) => None,
        Some(Preferences { accepts_dns: false }) => Some(format!(
            "{device} has turned off Tailscale's DNS, so it may not find {name:.256}: turn on \"Use \
             Tailscale DNS settings\" in its app, or run `tailscale set --accept-dns` there"
        )),
        None => Some(format!(
            "{device} did not tell whether it uses Tailscale's DNS, which it needs to find {name:.256}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_below_the_base_domain_needs_magic_dns() {
        let state = hydrascale_state::testing::Tailnet::new().state;
        for (magic_dns, name, expected) in [
            (false, "Wiki.tail.test.", true),
            (false, "wiki.example.com", false),
            (true, "wiki.tail.test", false),
        ] {
            let config = DnsConfig {
                magic_dns,
                base_domain: "tail.test".to_owned(),
                ..DnsConfig::default()
            };
            assert_eq!(lacks_magic_dns(&config, &state, name), expected, "{name}");
        }
    }

    #[test]
    fn only_a_device_that_says_so_has_turned_off_dns() {
        let note = |status: u16, body: &str| {
            note("laptop", "wiki", format!("HTTP/1.1 {status} X\r\n\r\n{body}").as_bytes())
        };
        assert_eq!(note(200, r#"{"RouteAll": false, "CorpDNS": true}"#), None);
        assert!(note(200, r#"{"CorpDNS": false}"#).unwrap().contains("has turned off"));
        for (status, body) in [(200, "{}"), (200, "null"), (501, r#"{"CorpDNS": false}"#)] {
            assert!(note(status, body).unwrap().contains("did not tell"), "{body}");
        }
    }
}
