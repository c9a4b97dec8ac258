//! Routes `/credential` and `/user-activity`, which tell what is no longer in use.

mod credentials;
mod records;
mod rights;

use hydrascale_api_types::NoBody;
use hydrascale_api_types::usage::{self as endpoints, ActivityList, Usage, UserActivity};
use hydrascale_state::{State, User};
use hydrascale_types::Timestamp;

use self::records::Records;
use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_CREDENTIALS, credentials::list)
        .serve(endpoints::LIST_USER_ACTIVITY, list_users)
}

async fn list_users(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ActivityList> {
    let state = call.state();
    let time = call.now();
    run_blocking(move || {
        let records = Records::of(&state, time);
        let users = state.users().map(|user| UserActivity {
            id: user.id.0,
            usage: activity(&state, &records, user, time),
        });
        ActivityList { users: users.collect(), time }
    })
    .await
}

fn activity(state: &State, records: &Records<'_>, user: &User, now: Timestamp) -> Usage {
    let nodes = state.nodes_by_user(user.id);
    let connected = nodes.map(|node| state.disconnected_since(node).unwrap_or(now)).max();
    let unknown_before = records.unknown_before(user.created_at, user.imported);
    Usage {
        created_at: Some(user.created_at),
        last_used: connected.max(records.last_of_user(user)),
        unknown_before: unknown_before.max(records.last_lost_node(user)),
    }
}
