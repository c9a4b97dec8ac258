//! Profiles of node owners (`tailcfg.UserProfile`).

use std::collections::BTreeSet;

use hydrascale_state::{Change, Node, State, User};
use hydrascale_types::tailcfg::{UserProfile, needs_escape, plain};
use hydrascale_types::{TailnetId, UserId};
use url::Url;

use crate::dns::node_name;

/// Owner of the ingresses of Funnel in the netmaps of their peers.
pub(super) const INGRESSES: UserId = UserId(2_147_455_556);
/// Owner of a pod of a `ProxyGroup` in its own netmap.
const PROXY: UserId = UserId(2_147_455_557);

/// Returns the user who is shown as the owner of a node.
pub fn owner(node: &Node) -> UserId {
    node.user_id
        .filter(|_| !node.is_tagged())
        .unwrap_or_else(|| TailnetId::of(node.id.0).tagged_devices())
}

/// Returns the profile that a pod of a `ProxyGroup` gets as its owner; `None` for other nodes. The
/// Kubernetes operator 1.102 takes the pod's login name for its DNS name, and derives the names of
/// services from it (`dnsNameForService`).
pub(super) fn proxy_profile(node: &Node, base_domain: &str) -> Option<UserProfile> {
    (node.hostinfo.in_proxy_group && node.is_tagged()).then(|| UserProfile {
        id: PROXY,
        login_name: node_name(node, base_domain).trim_end_matches('.').to_owned(),
        display_name: node.given_name.clone(),
        ..Default::default()
    })
}

/// Returns the profile of a user; `None` if the user does not exist.
pub fn user_profile(state: &State, id: UserId) -> Option<UserProfile> {
    let built_in = match id {
        _ if id == TailnetId::of(id.0).tagged_devices() => {
            Some(("tagged-devices", "Tagged Devices"))
        }
        INGRESSES => Some(("funnel-ingress", "Funnel Ingress")),
        _ => None,
    };
    if let Some((login_name, display_name)) = built_in {
        return Some(UserProfile {
            id,
            login_name: login_name.to_owned(),
            display_name: display_name.to_owned(),
            ..Default::default()
        });
    }
    let user = state.user(id)?;
    let login_name = login_name(user);
    let display_name = plain(&user.display_name);
    Some(UserProfile {
        id,
        display_name: if display_name.is_empty() { login_name.clone() } else { display_name },
        login_name,
        profile_pic_url: picture_url(&user.picture_url).unwrap_or_default(),
        ..Default::default()
    })
}

/// Returns the users whose profiles differ after a change.
pub(super) fn changed_profiles(before: &State, after: &State, change: &Change) -> BTreeSet<UserId> {
    let users = change.users.iter().copied();
    users.filter(|id| user_profile(before, *id) != user_profile(after, *id)).collect()
}

/// Returns the first non-empty value of e-mail address, name and ID, as headscale does.
fn login_name(user: &User) -> String {
    let candidates = [plain(&user.email), plain(&user.name)];
    candidates.into_iter().find(|name| !name.is_empty()).unwrap_or_else(|| user.id.to_string())
}

/// Returns the URL of a picture as clients get it; `None` if they get none. tailscale-rs reads it
/// with the same parser, and rejects the whole message if that fails.
pub fn picture_url(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    let is_web = matches!(url.scheme(), "https" | "http");
    // The parser encodes all other such characters, except in the host.
    let text = url.as_str().replace('\\', "%5C");
    (is_web && !text.contains(needs_escape)).then_some(text)
}
