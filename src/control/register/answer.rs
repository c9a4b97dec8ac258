//! Responses to a registration (`tailcfg.RegisterResponse`).

use hydrascale_proto::state::v1::{Refusal, RefusalCode};
use hydrascale_state::secret::AuthId;
use hydrascale_state::{Node, State};
use hydrascale_types::tailcfg::{Base64, Login, RegisterResponse, User, plain};

/// Returns the response for an admitted node.
pub(super) fn authorized(state: &State, node: &Node) -> RegisterResponse {
    let owner = node.user_id.filter(|_| !node.is_tagged());
    let profile =
        hydrascale_netmap::user_profile(state, hydrascale_netmap::owner(node)).unwrap_or_default();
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
    RegisterResponse { node_key_expired: true, ..RegisterResponse::default() }
}

/// Like [`key_expired`], but also for a key that an official client has just generated: it treats
/// the expiry of such a key as an error, unless the response has a signature to extend. This one
/// does not decode, so the client signs nothing.
pub(super) fn rotate_key() -> RegisterResponse {
    RegisterResponse { node_key_signature: Some(Base64(vec![0])), ..key_expired() }
}

/// Returns an error for the user; the client repeats the same request with growing delays.
pub(super) fn refused(text: impl Into<String>) -> RegisterResponse {
    RegisterResponse { error: plain(&text.into().replace('"', "'")), ..RegisterResponse::default() }
}

/// Returns the login URL for the user; the client waits by sending it in its next request.
pub(super) fn log_in_at(server_url: &str, auth_id: &AuthId) -> RegisterResponse {
    let auth_url = format!("{server_url}/register/{auth_id}");
    RegisterResponse { auth_url, ..RegisterResponse::default() }
}

/// Returns the response for a refusal of the state machine.
pub(super) fn from_refusal(refusal: &Refusal) -> RegisterResponse {
    if refusal.code() == RefusalCode::NodeExpired {
        return key_expired();
    }
    tracing::info!(code = ?refusal.code(), "registration refused");
    refused(refusal.message.clone())
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::CreateUser;
    use hydrascale_state::testing::{Tailnet, auth_key};
    use proptest::prelude::*;

    use super::*;

    fn decode(response: &RegisterResponse) -> Result<(), String> {
        let json = serde_json::to_string(response).map_err(|error| error.to_string())?;
        let decoded = serde_json::from_str::<ts_control_serde::RegisterResponse<'_>>(&json);
        decoded.map(drop).map_err(|error| format!("{error}: {json}"))
    }

    proptest! {
        #[test]
        fn the_rust_client_decodes_the_response_for_any_user(
            display_name in "[a-zë <&]{0,8}",
            email in "[a-z@]{0,8}",
            picture_url in r"(https?://)?[a1.:/?%\[ ]{0,12}",
            is_tagged: bool,
        ) {
            let name = "ada".to_owned();
            let user = CreateUser { name, display_name, email, picture_url, ..Default::default() };
            let mut net = Tailnet::builder().with(user).with(auth_key("ada", 1)).build();
            let id = net.join(1, 1, "ada").unwrap();
            if is_tagged {
                net.tag(id, &["tag:web"]);
            }
            let response = authorized(&net.state, net.state.node(id).unwrap());
            prop_assert_eq!(decode(&response), Ok(()));
        }

        #[test]
        fn the_rust_client_decodes_any_refusal(text in "(?s).{0,40}") {
            prop_assert_eq!(decode(&refused(format!("{text} {text:?}"))), Ok(()));
            prop_assert_eq!(decode(&key_expired()), Ok(()));
        }
    }
}
