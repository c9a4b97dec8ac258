//! Messages for the user of a node: about the account, the client's version, the node key, its
//! shields, its tags, and Funnel.
//!
//! Each change costs the client a rebuild of its netmap, so no text changes with the time.

use std::time::Duration;

use hydrascale_netmap::{FunnelProblem, NetmapConfig, NetmapInput};
use hydrascale_state::Node;
use hydrascale_types::tailcfg::{
    DisplayMessage, DisplayMessageAction, Hostinfo, MapResponse, Severity, decode,
};
use hydrascale_types::{NodeId, Release, Timestamp};

use super::account_notice::{AccountNotice, LOGIN_HINT, ending_guests};
use super::service_state::DISPLAY_MESSAGES_CAPVER;

/// Ids of the messages in `tailcfg.MapResponse.DisplayMessages`, in the order of
/// [`Notices::messages`].
const IDS: [&str; 8] = [
    "hydrascale-account",
    "hydrascale-client-version",
    "hydrascale-key-expiry",
    "hydrascale-shields-up",
    "hydrascale-funnel",
    "hydrascale-tags",
    "hydrascale-posture",
    "hydrascale-guests",
];
const DOWNLOAD_URL: &str = "https://tailscale.com/download";
/// A key has the warning for at most this part of `node.expiry`, so that a login clears it.
const WARNED_PART_OF_LIFE: u32 = 4;

/// Messages that are due for a client, or that it shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Notices {
    account: Option<AccountNotice>,
    version: Option<VersionNotice>,
    /// Expiry of the node key, if it is near.
    key_expiry: Option<Timestamp>,
    /// What the node offers to its peers, if its shields are up.
    shielded_role: Option<&'static str>,
    funnel: Option<FunnelProblem>,
    lacks_advertised_tag: bool,
    /// Messages of the postures that the node fails, and whether they ask for a notification.
    posture: Option<(Box<str>, bool)>,
    /// Guests of the node's user whose access ends soon.
    ending_guests: Option<Box<str>>,
}

/// Release to which a client should be updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VersionNotice {
    Required(Release),
    Recommended(Release),
}

impl Notices {
    /// Returns the messages for a node whose client runs `release`, and the time at which the
    /// warning about its key begins, if that is later than `now`.
    pub(super) fn of(
        config: &NetmapConfig,
        input: &NetmapInput,
        node: NodeId,
        release: Option<Release>,
        now: Timestamp,
    ) -> (Self, Option<Timestamp>) {
        let state = &input.state;
        let settings = config.settings(state);
        let account = AccountNotice::of(state, node);
        let above =
            |wanted: Option<Release>| wanted.filter(|_| release.is_some() && release < wanted);
        let required = above(settings.minimum_release).map(VersionNotice::Required);
        let recommended = above(settings.recommended_release).map(VersionNotice::Recommended);
        let longest = state.node_expiry().map(|life| life / WARNED_PART_OF_LIFE);
        let warning = settings.expiry_warning.min(longest.unwrap_or(Duration::MAX));
        // The message about the account already asks for a login, and clients report an expired key.
        let valid = state.node(node).filter(|stored| !stored.is_expired(state.effective_now(now)));
        let expiry = valid.and_then(|stored| stored.expires_at).filter(|_| {
            account.is_none_or(|notice| matches!(notice, AccountNotice::EndsAt(_)))
                && !warning.is_zero()
        });
        let wait = expiry
            .map(|at| at.saturating_since(now).saturating_sub(warning))
            .filter(|wait| !wait.is_zero());
        let notices = Self {
            account,
            version: required.or(recommended),
            key_expiry: expiry.filter(|_| wait.is_none()),
            shielded_role: valid.and_then(|stored| state.shielded_role(stored)),
            // A node without access has another message about that.
            funnel: (input.funnel_problem(node))
                .filter(|problem| *problem != FunnelProblem::NoAccess),
            lacks_advertised_tag: valid.is_some_and(|stored| lacks_advertised_tag(stored)),
            posture: valid.and_then(|_| posture_notice(input, node)),
            ending_guests: valid.and_then(|stored| ending_guests(state, stored.user_id?)),
        };
        (notices, wait.map(|wait| now.saturating_add(wait)))
    }

