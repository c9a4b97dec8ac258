//! Invariants of the routing of requests, for every device and credential that has ever existed.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::secret::{AuthId, SecretKind, SecretText};
use hydrascale_state::{FIRST_TAILNET_NAME, Locator, State};
use hydrascale_tailnets::{
    CallerRoute, DeviceRoute, LoginOrigin, Tailnets, has_issued, new_auth_id,
};
use hydrascale_types::tailcfg::{AuthSecret, RegisterAuth, RegisterRequest};
use hydrascale_types::{MachineKey, NodeKey, TailnetId, Timestamp};

/// Everything that clients and callers may still present.
#[derive(Default)]
pub(super) struct History {
    names: BTreeSet<String>,
    devices: BTreeSet<(MachineKey, NodeKey)>,
    credentials: BTreeSet<(SecretKind, String)>,
    auth_keys: BTreeSet<String>,
    oauth_clients: BTreeSet<String>,
    logins: BTreeMap<TailnetId, AuthId>,
}

impl History {
    pub(super) fn record(&mut self, state: &State) {
        self.names.insert(state.entry().map_or(FIRST_TAILNET_NAME, |entry| &entry.name).to_owned());
        self.devices.extend(state.nodes().map(|node| (node.machine_key, node.node_key)));
        let keys = state.api_keys().map(|key| (SecretKind::ApiKey, key.prefix.clone()));
        let tokens =
            state.oauth_tokens().map(|token| (SecretKind::OauthToken, token.prefix.clone()));
        self.credentials.extend(keys.chain(tokens));
        self.auth_keys.extend(state.pre_auth_keys().map(|key| key.prefix.clone()));
        self.oauth_clients.extend(state.oauth_clients().map(|client| client.id.clone()));
        self.logins.insert(state.id(), new_auth_id(state, 1));
    }

    /// Presents everything at every URL of a replica with these states. The states can be older
    /// than a credential, as at a lagging replica, or newer than its deletion.
    pub(super) fn check(&self, all: &Tailnets) -> Result<(), String> {
        for name in self.names.iter().map(|name| Some(name.as_str())).chain([None]) {
            for (kind, prefix) in &self.credentials {
                check_caller(all, &SecretText::with_prefix(*kind, prefix, &[0; 32]), name)?;
            }
            for prefix in &self.auth_keys {
                check_auth_key(all, prefix, name)?;
            }
            for client in &self.oauth_clients {
                check_oauth_client(all, client, name)?;
            }
            for (machine, key) in &self.devices {
                check_map_request(all, *key, name)?;
                let usual = RegisterRequest { node_key: *key, ..Default::default() };
                let expired = RegisterRequest {
                    node_key: new_key(1),
                    old_node_key: Some(*key),
                    ..Default::default()
                };
                check_restart(all, *machine, usual, name)?;
                check_restart(all, *machine, expired, name)?;
            }
        }
        for (issuer, login) in &self.logins {
            if all.iter().any(|other| other.id() != *issuer && has_issued(other, login)) {
                return Err(format!("routing: another tailnet renews a login of tailnet {issuer}"));
            }
        }
        Ok(())
    }
}

fn check_caller(all: &Tailnets, secret: &SecretText, name: Option<&str>) -> Result<(), String> {
    let locator = Locator::Secret(secret.kind(), secret.prefix().to_owned());
    let bound_to = all
        .first()
        .oauth_token(secret.prefix())
        .filter(|token| secret.kind() == SecretKind::OauthToken && token.tailnet_id != 0)
        .map(|token| token.tailnet_id.to_string());
    let route = all.route_caller(secret, name);
    let is_correct = match &route {
        Some(CallerRoute::Home(id)) => {
            all.get(*id).is_some_and(|home| home.has(&locator) && is_at(home, name))
                && bound_to.is_none()
        }
        Some(CallerRoute::Operator(target)) => {
            all.first().has(&locator) && bound_to.as_deref().or(name) == Some(target.as_str())
        }
        None => name.is_some() || !all.iter().any(|tailnet| tailnet.has(&locator)),
    };
    is_correct
        .then_some(())
        .ok_or_else(|| format!("routing: {locator:?} at {name:?} gets {route:?}"))
}

