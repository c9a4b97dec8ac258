//! Refusal of the logins that a removed device starts by itself. Its URL may lead to another
//! tailnet, whose administrators could approve the login and take over the device.

use hydrascale_state::State;
use hydrascale_state::secret::AuthId;
use hydrascale_tailnets::{EndedLogin, LoginOrigin};
use hydrascale_types::tailcfg::RegisterResponse;

use super::{Registration, answer};
use crate::reply::Reply;

const REJECTED: &str = "this login was rejected: if that is a mistake, ask an administrator, and \
                        log in again";

impl Registration {
    /// Returns true if the tailnet may see this request for an interactive login.
    pub(super) fn may_begin_login(&self, state: &State) -> bool {
        !state.is_multi_tenant()
            || !self.is_official_client
            || self.origin(state).is_some_and(|origin| origin != LoginOrigin::RemovedNode)
    }

    /// Answers a request that may not begin a login. The state must be current, or a valid node
    /// would be told to replace its key.
    pub(super) fn withhold_login(&self, state: &State) -> Result<RegisterResponse, Reply> {
        match self.origin(state) {
            Some(_) => Err(self.refuse_removed()),
            None => Ok(answer::rotate_key()),
        }
    }

    /// Replaces a login that has ended, unless it belonged to a former tailnet with the same name.
    pub(super) async fn renew_login(
        &self,
        state: &State,
        ended: &AuthId,
        was_pending: bool,
    ) -> Result<RegisterResponse, Reply> {
        let login = EndedLogin {
            id: ended,
            machine: self.session.peer.machine_key,
            old_key: self.request.old_node_key,
            was_pending,
        };
        if !login.may_renew(state, &self.session.first.cluster().state()) {
            return Err(self.refuse_removed());
        }
        // A new link would put the device back into the list of pending logins.
        let own =
            state.pending_login(ended.as_str()).filter(|own| own.machine_key == login.machine);
        if own.is_some_and(|own| own.rejected) {
            return Ok(answer::refused(REJECTED));
        }
        self.begin(false).await
    }

    fn origin(&self, state: &State) -> Option<LoginOrigin> {
        LoginOrigin::of(state, self.session.peer.machine_key, &self.request, self.previous)
    }

    fn refuse_removed(&self) -> Reply {
        self.refuse_unaudited(
            "this device is no longer in a tailnet: to add it to one, run `tailscale login \
             --login-server URL` with the URL of that tailnet, or log out and in again in the app",
        )
    }
}