    /// Adds these messages, and the removal of the other `shown` ones, to a message that already has
    /// the service state.
    pub(super) fn announce(&self, shown: &Self, message: &mut MapResponse, capver: u16) {
        let both = self.messages().into_iter().zip(shown.messages());
        for (id, (due, shown)) in IDS.into_iter().zip(both) {
            if capver < DISPLAY_MESSAGES_CAPVER {
                let health = message.health.get_or_insert_default();
                health.extend(due.map(|notice| format!("{}: {}", notice.title, notice.text)));
            } else if due.is_some() || shown.is_some() {
                message.display_messages.insert(id.to_owned(), due);
            }
        }
    }

    fn messages(&self) -> [Option<DisplayMessage>; 8] {
        [
            self.account.map(AccountNotice::message),
            self.version.map(VersionNotice::message),
            self.key_expiry.map(|at| DisplayMessage {
                title: "Key expires soon".to_owned(),
                text: format!(
                    "This device's key expires at {at}. To keep your access, log in again before \
                     then {LOGIN_HINT}."
                ),
                // The Android app shows a notification only at this severity.
                severity: Severity::High,
                ..DisplayMessage::default()
            }),
            self.shielded_role.map(|role| DisplayMessage {
                title: "Incoming connections are blocked".to_owned(),
                text: format!(
                    "This device is {role}, but other devices cannot use it. Allow incoming \
                     connections in the Tailscale app, or with tailscale set --shields-up=false."
                ),
                ..DisplayMessage::default()
            }),
            self.funnel.map(|problem| DisplayMessage {
                title: "Funnel does not work".to_owned(),
                text: problem.text().to_owned(),
                ..DisplayMessage::default()
            }),
            self.lacks_advertised_tag.then(|| DisplayMessage {
                title: "Advertised tags are not applied".to_owned(),
                text: "This device advertises a tag that it does not have. To apply its tags, \
                       repeat tailscale up with --force-reauth, or ask an administrator to set \
                       them. To keep the current tags, correct --advertise-tags."
                    .to_owned(),
                ..DisplayMessage::default()
            }),
            self.posture.as_ref().map(|(text, notifies)| DisplayMessage {
                title: "This device does not meet a requirement".to_owned(),
                text: text.to_string(),
                severity: if *notifies { Severity::High } else { Severity::default() },
                ..DisplayMessage::default()
            }),
            self.ending_guests.as_ref().map(|guests| DisplayMessage {
                title: "Access of your guests ends soon".to_owned(),
                text: format!("{guests}. To extend it, run hydrascale users set-end."),
                ..DisplayMessage::default()
            }),
        ]
    }
}

fn posture_notice(input: &NetmapInput, node: NodeId) -> Option<(Box<str>, bool)> {
    let alerts = input.engine.posture_alerts(node);
    let mut messages = Vec::from_iter(alerts.iter().map(|alert| alert.message.as_str()));
    messages.dedup();
    (!alerts.is_empty())
        .then(|| (messages.join(" ").into(), alerts.iter().any(|alert| alert.notifies)))
}

/// Only a login applies advertised tags, and `tailscale up` on a logged-in node starts none.
fn lacks_advertised_tag(node: &Node) -> bool {
    node.hostinfo.requests_tags
        && decode::<Hostinfo>(&node.hostinfo_json)
            .is_ok_and(|hostinfo| hostinfo.request_tags.iter().any(|tag| !node.tags.contains(tag)))
}

impl VersionNotice {
    fn message(self) -> DisplayMessage {
        let (title, text, severity) = match self {
            Self::Required(release) => (
                "Update required",
                format!(
                    "This network requires Tailscale {release} or newer. This device cannot log \
                     in again until it is updated."
                ),
                Severity::High,
            ),
            Self::Recommended(release) => (
                "Update recommended",
                format!("Your administrator recommends Tailscale {release} or newer."),
                Severity::Medium,
            ),
        };
        DisplayMessage {
            title: title.to_owned(),
            text,
            severity,
            impacts_connectivity: false,
            primary_action: Some(DisplayMessageAction {
                url: DOWNLOAD_URL.to_owned(),
                label: "Download".to_owned(),
            }),
        }
    }
}
