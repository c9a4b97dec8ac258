//! Route `GET /auth`: registrations and SSH logins that wait for a decision.

use hydrascale_api_types::NoBody;
use hydrascale_api_types::logins::{PendingLogins, PendingRegistration, PendingSshLogin};
use hydrascale_state::rights::{Area, Rights};

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;

/// Maximum length of a text that a client has reported, as for a DNS label. Any host can start a
/// login.
const REPORTED_CHARS_MAX: usize = 63;
/// Maximum number of requested tags that are listed.
const TAGS_MAX: usize = 16;

pub(crate) async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<PendingLogins> {
    let state = call.state();
    let can_decide = call.caller().rights().covers(Rights::write(Area::Devices));
    let auth_id = move |id: &str| can_decide.then(|| id.to_owned());
    let read = move || {
        let logins =
            state.pending_logins().filter(|login| login.approved_node.is_none() && !login.rejected);
        let registrations = logins.map(|login| {
            let hostinfo = login.hostinfo();
            let tags = hostinfo.request_tags.iter().take(TAGS_MAX);
            PendingRegistration {
                auth_id: auth_id(&login.auth_id),
                hostname: shorten(&hostinfo.hostname),
                os: shorten(&hostinfo.os),
                requested_tags: tags.map(|tag| shorten(tag)).collect(),
                source: login.source.map(|ip| ip.to_string()),
                created_at: login.created_at,
            }
        });
        let checks = state.ssh_checks().filter(|check| check.approved.is_none());
        let ssh_logins = checks.map(|check| PendingSshLogin {
            auth_id: auth_id(&check.auth_id),
            src_node_id: check.src.to_string(),
            dst_node_id: check.dst.to_string(),
            local_user: check.local_user.clone(),
            created_at: check.created_at,
        });
        PendingLogins { registrations: registrations.collect(), ssh_logins: ssh_logins.collect() }
    };
    run_blocking(read).await
}

pub(super) fn shorten(text: &str) -> String {
    text.chars().take(REPORTED_CHARS_MAX).collect()
}
