//! Routes under `/access`. Apply does not read the policy, so a command names the requesters and
//! approvers that match its users.

pub(crate) mod groups;
mod opens;
mod report;
mod reviews;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_api_types::access::{
    self as endpoints, AccessRequestJson, AccessRequests, NewGrant, NewRequest, RequestState,
    ShorterTime,
};
use hydrascale_api_types::{NoBody, access_history};
use hydrascale_policy::Permissions;
use hydrascale_proto::state::v1::{
    AccessRequest, AccessState, DecideAccess, GrantAccess, MatchedSelectors, RequestAccess,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Part, State, User, is_listed, lifetime_text};
use hydrascale_types::{Timestamp, UserId};

pub(super) use self::report::time_of;
use super::nodes::permissions;
use crate::blocking::run_blocking;
use crate::body::{checked_text, parse_id};
use crate::call::Call;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

const CONNECTIONS_CAN_LAST: &str = "open TCP connections can outlast this access, because another rule keeps the nodes \
     connected; new connections are refused as soon as it expires";

/// Maximum length of the reason for a decision, which shares the audit target with the request.
const REASON_BYTES_MAX: usize = 100;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_ACCESS_REPORT, report::get)
        .serve(access_history::GET_PAST_ACCESS, report::past)
        .serve(access_history::GET_ACCESS_HISTORY, report::history)
        .merge(reviews::routes())
        .merge(groups::routes())
        .serve(endpoints::LIST_ACCESS_REQUESTS, list)
        .serve(endpoints::REQUEST_ACCESS, request)
        .serve(endpoints::GET_ACCESS_REQUEST, get)
        .serve(endpoints::APPROVE_ACCESS, decide::<{ AccessState::Active as i32 }>)
        .serve(endpoints::DENY_ACCESS, decide::<{ AccessState::Denied as i32 }>)
        .serve(endpoints::REVOKE_ACCESS, decide::<{ AccessState::Ended as i32 }>)
        .serve(endpoints::APPROVE_ACCESS_FOR, shorten::<{ AccessState::Active as i32 }>)
        .serve(endpoints::SHORTEN_ACCESS, shorten::<{ AccessState::Ended as i32 }>)
        .serve(endpoints::GRANT_ACCESS, grant)
}

/// Requests and groups as one caller sees them.
struct View<'a> {
    state: &'a State,
    permissions: Permissions,
    caller: &'a Caller,
}

impl<'a> View<'a> {
    async fn new(call: &'a Call, state: &'a State) -> ApiResult<Self> {
        let permissions = permissions(call, state).await?;
        Ok(Self { state, permissions, caller: call.caller() })
    }

    /// Returns the requesters and approvers of a group that match a user.
    fn matched(&self, group: &str, user: Option<&User>) -> Vec<String> {
        let found = self.state.requestable_group(group).zip(user);
        found.map_or_else(Vec::new, |(group, user)| self.permissions.matched_parties(group, user))
    }

    fn selectors(&self, group: &str, requester: Option<&User>) -> Option<MatchedSelectors> {
        Some(MatchedSelectors {
            policy_version: self.state.current_policy_version(),
            of_caller: self.matched(group, self.caller.person().ok()),
            of_requester: self.matched(group, requester),
        })
    }

    fn reads_all(&self) -> bool {
        self.caller.rights().covers(Rights::read(Area::Policy))
    }

    fn is_approver(&self, group: &str) -> bool {
        let matched = self.matched(group, self.caller.person().ok());
        let declared = self.state.requestable_group(group);
        self.caller.rights().covers(Rights::write(Area::Policy))
            || declared.is_some_and(|declared| is_listed(&declared.approvers, &matched))
    }

    /// Returns `None` for a request that the caller may not see.
    fn show(&self, (user, request): (&User, &AccessRequest)) -> Option<AccessRequestJson> {
        let is_own = self.caller.authority.user() == Some(user.id);
        let own_user = self.caller.authority.user().and_then(|id| self.state.user(id));
        let is_approver = self.is_approver(&request.group);
        let can_decide = is_approver
            && own_user.is_none_or(|own| !own.is_same_person(user) && !own.has_address_of(user));
        let until = Some(Timestamp::from_unix_ms(request.until_ms));
        let (state, until) = match request.state() {
            AccessState::Waiting => (RequestState::Waiting, until),
            AccessState::Active => (RequestState::Active, until),
            AccessState::Denied => (RequestState::Denied, None),
            AccessState::Ended => (RequestState::Ended, None),
        };
        (is_own || is_approver || self.reads_all()).then(|| AccessRequestJson {
            id: request.id.to_string(),
            user: user.login_name(),
            user_name: user.name.clone(),
            group: request.group.clone(),
            reason: request.reason.clone(),
            duration_ms: request.duration_ms,
            created_at: Timestamp::from_unix_ms(request.created_at_ms),
            decided_by: request.decided_by.clone(),
            ended_by: request.ended_by.clone(),
            decision_reason: String::new(),
            warnings: Vec::new(),
            opens: Vec::new(),
            state,
            until,
            is_own,
            can_decide,
        })
    }
}

