//! Administrators who revoke the access of official clients and give it back.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use hydrascale_kit::clients::Tailscaled;
use rand::seq::SliceRandom as _;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{PREFIX, pings::Pings};
use crate::workload::{api::ApiRequest, client::Client, policy::Policy};

/// Pause between two reads of a permission.
const PAUSE: Duration = Duration::from_millis(250);
/// Time for which a permission stays after a ping has shown it, so that a relapse is observed.
const HOLD: Duration = Duration::from_secs(1);

/// Client whose node loses its access.
pub(super) struct Guest {
    pub(super) daemon: Arc<Tailscaled>,
    /// Id of its user.
    pub(super) user: String,
    pub(super) auth_key: String,
}

/// Way in which the guest loses its access.
#[derive(Clone, Copy, Debug)]
enum Revocation {
    Expiry,
    Suspension,
    Deletion,
}

/// Permission that can be changed.
#[derive(Clone, Copy)]
enum Access<'a> {
    Policy(&'a Policy),
    Guest(&'a Guest, Revocation),
}

/// Result of an attempt to set a permission.
enum Attempt {
    /// No replica has answered the read.
    Unread,
    /// The permission was as wanted.
    Unchanged,
    /// A change was sent; true if it was acknowledged.
    Sent(bool),
}

pub(super) async fn change_policy(mut client: Client, policy: Policy, pings: Pings) -> Result<()> {
    while !client.is_stopped() {
        for permitted in [false, true] {
            change(&mut client, &pings, Access::Policy(&policy), permitted, None).await?;
        }
    }
    Ok(())
}

pub(super) async fn change_guest(mut client: Client, guest: Guest, pings: Pings) -> Result<()> {
    let mut order = [Revocation::Expiry, Revocation::Suspension, Revocation::Deletion];
    order.shuffle(&mut client.random);
    for revocation in order.into_iter().cycle() {
        if client.is_stopped() {
            break;
        }
        let access = Access::Guest(&guest, revocation);
        change(&mut client, &pings, access, false, None).await?;
        let since = match revocation {
            Revocation::Deletion => Some(log_in(&mut client, &pings, &guest).await?),
            Revocation::Expiry | Revocation::Suspension => None,
        };
        change(&mut client, &pings, access, true, since).await?;
    }
    Ok(())
}

/// Sets a permission and waits until the pings show it. An earlier request without an answer may
/// still take effect, so the permission is read all the time, and set again if it differs.
async fn change(
    client: &mut Client,
    pings: &Pings,
    access: Access<'_>,
    permitted: bool,
    mut acknowledged: Option<Instant>,
) -> Result<()> {
    let mut shown = None::<Instant>;
    while !client.is_stopped() && shown.is_none_or(|at| at.elapsed() < HOLD) {
        let request = || pings.requested(access.describe(permitted));
        match access.attempt(client, permitted, request).await? {
            Attempt::Unread => {}
            Attempt::Unchanged if acknowledged.is_some() => {}
            Attempt::Unchanged | Attempt::Sent(true) => {
                (acknowledged, shown) = (Some(pings.acknowledged(permitted)), None);
            }
            Attempt::Sent(false) => (acknowledged, shown) = (None, None),
        }
        if acknowledged.is_some_and(|at| pings.was_right_after(at)) {
            shown.get_or_insert_with(Instant::now);
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Logs the deleted guest in again. Its key permits that at any time, so the login is part of the
/// measured time, whose start this returns.
async fn log_in(client: &mut Client, pings: &Pings, guest: &Guest) -> Result<Instant> {
    pings.requested("login".to_owned());
    let since = pings.acknowledged(true);
    let flags = format!("--force-reauth --auth-key={}", guest.auth_key);
    while !client.is_stopped() && guest.daemon.up(&flags).await.is_err() {
        // A suspension without an answer may have taken effect late.
        client.request_once(&guest.restore()).await?;
        sleep(PAUSE).await;
    }
    Ok(since)
}

impl Access<'_> {
    fn describe(self, permitted: bool) -> String {
        let verb = if permitted { "permit" } else { "revoke" };
        match self {
            Self::Policy(_) => format!("{verb}: policy"),
            Self::Guest(_, revocation) => format!("{verb}: {revocation:?}"),
        }
    }

    /// Reads the permission. If it differs from `permitted`, calls `request` and sends a change.
    async fn attempt(
        self,
        client: &mut Client,
        permitted: bool,
        request: impl FnOnce(),
    ) -> Result<Attempt> {
        match self {
            Self::Policy(policy) => match Policy::read(client).await? {
                None => Ok(Attempt::Unread),
                Some(value) if Policy::permits(value) == permitted => Ok(Attempt::Unchanged),
                Some(value) => {
                    request();
                    let set = policy.set(client, Some(value), permitted).await?;
                    Ok(Attempt::Sent(set))
                }
            },
            Self::Guest(guest, revocation) => {
                let list = ApiRequest::get(format!("/node?user={PREFIX}guest"));
                let Some(list) = client.request_once(&list).await? else {
                    return Ok(Attempt::Unread);
                };
                let node = &list.body["nodes"][0];
                let Some(change) = guest.change(node, revocation, permitted) else {
                    return Ok(Attempt::Unchanged);
                };
                request();
                Ok(Attempt::Sent(client.request_once(&change).await?.is_some()))
            }
        }
    }
}

impl Guest {
    fn restore(&self) -> ApiRequest {
        ApiRequest::of("POST", format!("/user/{}/restore", self.user), None)
    }

    /// Returns the next request that the listed `node` needs; `None` if it is as wanted.
    fn change(&self, node: &Value, revocation: Revocation, permitted: bool) -> Option<ApiRequest> {
        // Without a node, the guest has no access.
        let id = node["id"].as_str()?;
        let user = &self.user;
        let is_expired = !node["expiry"].is_null();
        let is_suspended = !node["user"]["suspendedBy"].is_null();
        let post = |path| ApiRequest::of("POST", path, Some(json!({})));
        match (permitted, revocation) {
            (true, _) if is_suspended => Some(self.restore()),
            (true, _) => is_expired.then(|| post(format!("/node/{id}/expire?disableExpiry=true"))),
            (false, Revocation::Expiry) => {
                (!is_expired).then(|| post(format!("/node/{id}/expire")))
            }
            (false, Revocation::Suspension) => {
                (!is_suspended).then(|| post(format!("/user/{user}/suspend")))
            }
            (false, Revocation::Deletion) => {
                Some(ApiRequest::of("DELETE", format!("/node/{id}"), None))
            }
        }
    }
}
