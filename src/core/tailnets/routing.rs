//! Routing of requests to tailnets. A lookup that finds nothing returns no route, so its request
//! reaches no tailnet. A replica that may lag repeats such a lookup on the current states.

use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{Locator, State};
use hydrascale_types::tailcfg::RegisterRequest;
use hydrascale_types::{MachineKey, NodeKey, TailnetId, Timestamp};

use super::Tailnets;

/// Destination of an API request. Its credential is not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallerRoute {
    /// The tailnet that has the credential.
    Home(TailnetId),
    /// The tailnet with this name or ID, if the first tailnet accepts the caller as an operator.
    Operator(String),
}

/// Destination of a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceRoute {
    /// The tailnet that the request names, or that has its auth key or its node.
    Selected(TailnetId),
    /// An interactive login at the plain URL, which is the URL of the first tailnet.
    PlainLogin,
}

impl DeviceRoute {
    /// Returns the tailnet that handles the registration.
    pub const fn tailnet(self) -> TailnetId {
        match self {
            Self::Selected(id) => id,
            Self::PlainLogin => TailnetId::FIRST,
        }
    }
}

/// Reason why a registration has no destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoRoute {
    /// No tailnet has this name from the URL or the system policy.
    UnknownName(String),
    /// No tailnet has the auth key, or the node that logs out.
    UnknownKey,
}

impl Tailnets {
    /// Routes an API request with a credential. `name` is the tailnet in its path.
    pub fn route_caller(&self, secret: &SecretText, name: Option<&str>) -> Option<CallerRoute> {
        let home = self.of_secret(secret)?;
        if !home.is_first() {
            return self.matches_path(home, name).then(|| CallerRoute::Home(home.id()));
        }
        let is_token = secret.kind() == SecretKind::OauthToken;
        match home.oauth_token(secret.prefix()).filter(|token| is_token && token.tailnet_id != 0) {
            Some(token) => Some(CallerRoute::Operator(token.tailnet_id.to_string())),
            None => Some(self.route_from_first(name)),
        }
    }

    /// Routes an API request of a caller of the first tailnet, such as the local socket.
    pub fn route_from_first(&self, name: Option<&str>) -> CallerRoute {
        match name.filter(|_| !self.matches_path(&self.first, name)) {
            Some(other) => CallerRoute::Operator(other.to_owned()),
            None => CallerRoute::Home(TailnetId::FIRST),
        }
    }

    /// Routes a request for an access token. An operator's client can use the URL of any tailnet.
    pub fn route_oauth_client(&self, client_id: &str, name: Option<&str>) -> Option<TailnetId> {
        self.holders(&Locator::Secret(SecretKind::OauthClient, client_id.to_owned()))
            .find(|home| home.is_first() || self.matches_path(home, name))
            .map(|home| home.id())
    }

    /// Routes a map request.
    pub fn route_node(&self, key: NodeKey, name: Option<&str>) -> Option<TailnetId> {
        match name {
            Some(name) => self.named(name).map(|tailnet| tailnet.id()),
            None => self.holders(&Locator::Node(key)).next().map(|tailnet| tailnet.id()),
        }
    }

    /// Routes a registration by the first of these: the `name` in its URL, its auth key, its node,
    /// and the `preferred` tailnet of the device's system policy.
    ///
    /// # Errors
    /// If no tailnet has the name or the key.
    pub fn route_registration(
        &self,
        machine: MachineKey,
        request: &RegisterRequest,
        name: Option<&str>,
        preferred: Option<&str>,
        now: Timestamp,
    ) -> Result<DeviceRoute, NoRoute> {
        let is_logout = request.expiry.is_some_and(|at| at <= now);
        let by_name = |name: &str| match self.named(name) {
            Some(tailnet) => Ok(DeviceRoute::Selected(tailnet.id())),
            None if is_logout => Err(NoRoute::UnknownKey),
            None => Err(NoRoute::UnknownName(name.to_owned())),
        };
        if let Some(name) = name {
            return by_name(name);
        }
        if !request.followup.is_empty() {
            // Only the first tailnet issues login URLs without a name.
            return Ok(DeviceRoute::Selected(TailnetId::FIRST));
        }
        let by_auth_key = request.auth_key().filter(|_| !is_logout).and_then(|text| {
            let secret = SecretText::parse(SecretKind::PreAuthKey, text.expose()).ok()?;
            Some(self.of_secret(&secret)?.id())
        });
        let by_node = |key: NodeKey| {
            let home = self.get(self.route_node(key, None)?)?;
            (home.node_by_node_key(&key)?.machine_key == machine).then(|| home.id())
        };
        let found = by_auth_key
            .or_else(|| by_node(request.node_key))
            .or_else(|| request.old_node_key.and_then(by_node));
        match (found, preferred) {
            (Some(id), _) => Ok(DeviceRoute::Selected(id)),
            (None, Some(name)) if self.first.is_multi_tenant() => by_name(name),
            // The first tailnet reports that the key belongs to another machine.
            (None, _) if self.first.has(&Locator::Node(request.node_key)) => {
                Ok(DeviceRoute::Selected(TailnetId::FIRST))
            }
            (None, _) if is_logout || request.auth_key().is_some() => Err(NoRoute::UnknownKey),
            (None, _) => Ok(DeviceRoute::PlainLogin),
        }
    }

    fn matches_path(&self, tailnet: &State, name: Option<&str>) -> bool {
        name.is_none_or(|name| self.find(name).is_some_and(|named| named.id() == tailnet.id()))
    }
}
