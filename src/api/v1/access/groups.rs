//! Routes under `/access/group`.

use hydrascale_api_types::access::{
    self as endpoints, GroupDeclaration, RequestableGroupJson, RequestableGroups,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_policy::user_of_party;
use hydrascale_proto::state::v1::{DeleteRequestableGroup, PutRequestableGroup, RequestableGroup};
use hydrascale_state::{Part, is_listed};

use super::View;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::nodes::permissions;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_REQUESTABLE_GROUPS, list)
        .serve(endpoints::PUT_REQUESTABLE_GROUP, put)
        .serve(endpoints::DELETE_REQUESTABLE_GROUP, delete)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<RequestableGroups> {
    let state = call.state();
    let view = View::new(&call, &state).await?;
    // A deleted user is left out, so that the list can be sent back.
    let name = |stored: &String| match user_of_party(stored) {
        Some(id) => state.user(id).map(|user| user.login_name()),
        None => Some(stored.clone()),
    };
    let shown = |all: &[String]| all.iter().filter(|_| view.reads_all()).filter_map(name).collect();
    let all_groups = state.requestable_groups().iter().map(|group| RequestableGroupJson {
        name: group.name.clone(),
        description: group.description.clone(),
        max_duration_ms: group.max_duration_ms,
        requesters: shown(&group.requesters),
        approvers: shown(&group.approvers),
        can_request: is_listed(
            &group.requesters,
            &view.matched(&group.name, call.caller().person().ok()),
        ),
    });
    let groups = all_groups
        .filter(|group| group.can_request || view.reads_all() || view.is_approver(&group.name));
    Ok(RequestableGroups { groups: groups.collect() })
}

pub(crate) async fn put(call: Call, [name]: Path<1>, body: GroupDeclaration) -> ApiResult<Empty> {
    let permissions = permissions(&call, &call.state_for([Part::USERS])).await?;
    if let Some(obstacle) = permissions.obstacle_to_requests(&name) {
        return Err(ApiError::bad_request(obstacle).at("path.name"));
    }
    let stored = |parties: &[String], field: &str| {
        let stored = parties
            .iter()
            .map(|party| permissions.stored_party(party))
            .collect::<Result<Vec<_>, _>>();
        stored.map_err(|error| ApiError::bad_request(error.to_string()).at(field))
    };
    let group = Some(RequestableGroup {
        requesters: stored(&body.requesters, "body.requesters")?,
        approvers: stored(&body.approvers, "body.approvers")?,
        max_duration_ms: body.max_duration_ms,
        description: body.description,
        name,
    });
    call.propose(PutRequestableGroup { group }).await?;
    Ok(Empty {})
}

pub(crate) async fn delete(call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    call.propose(DeleteRequestableGroup { name }).await?;
    Ok(Empty {})
}
