//! Detection of the logins that a removed device starts by itself.
//!
//! After a restart, an official client registers its stored node key. For a new profile, it
//! generates a key. The two requests look alike, but differ once the server has asked for
//! another key, because `OldNodeKey` is then the stored key (`controlclient.Direct.doLogin`):
//!
//! ```text
//!                              first request        second request
//! restart                      stored, old: any     new, old: stored
//! tailscale up --force-reauth  new, old: stored     new, old: stored
//! tailscale login              new, old: none       new, old: none
//! ```
//!
//! Only the last row proves that someone has acted on the device. `tsnet` sends the second one by
//! itself if it starts with a cached netmap in which its key has expired.

use hydrascale_state::State;
use hydrascale_state::secret::AuthId;
use hydrascale_types::tailcfg::RegisterRequest;
use hydrascale_types::{MachineKey, NodeKey};

/// Keys of a registration whose response has asked the client for a new node key.
#[derive(Clone, Copy, Debug)]
pub struct KeyRotation {
    key: NodeKey,
    old_key: Option<NodeKey>,
}

impl From<&RegisterRequest> for KeyRotation {
    fn from(request: &RegisterRequest) -> Self {
        Self { key: request.node_key, old_key: request.old_node_key }
    }
}

/// Cause of a request for an interactive login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginOrigin {
    /// The client has no stored key, as after `tailscale login` or `tailscale logout`.
    NewProfile,
    /// A node of this tailnet replaces its key.
    OwnNode,
    /// The client has returned with a stored key that this tailnet does not have.
    RemovedNode,
}

impl LoginOrigin {
    /// Compares a request with the `previous` one of its session. Returns `None` if the client must
    /// first be asked for a new node key.
    pub fn of(
        state: &State,
        machine: MachineKey,
        request: &RegisterRequest,
        previous: Option<KeyRotation>,
    ) -> Option<Self> {
        let previous = previous?;
        let has_rotated = request.node_key != previous.key
            && [Some(previous.key), previous.old_key].contains(&request.old_node_key);
        if !has_rotated {
            return None;
        }
        let Some(stored) = request.old_node_key else {
            return Some(Self::NewProfile);
        };
        match state.node_by_node_key(&stored) {
            Some(node) if node.machine_key == machine => Some(Self::OwnNode),
            Some(_) | None => Some(Self::RemovedNode),
        }
    }
}

/// Returns the ID for a new login: `random`, and a tag that only this tailnet can compute.
pub fn new_auth_id(state: &State, random: u64) -> AuthId {
    let pepper = state.secret_pepper().copied().unwrap_or_default();
    let material = [&pepper[..], &random.to_be_bytes()].concat();
    let tag = blake3::derive_key("hydrascale tag of a login", &material);
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&random.to_be_bytes());
    bytes[8..].copy_from_slice(&tag[..4]);
    AuthId::from_random(bytes)
}

/// Returns true if the ID is from [`new_auth_id`] of this tailnet, even if its login has expired.
pub fn has_issued(state: &State, id: &AuthId) -> bool {
    id.as_str()
        .strip_prefix(AuthId::PREFIX)
        .and_then(|digits| u64::from_str_radix(digits.get(..16)?, 16).ok())
        .is_some_and(|random| new_auth_id(state, random) == *id)
}

/// Ended login for which a client still waits.
#[derive(Clone, Copy, Debug)]
pub struct EndedLogin<'a> {
    /// ID in the login's URL.
    pub id: &'a AuthId,
    /// Machine key of the client.
    pub machine: MachineKey,
    /// Node key that the login was to replace.
    pub old_key: Option<NodeKey>,
    /// True if the request has seen the login pending in the tailnet.
    pub was_pending: bool,
}

impl EndedLogin<'_> {
    /// Returns true if the tailnet with `state` may replace the login with a new one.
    ///
    /// The IDs of 0.1.0 have no tag, and that version also gave logins to removed devices. Such a
    /// login is safe if it is for a node of this tailnet, or if no name can have changed its owner.
    pub fn may_renew(&self, state: &State, first: &State) -> bool {
        let node = self.old_key.and_then(|key| state.node_by_node_key(&key));
        state.is_first()
            || has_issued(state, self.id)
            || node.is_some_and(|node| node.machine_key == self.machine)
            || self.was_pending && first.has_all_created_tailnets()
    }
}
