//! Message that tells the user of a node why its access has ended or will end.

use hydrascale_state::State;
use hydrascale_types::tailcfg::{DisplayMessage, Severity};
use hydrascale_types::{NodeId, Timestamp, UserId};

/// End of a sentence that asks for a login.
pub(super) const LOGIN_HINT: &str = "with the Tailscale app, or with tailscale up --force-reauth";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AccountNotice {
    LogInBy(Timestamp),
    EndsAt(Timestamp),
    SignedOut,
    /// Has the reason.
    Suspended(&'static str),
}

/// Lists the first guests of a user whose access ends soon.
pub(super) fn ending_guests(state: &State, user: UserId) -> Option<Box<str>> {
    const NAMED_MAX: usize = 5;
    let own = state.users_ending_soon().filter(|guest| state.sponsor_of(guest.id) == Some(user));
    let ends = own.filter_map(|guest| Some(format!("{} until {}", guest.email, guest.ends_at()?)));
    let ends = Vec::from_iter(ends.take(NAMED_MAX));
    (!ends.is_empty()).then(|| format!("Access lasts for {}", ends.join(", ")).into())
}

impl AccountNotice {
    pub(super) fn of(state: &State, node: NodeId) -> Option<Self> {
        if state.is_closed() {
            return Some(Self::Suspended("its tailnet is suspended or deleted"));
        }
        let user = state.user(state.node(node)?.user_id?)?;
        match user.suspension_reason() {
            Some(_) if user.is_signed_out() => Some(Self::SignedOut),
            Some(reason) => Some(Self::Suspended(reason)),
            None => user
                .must_log_in_by()
                .map(Self::LogInBy)
                .or_else(|| user.announced_end().map(Self::EndsAt)),
        }
    }

    pub(super) fn message(self) -> DisplayMessage {
        const ENDED: &str = "Your session at the identity provider has ended.";
        let (title, text) = match self {
            Self::LogInBy(end) => (
                "Log in again",
                format!("{ENDED} To keep your access, log in before {end} {LOGIN_HINT}."),
            ),
            Self::EndsAt(end) => (
                "Your access ends soon",
                format!(
                    "Your access ends at {end}. If you need it for longer, ask your administrator."
                ),
            ),
            Self::SignedOut => (
                "Log in again",
                format!("{ENDED} This device has no access until you log in {LOGIN_HINT}."),
            ),
            Self::Suspended(reason) => (
                "Account suspended",
                format!("This device has no access because {reason}. Ask your administrator."),
            ),
        };
        DisplayMessage {
            title: title.to_owned(),
            text,
            severity: Severity::High,
            impacts_connectivity: !matches!(self, Self::LogInBy(_) | Self::EndsAt(_)),
            primary_action: None,
        }
    }
}