/// Returns a state without the access whose time has passed, which a stale read may still have.
fn at_present(call: &Call) -> Arc<State> {
    let state = call.state();
    state.without_expired_access(call.now()).map_or(state, Arc::new)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<AccessRequests> {
    let state = at_present(&call);
    let view = View::new(&call, &state).await?;
    let mut all = Vec::from_iter(state.access_requests());
    all.sort_by_key(|(_, request)| Reverse(request.id));
    let requests = all.into_iter().filter_map(|request| view.show(request)).collect();
    Ok(AccessRequests { requests })
}

async fn get(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<AccessRequestJson> {
    let mut json = respond(&call, parse_id(&id, "path.requestId")?).await?;
    if json.can_decide {
        let input = call.netmap_input().await?;
        let group = json.group.clone();
        let now = call.now();
        json.opens = run_blocking(move || opens::lines(&input, &group, now)).await?;
    }
    Ok(json)
}

async fn respond(call: &Call, id: u64) -> ApiResult<AccessRequestJson> {
    let input = call.netmap_input().await?;
    let view = View::new(call, &input.state).await?;
    let found = input.state.access_request(id).and_then(|request| view.show(request));
    let missing =
        || ApiError::not_found(format!("there is no access request {id}: see `access list`"));
    let mut json = found.ok_or_else(missing)?;
    let input = Arc::clone(&input);
    if json.can_decide
        && json.state != RequestState::Denied
        && run_blocking(move || input.connections_can_outlast(id)).await?
    {
        json.warnings.push(CONNECTIONS_CAN_LAST.to_owned());
    }
    Ok(json)
}

fn audit_target(user: &User, group: &str, duration_ms: u64, reason: &str) -> String {
    let time = lifetime_text(Duration::from_millis(duration_ms));
    format!("{}, {group:.80} for {time}: {reason}", user.audit_name())
}

async fn request(mut call: Call, _: Path<0>, body: NewRequest) -> ApiResult<AccessRequestJson> {
    let state = call.state_for([Part::USERS, Part::SETTINGS]);
    let NewRequest { group, reason, duration_ms } = body;
    call.set_target(audit_target(call.caller().person()?, &group, duration_ms, &reason));
    let matched = View::new(&call, &state).await?.selectors(&group, None);
    let op = RequestAccess { group, reason, duration_ms, matched };
    let done = call.propose(op).await?;
    respond(&call, done.id).await
}

async fn decide<const NEXT: i32>(
    call: Call,
    [id]: Path<1>,
    _: NoBody,
) -> ApiResult<AccessRequestJson> {
    propose_decision(call, &id, NEXT, None).await
}

async fn shorten<const NEXT: i32>(
    call: Call,
    [id]: Path<1>,
    body: ShorterTime,
) -> ApiResult<AccessRequestJson> {
    propose_decision(call, &id, NEXT, Some(body.duration_ms)).await
}

async fn propose_decision(
    mut call: Call,
    id: &str,
    next: i32,
    duration_ms: Option<u64>,
) -> ApiResult<AccessRequestJson> {
    let state = call.state_for([Part::USERS, Part::SETTINGS]);
    let id = parse_id(id, "path.requestId")?;
    let decision_reason = decision_reason(&call)?;
    let found = state.access_request(id);
    if let Some((user, request)) = found {
        let decided_ms = duration_ms.unwrap_or(request.duration_ms);
        // A long target is cut at its end, so the requester's text cannot displace the decider's.
        let reasons = match decision_reason.as_str() {
            "" => request.reason.clone(),
            own => format!("{own} (requested for: {})", request.reason),
        };
        call.set_target(audit_target(user, &request.group, decided_ms, &reasons));
    }
    change_request(&call, &state, DecideAccess { id, state: next, matched: None, duration_ms })
        .await?;
    Ok(AccessRequestJson { decision_reason, ..respond(&call, id).await? })
}

/// Completes a decision with the selectors that match its users, and proposes it.
async fn change_request(call: &Call, state: &State, op: DecideAccess) -> ApiResult<()> {
    let found = state.access_request(op.id);
    let group = found.map_or("", |(_, request)| &request.group);
    let matched = View::new(call, state).await?.selectors(group, found.map(|(user, _)| user));
    call.propose(DecideAccess { matched, ..op }).await?;
    Ok(())
}

fn decision_reason(call: &Call) -> ApiResult<String> {
    let reason = call.params()?.text("reason").map(|text| text.trim().to_owned());
    if reason.as_ref().is_some_and(|text| text.len() > REASON_BYTES_MAX) {
        let detail = format!("the reason is longer than {REASON_BYTES_MAX} bytes: shorten it");
        return Err(ApiError::bad_request(detail).at("query.reason"));
    }
    checked_text(reason, "query.reason")
}

async fn grant(mut call: Call, _: Path<0>, body: NewGrant) -> ApiResult<AccessRequestJson> {
    let state = call.state_for([Part::USERS, Part::SETTINGS]);
    let NewGrant { user, group, reason, duration_ms } = body;
    let user_id = parse_id(user.as_str(), "body.user")?;
    if let Some(user) = state.user(UserId(user_id)) {
        call.set_target(audit_target(user, &group, duration_ms, &reason));
    }
    let matched = View::new(&call, &state)
        .await?
        .matched(&group, state.user(UserId(user_id)).map(Arc::as_ref));
    let declared = state.requestable_group(&group);
    let is_exception = declared.is_some_and(|declared| !is_listed(&declared.requesters, &matched));
    let op = GrantAccess { user_id, group, reason, duration_ms, is_exception };
    let done = call.propose(op).await?;
    respond(&call, done.id).await
}
