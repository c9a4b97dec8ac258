//! Failures of a sign-in, and their pages.

use std::fmt::Display;

use axum::http::StatusCode;
use hydrascale_cluster::{ProposeError, ReadError};
use hydrascale_pages::Page;
use hydrascale_proto::state::v1::RefusalCode;

/// Last sentence of the advice on every page.
const CONTACT: &str = "If you need help, ask your network administrator. They can find the \
                       cause in the audit log or the cluster status.";

/// Kind of a failure; each has its own advice for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    Malformed,
    OtherBrowser,
    Expired,
    Invitation,
    Declined,
    InvalidGrant,
    Disabled,
    InvalidToken,
    Clock,
    NotFresh,
    NoAuthTime,
    NotAllowed,
    GroupsOmitted,
    NotOwner,
    NoRole,
    Suspended,
    NoRefreshToken,
    OfflineRefused,
    Refused,
    ProviderDown,
    RateLimited,
    ProviderError,
    Misconfigured,
    Busy,
    Unavailable,
}

/// Failed step of a sign-in or of a token refresh.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Failure {
    pub(super) reason: Reason,
    /// Cause, for the audit log and for alarms.
    pub(super) detail: String,
}

impl Reason {
    pub(super) fn because(self, detail: impl Display) -> Failure {
        Failure { reason: self, detail: detail.to_string() }
    }

    /// Returns true if the failure says nothing about the account that has signed in.
    pub(super) const fn is_same_for_all_accounts(self) -> bool {
        matches!(
            self,
            Self::Malformed
                | Self::Clock
                | Self::NoRefreshToken
                | Self::ProviderDown
                | Self::RateLimited
                | Self::ProviderError
                | Self::Misconfigured
                | Self::Busy
                | Self::Unavailable
        )
    }

    /// Returns true if the provider or its configuration needs an operator.
    pub(super) const fn is_of_provider(self) -> bool {
        matches!(
            self,
            Self::ProviderDown
                | Self::RateLimited
                | Self::ProviderError
                | Self::InvalidToken
                | Self::Clock
                | Self::NoAuthTime
                | Self::OfflineRefused
        )
    }

    const fn status(self) -> StatusCode {
        match self {
            Self::Malformed => StatusCode::BAD_REQUEST,
            Self::Expired | Self::Invitation => StatusCode::GONE,
            Self::OtherBrowser
            | Self::Declined
            | Self::InvalidGrant
            | Self::InvalidToken
            | Self::Clock
            | Self::NotFresh
            | Self::NoAuthTime
            | Self::NotAllowed
            | Self::GroupsOmitted
            | Self::NotOwner
            | Self::NoRole
            | Self::Suspended
            | Self::NoRefreshToken
            | Self::OfflineRefused
            | Self::Disabled
            | Self::Refused => StatusCode::FORBIDDEN,
            Self::Busy => StatusCode::TOO_MANY_REQUESTS,
            Self::ProviderDown
            | Self::RateLimited
            | Self::ProviderError
            | Self::Misconfigured
            | Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Returns the title of the page, and the next step.
    const fn texts(self) -> (&'static str, &'static str) {
        const RETRY_ADVICE: &str = "Try again.";
        const RETRY_LATER_ADVICE: &str =
            "Try again in a minute. Connected devices are not affected.";
        const ACCESS_ADVICE: &str = "Use another account, or ask your administrator for access.";
        match self {
            Self::Malformed => {
                ("This link is not valid", "Open the whole link from your device again.")
            }
            Self::OtherBrowser => (
                "This sign-in did not start in this browser",
                "Allow cookies for this site, and open the link from your device again.",
            ),
            Self::Expired => (
                "This link has expired or was already used",
                "If your device is still waiting, open its latest link or log in on it again.",
            ),
            Self::Invitation => ("This invitation no longer works", "See the reason below."),
            Self::Declined => ("The identity provider did not sign you in", RETRY_ADVICE),
            Self::InvalidGrant | Self::InvalidToken => {
                ("The sign-in could not be verified", RETRY_ADVICE)
            }
            Self::Clock => (
                "The sign-in has an invalid timestamp",
                "Ask your administrator to check the clocks on this server and the provider.",
            ),
            Self::NotFresh => ("The identity provider did not confirm a new sign-in", RETRY_ADVICE),
            Self::NoAuthTime => (
                "The identity provider cannot confirm a new sign-in",
                "Ask your administrator to approve this login, and pass on the reason below.",
            ),
            Self::Misconfigured => (
                "Sign-in is turned off until the server's configuration is corrected",
                "Tell your administrator. Connected devices are not affected.",
            ),
            Self::NotAllowed => ("This account is not allowed in this network", ACCESS_ADVICE),
            Self::GroupsOmitted => (
                "The identity provider did not send your groups",
                "Pass on the reason below to your administrator.",
            ),
            Self::NotOwner => (
                "This account does not own the device",
                "Sign in with the account that connected the device.",
            ),
            Self::NoRole => ("This account does not have the required role", ACCESS_ADVICE),
            Self::Suspended => ("This account is suspended", ACCESS_ADVICE),
            Self::NoRefreshToken => (
                "This network needs offline access to your account",
                "Try again, and allow offline access if the provider asks.",
            ),
            Self::OfflineRefused => (
                "The identity provider refuses offline access for this account",
                "Ask your administrator to allow it; in Keycloak it is the offline_access role.",
            ),
            Self::Disabled => ("This account is disabled", ACCESS_ADVICE),
            Self::Refused => ("The request was refused", "See the reason below."),
            Self::ProviderDown => ("The identity provider is not responding", RETRY_LATER_ADVICE),
            Self::RateLimited => ("The identity provider is busy", RETRY_LATER_ADVICE),
            Self::ProviderError => ("The identity provider reported an error", RETRY_ADVICE),
            Self::Busy => ("There are too many sign-ins at once", RETRY_LATER_ADVICE),
            Self::Unavailable => ("Sign-in is temporarily unavailable", RETRY_LATER_ADVICE),
        }
    }
}

impl Failure {
    /// Returns the page. It shows no detail that the author of a link or the provider has chosen.
    pub(super) fn page(&self) -> Page {
        let (title, advice) = self.reason.texts();
        let page = Page::new(title).status(self.reason.status()).text(advice).text(CONTACT);
        if matches!(
            self.reason,
            Reason::Malformed
                | Reason::Invitation
                | Reason::NoAuthTime
                | Reason::NotAllowed
                | Reason::GroupsOmitted
                | Reason::NoRole
                | Reason::Refused
                | Reason::Suspended
        ) {
            return page.fact("Reason", shorten(&self.detail));
        }
        page
    }
}

/// Limits a text from a client to a few lines of a page.
pub(super) fn shorten(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}…", text.split_at(end).0),
        None => text.to_owned(),
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        Reason::Unavailable.because(error)
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        let reason = match &error {
            ProposeError::Refused(refusal) if refusal.code() == RefusalCode::LoginNotFound => {
                Reason::Expired
            }
            ProposeError::Refused(_) => Reason::Refused,
            ProposeError::Unavailable { .. } | ProposeError::Unknown { .. } => Reason::Unavailable,
        };
        reason.because(error)
    }
}
