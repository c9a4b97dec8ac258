//! Routes under `/access/group`.

use axum::extract::{Path, State as AxumState};
use axum::{Extension, Json};
use hydrascale_api_types::Empty;
use hydrascale_api_types::access::{
    self as endpoints, GroupDeclaration, RequestableGroupJson, RequestableGroups,
};
use hydrascale_policy::user_of_party;
use hydrascale_proto::state::v1::{DeleteRequestableGroup, PutRequestableGroup, RequestableGroup};
use hydrascale_state::is_listed;

use super::View;
use crate::body::JsonBody;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::nodes::permissions;
use crate::routes::Routes;
use crate::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_REQUESTABLE_GROUPS, list)
        .serve(endpoints::PUT_REQUESTABLE_GROUP, put)
        .serve(endpoints::DELETE_REQUESTABLE_GROUP, delete)
}

async fn list(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
) -> Result<Json<RequestableGroups>, ApiError> {
    let view = View::new(&api, &state, &caller).await?;
    // A deleted user is left out, so that the list can be sent back.
    let name = |stored: &String| match user_of_party(stored) {
        Some(id) => state.user(id).map(|user| user.login_name()),
        None => Some(stored.clone()),
    };
    let shown = |all: &[String]| all.iter().filter(|_| view.reads_all()).filter_map(name).collect();
    let groups = state.requestable_groups().iter().map(|it| RequestableGroupJson {
        name: it.name.clone(),
        description: it.description.clone(),
        max_duration_ms: it.max_duration_ms,
        requesters: shown(&it.requesters),
        approvers: shown(&it.approvers),
        can_request: is_listed(&it.requesters, &view.matched(&it.name, caller.person().ok())),
    });
    let groups =
        groups.filter(|it| it.can_request || view.reads_all() || view.is_approver(&it.name));
    Ok(Json(RequestableGroups { groups: groups.collect() }))
}

async fn put(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<GroupDeclaration>,
) -> Result<Json<Empty>, ApiError> {
    let permissions = permissions(&api, &state).await?;
    if let Some(obstacle) = permissions.obstacle_to_requests(&name) {
        return Err(ApiError::bad_request(obstacle).at("path.name"));
    }
    let stored = |parties: &[String], field: &str| {
        let stored = parties.iter().map(|it| permissions.stored_party(it));
        let stored = stored.collect::<Result<Vec<_>, _>>();
        stored.map_err(|error| ApiError::bad_request(error.to_string()).at(field))
    };
    let group = Some(RequestableGroup {
        requesters: stored(&body.requesters, "body.requesters")?,
        approvers: stored(&body.approvers, "body.approvers")?,
        max_duration_ms: body.max_duration_ms,
        description: body.description,
        name,
    });
    api.cluster.propose(PutRequestableGroup { group }.into()).await?;
    Ok(Json(Empty {}))
}

async fn delete(
    AxumState(api): AxumState<ApiState>,
    Path(name): Path<String>,
) -> Result<Json<Empty>, ApiError> {
    api.cluster.propose(DeleteRequestableGroup { name }.into()).await?;
    Ok(Json(Empty {}))
}
