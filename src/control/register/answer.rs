//! Responses to a registration (`tailcfg.RegisterResponse`).

use hydrascale_proto::state::v1::{Refusal, RefusalCode};
use hydrascale_state::secret::AuthId;
use hydrascale_state::{Node, State};
use hydrascale_types::tailcfg::{Login, RegisterResponse, User};

/// Returns the response for an admitted node.
pub(super) fn authorized(state: &State, node: &Node) -> RegisterResponse {
    let owner = node.user_id.filter(|_| !node.is_tagged());
    let profile =
        hydrascale_netmap::user_profile(state, owner.unwrap_or(hydrascale_netmap::TAGGED_DEVICES));
    let profile = profile.unwrap_or_default();
    let user = owner.and_then(|id| state.user(id));
    RegisterResponse {
        user: User {
            id: profile.id,
            display_name: profile.display_name.clone(),
            profile_pic_url: profile.profile_pic_url.clone(),
            created: user.map(|user| user.created_at),
        },
        login: Login {
            id: profile.id.0,
            provider: user.map(|user| user.provider.clone()).unwrap_or_default(),
            login_name: profile.login_name,
            display_name: profile.display_name,
            profile_pic_url: profile.profile_pic_url,
        },
        machine_authorized: !node.awaits_approval,
        ..RegisterResponse::default()
    }
}

/// Returns the response after which the client creates a new node key and registers again.
pub(super) fn key_expired() -> RegisterResponse {
    RegisterResponse {
        node_key_expired: true,
        ..RegisterResponse::default()
    }
}

/// Returns an error for the user; the client repeats the same request with growing delays.
pub(super) fn refused(text: impl Into<String>) -> RegisterResponse {
    RegisterResponse {
        error: text.into(),
        ..RegisterResponse::default()
    }
}

/// Returns the login URL for the user; the client waits by sending it in its next request.
pub(super) fn log_in_at(server_url: &str, auth_id: &AuthId) -> RegisterResponse {
    let auth_url = format!("{server_url}/register/{auth_id}");
    RegisterResponse {
        auth_url,
        ..RegisterResponse::default()
    }
}

/// Returns the response for a refusal of the state machine.
pub(super) fn from_refusal(refusal: &Refusal) -> RegisterResponse {
    if refusal.code() == RefusalCode::NodeExpired {
        return key_expired();
    }
    tracing::info!(code = ?refusal.code(), "registration refused");
    refused(refusal.message.clone())
}
