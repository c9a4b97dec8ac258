//! Message that tells the user of a node why its access has ended or will end.

use hydrascale_core::state::State;
use hydrascale_core::tailcfg::{DisplayMessage, MapResponse, Severity};
use hydrascale_core::types::{NodeId, Timestamp};

use super::service_state::DISPLAY_MESSAGES_CAPVER;

/// Id of the message in `tailcfg.MapResponse.DisplayMessages`.
const ACCOUNT_NOTICE_ID: &str = "hydrascale-account";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AccountNotice {
    LogInBy(Timestamp),
    SignedOut,
    /// Has the reason.
    Suspended(&'static str),
}

impl AccountNotice {
    pub(super) fn of(state: &State, node: NodeId) -> Option<Self> {
        let user = state.user(state.node(node)?.user_id?)?;
        match user.suspension_reason() {
            Some(_) if user.is_signed_out() => Some(Self::SignedOut),
            Some(reason) => Some(Self::Suspended(reason)),
            None => user.must_log_in_by().map(Self::LogInBy),
        }
    }

    /// Adds a notice, or its removal, to a message that already has the service state.
    pub(super) fn announce(notice: Option<Self>, message: &mut MapResponse, capver: u16) {
        let notice = notice.map(Self::message);
        if capver < DISPLAY_MESSAGES_CAPVER {
            let health = message.health.get_or_insert_default();
            health.extend(notice.map(|it| format!("{}: {}", it.title, it.text)));
        } else {
            let id = ACCOUNT_NOTICE_ID.to_owned();
            message.display_messages.insert(id, notice);
        }
    }

    fn message(self) -> DisplayMessage {
        const ENDED: &str = "Your session at the identity provider has ended.";
        const LOGIN_HINT: &str = "with the Tailscale app, or with tailscale up --force-reauth";
        let (title, text) = match self {
            Self::LogInBy(end) => (
                "Log in again",
                format!("{ENDED} To keep your access, log in before {end} {LOGIN_HINT}."),
            ),
            Self::SignedOut => (
                "Log in again",
                format!("{ENDED} This device has no access until you log in {LOGIN_HINT}."),
            ),
            Self::Suspended(reason) => (
                "Account suspended",
                format!("This device has no access, because {reason}. Ask your administrator."),
            ),
        };
        DisplayMessage {
            title: title.to_owned(),
            text,
            severity: Severity::High,
            impacts_connectivity: !matches!(self, Self::LogInBy(_)),
            primary_action: None,
        }
    }
}
