//! Choice of the tailnet of a request. `name` is the one in its path, `/t/NAME/machine/...`, which
//! clients keep only for registrations and map requests.

use std::sync::Arc;

use hydrascale_cluster::ReadError;
use hydrascale_net::tailnet_path::split_tailnet_url;
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{Locator, State};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::tailcfg::RegisterRequest;
use hydrascale_types::{MachineKey, NodeKey, TailnetId, Timestamp};

use super::reply::Reply;
use super::session::Session;

/// Start of a value of the client's system policy `Tailnet` that allows no other tailnet.
const REQUIRED: &str = "required:";

impl Session {
    /// Returns the session in the tailnet of a registration, or else the error for the user.
    pub(super) async fn for_registration(
        self: &Arc<Self>,
        name: Option<&str>,
        request: &RegisterRequest,
    ) -> Result<Result<Arc<Self>, String>, Reply> {
        let machine = self.peer.machine_key;
        let now = self.control.now();
        let name = name.or_else(|| split_tailnet_url(&request.followup).1);
        let found = self.locate(|all| match name {
            Some(name) => all.named(name).map(|tailnet| tailnet.id()),
            None => of_registration(all, machine, request, now),
        });
        let id = match (found.await.map_err(Reply::unavailable)?, name) {
            (None, Some(name)) => {
                return Ok(Err(format!(
                    "this server has no tailnet {name:.64}: check the end of the URL"
                )));
            }
            (id, _) => id.unwrap_or(TailnetId::FIRST),
        };
        match request.tailnet.strip_prefix(REQUIRED) {
            Some(required) if !is_logout(request, now) && !self.is_name_of(id, required) => {
                Ok(Err(format!(
                    "the system policy of this device requires the tailnet {required:.64}, but the key \
                 or the URL is for another one"
                )))
            }
            Some(_) | None => Ok(Ok(self.enter(id).await)),
        }
    }

    /// Like [`Self::for_registration`] for a new node without an auth key, but never reads. Returns
    /// `None` if a newer state could choose another tailnet for such a node.
    pub(super) async fn for_new_node(
        self: &Arc<Self>,
        name: Option<&str>,
        request: &RegisterRequest,
    ) -> Option<Arc<Self>> {
        let all = self.control.cluster().tailnets();
        if !request.tailnet.is_empty()
            || !request.followup.is_empty()
            || all.holders(&Locator::Node(request.node_key)).next().is_some()
        {
            return None;
        }
        let id = match (name, request.old_node_key) {
            (Some(name), _) => all.named(name)?.id(),
            (None, Some(_)) => {
                of_registration(&all, self.peer.machine_key, request, self.control.now())?
            }
            (None, None) => TailnetId::FIRST,
        };
        Some(self.enter(id).await)
    }

    /// Returns the session in the tailnet of a map request. The first tailnet answers for a node that
    /// no tailnet has.
    pub(super) async fn for_map(
        self: &Arc<Self>,
        name: Option<&str>,
        key: NodeKey,
    ) -> Result<Arc<Self>, Reply> {
        let found = self.locate(|all| match name {
            Some(name) => all.named(name).map(|tailnet| tailnet.id()),
            None => all.holders(&Locator::Node(key)).next().map(|tailnet| tailnet.id()),
        });
        let id = found.await.map_err(Reply::unavailable)?;
        Ok(self.enter(id.unwrap_or(TailnetId::FIRST)).await)
    }

    /// Returns the session in the tailnet of any other request. A client has one profile active at a
    /// time: that of its last registration or map request, or else of its newest map stream.
    pub(super) async fn for_other_request(self: &Arc<Self>, name: Option<&str>) -> Arc<Self> {
        let id = self.active_tailnet(name);
        self.in_tailnet(id.unwrap_or(TailnetId::FIRST)).await
    }

    fn active_tailnet(&self, name: Option<&str>) -> Option<TailnetId> {
        let all = self.control.cluster().tailnets();
        let machine = self.peer.machine_key;
        let newest_stream = |state: &State| {
            let nodes = state.nodes_by_machine(machine);
            nodes.filter_map(|node| Some(state.map_stream(node.id)?.no)).max()
        };
        let of_machine = || {
            all.holders(&Locator::Machine(machine))
                .max_by_key(|tailnet| newest_stream(tailnet))
                .map(|tailnet| tailnet.id())
        };
        let named = name.and_then(|name| Some(all.named(name)?.id()));
        named.or_else(|| *self.last_tailnet.lock()).or_else(of_machine)
    }

    /// Looks for a tailnet. This replica may lag, so it looks again in the current states before it
    /// finds none.
    async fn locate(
        &self,
        find: impl Fn(&Tailnets) -> Option<TailnetId>,
    ) -> Result<Option<TailnetId>, ReadError> {
        let cluster = self.control.cluster();
        let found = find(&cluster.tailnets());
        if found.is_some() || !self.control.serves_additional_tailnets() {
            return Ok(found);
        }
        cluster.linearizable().await?;
        Ok(find(&cluster.tailnets()))
    }

    async fn enter(self: &Arc<Self>, id: TailnetId) -> Arc<Self> {
        *self.last_tailnet.lock() = Some(id);
        self.in_tailnet(id).await
    }

    /// If the tailnet has just been removed, the first one does not know the client either.
    async fn in_tailnet(self: &Arc<Self>, id: TailnetId) -> Arc<Self> {
        if id == TailnetId::FIRST {
            return Arc::clone(self);
        }
        match self.control.open_tailnet(id).await {
            Some(lease) => Arc::new(self.with_lease(lease)),
            None => Arc::clone(self),
        }
    }

    /// Clients show the host of the server as the name of the first tailnet.
    fn is_name_of(&self, id: TailnetId, name: &str) -> bool {
        let is_shown = self.control.streams().config().tailnet_name.eq_ignore_ascii_case(name);
        let all = self.control.cluster().tailnets();
        is_shown && id == TailnetId::FIRST
            || all.named(name).is_some_and(|tailnet| tailnet.id() == id)
    }
}

fn is_logout(request: &RegisterRequest, now: Timestamp) -> bool {
    request.expiry.is_some_and(|at| at <= now)
}

/// Returns the tailnet of a registration at the plain URL: that of its auth key, its node, or the
/// system policy of its device.
fn of_registration(
    all: &Tailnets,
    machine: MachineKey,
    request: &RegisterRequest,
    now: Timestamp,
) -> Option<TailnetId> {
    let of_key = || {
        let text = request.auth_key().filter(|_| !is_logout(request, now))?;
        let key = SecretText::parse(SecretKind::PreAuthKey, text.expose()).ok()?;
        all.of_secret(&key).map(|tailnet| tailnet.id())
    };
    let of_node = |key: NodeKey| {
        let is_own = |state: &State| {
            state.node_by_node_key(&key).is_some_and(|node| node.machine_key == machine)
        };
        all.holders(&Locator::Node(key)).find(|tailnet| is_own(tailnet)).map(|tailnet| tailnet.id())
    };
    if !request.followup.is_empty() {
        return Some(TailnetId::FIRST);
    }
    let wanted = request.tailnet.strip_prefix(REQUIRED).unwrap_or(&request.tailnet);
    of_key()
        .or_else(|| of_node(request.node_key))
        .or_else(|| request.old_node_key.and_then(of_node))
        .or_else(|| all.named(wanted).map(|tailnet| tailnet.id()))
}