fn check_map_request(all: &Tailnets, key: NodeKey, name: Option<&str>) -> Result<(), String> {
    let route = all.route_node(key, name);
    is_device_route_correct(all, route, &Locator::Node(key), name)
        .then_some(())
        .ok_or_else(|| format!("routing: a map request of {key:?} at {name:?} gets {route:?}"))
}

/// Registers a new device with an auth key.
fn check_auth_key(all: &Tailnets, prefix: &str, name: Option<&str>) -> Result<(), String> {
    let kind = SecretKind::PreAuthKey;
    let text = SecretText::with_prefix(kind, prefix, &[0; 32]).expose().as_str().to_owned();
    // No client can present a generated key whose prefix is malformed.
    if !SecretText::parse(kind, &text).is_ok_and(|parsed| parsed.prefix() == prefix) {
        return Ok(());
    }
    let auth = Some(RegisterAuth { auth_key: AuthSecret::new(text) });
    let request = RegisterRequest { node_key: new_key(1), auth, ..Default::default() };
    let machine = MachineKey::from_bytes([1; 32]);
    let result = all.route_registration(machine, &request, name, None, Timestamp::default());
    let route = result.ok().map(DeviceRoute::tailnet);
    is_device_route_correct(all, route, &Locator::Secret(kind, prefix.to_owned()), name)
        .then_some(())
        .ok_or_else(|| format!("routing: auth key {prefix} at {name:?} gets {route:?}"))
}

/// A name in the URL selects the tailnet. Without one, any tailnet that has the key is correct.
fn is_device_route_correct(
    all: &Tailnets,
    route: Option<TailnetId>,
    key: &Locator,
    name: Option<&str>,
) -> bool {
    match route {
        Some(id) => {
            all.get(id).is_some_and(|home| is_at(home, name) && (name.is_some() || home.has(key)))
        }
        None => name.is_some() || !all.iter().any(|tailnet| tailnet.has(key)),
    }
}

fn check_oauth_client(all: &Tailnets, client: &str, name: Option<&str>) -> Result<(), String> {
    let locator = Locator::Secret(SecretKind::OauthClient, client.to_owned());
    let route = all.route_oauth_client(client, name);
    let is_correct = match route {
        _ if all.first().has(&locator) => route == Some(TailnetId::FIRST),
        Some(id) => all.get(id).is_some_and(|home| home.has(&locator) && is_at(home, name)),
        None => name.is_some() || !all.iter().any(|tailnet| tailnet.has(&locator)),
    };
    is_correct
        .then_some(())
        .ok_or_else(|| format!("routing: OAuth client {client} at {name:?} gets {route:?}"))
}

/// Sends the requests of an official client that starts with a stored node key.
fn check_restart(
    all: &Tailnets,
    machine: MachineKey,
    mut request: RegisterRequest,
    name: Option<&str>,
) -> Result<(), String> {
    let stored = request.old_node_key.unwrap_or(request.node_key);
    let mut previous = None;
    for _ in 0..2 {
        let route = all.route_registration(machine, &request, name, None, Timestamp::default());
        let Some(state) = route.ok().and_then(|route| all.get(route.tailnet())) else {
            return Ok(());
        };
        let id = state.id();
        if !is_at(state, name) {
            return Err(format!("routing: a registration at {name:?} reaches tailnet {id}"));
        }
        let is_own =
            state.nodes().any(|node| node.node_key == stored && node.machine_key == machine);
        let origin = LoginOrigin::of(state, machine, &request, previous);
        if origin.is_some_and(|origin| is_own == (origin == LoginOrigin::RemovedNode)) {
            return Err(format!("routing: tailnet {id} mistakes a restart for {origin:?}"));
        }
        previous = Some((&request).into());
        request.node_key = new_key(2);
        request.old_node_key = Some(stored);
    }
    Ok(())
}

/// Returns a key that no generated node has.
fn new_key(number: u8) -> NodeKey {
    NodeKey::from_bytes(std::array::from_fn(|index| number + index as u8))
}

/// Returns true if a URL with this name may lead to the tailnet.
fn is_at(state: &State, name: Option<&str>) -> bool {
    name.is_none_or(|name| match state.entry() {
        Some(entry) => entry.name == name || entry.former_names.iter().any(|former| former == name),
        None => name == FIRST_TAILNET_NAME,
    })
}
