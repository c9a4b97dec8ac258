//! Routes under `/policy`: the current policy, its earlier versions, and its replacement.
//!
//! Every version has an ETag, the SHA-256 of its text. API v2 hashes the formatted text
//! instead. With `If-Match`, a replacement succeeds only if the version with that ETag is current.

mod access;
mod explain;

use std::sync::Arc;

use axum::Json;
use axum::http::HeaderValue;
use axum::http::header::{ETAG, IF_MATCH};
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use hydrascale_api_types::NoBody;
use hydrascale_api_types::policy::{
    self as endpoints, CheckResponse, HistoryResponse, PolicyDiagnostic, PolicyRequest,
    PolicyResponse, PolicyVersionJson, RollbackRequest,
};
use hydrascale_cluster::{ProposeError, attach_references, retired_tag_warnings};
use hydrascale_config::PolicyMode;
use hydrascale_findings::Finding;
use hydrascale_policy::{CheckedPolicy, check_level, unmatched_rules};
use hydrascale_proto::state::v1::{RefusalCode, SetPolicy};
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{POLICY_BYTES_MAX, Part, PolicyVersion, State};
use hydrascale_syntax::hujson;
use sha2::{Digest, Sha256};

use crate::blocking::run_blocking;
use crate::body::{RawBody, checked_text, parse_id};
use crate::call::Call;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Maximum length of the author name that a caller gives; the stored name is also limited.
const AUTHOR_CHARS_MAX: usize = 48;
/// Maximum length of the verified caller: the rest of the 256 bytes of a stored author.
const CALLER_BYTES_MAX: usize = 256 - 4 * AUTHOR_CHARS_MAX - " ()".len();

/// Policy that API v2 shows while none is set.
pub(crate) const DEFAULT_POLICY: &str = r#"{
	// All nodes can reach each other.
	"acls": [{"action": "accept", "src": ["*"], "dst": ["*:*"]}],
}
"#;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve_raw(endpoints::GET_POLICY, current)
        .serve_raw(endpoints::SET_POLICY, replace)
        .serve(endpoints::CHECK_POLICY, check)
        .serve(endpoints::EXPLAIN_POLICY, explain::explain)
        .serve(endpoints::LIST_POLICY_NAMES, access::names)
        .serve(endpoints::LIST_ACCESS, access::list)
        .serve(endpoints::PREVIEW_POLICY, access::preview)
        .serve(endpoints::LIST_POLICY_VERSIONS, history)
        .serve_raw(endpoints::GET_POLICY_VERSION, version)
        .serve_raw(endpoints::ROLL_BACK_POLICY, roll_back)
}

fn with_etag(policy: &PolicyVersion, warnings: Vec<String>) -> Response {
    let response =
        PolicyResponse { policy: policy.text.clone(), updated_at: policy.created_at, warnings };
    ([(ETAG, format!("\"{}\"", etag(&policy.text)))], Json(response)).into_response()
}

/// Returns the SHA-256 of the text as 64 hex digits.
fn etag(text: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(text))
}

/// Returns the ETag of API v2: gitops-pusher expects the hash of the formatted text. Call it on a
/// blocking thread.
pub(crate) fn formatted_etag(text: &str) -> String {
    etag(hujson::format(text).as_deref().unwrap_or(text))
}

pub(crate) fn current_text(state: &State) -> &str {
    state.policy().map_or(DEFAULT_POLICY, |policy| &policy.text)
}

async fn current(call: Call, _: Path<0>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let state = call.state();
    // headscale responds with 500; its clients search for this text.
    let missing = || {
        let detail = "acl policy not found: no policy is set, and all nodes can reach each other; \
                      set one with `policy set --file FILE`";
        ApiError::not_found(detail)
    };
    let policy = state.policy().ok_or_else(missing)?;
    let reading = call.policy(&state).await;
    let engine = Arc::clone(&call.streams().newest_netmap_input().engine);
    let warnings = run_blocking(move || {
        let of_cost = engine.omissions().into_iter().chain(engine.cost_warning());
        Vec::from_iter(of_cost.chain(reading.warnings().lines()))
    })
    .await?;
    Ok(with_etag(policy, warnings))
}

/// Lists the stored versions, newest first.
async fn history(call: Call, _: Path<0>, _: NoBody) -> ApiResult<HistoryResponse> {
    let state = call.state();
    let versions = state.policy_versions().rev().map(|policy| PolicyVersionJson {
        version: policy.version,
        author: policy.author.clone(),
        updated_at: policy.created_at,
        bytes: policy.text.len(),
        etag: etag(&policy.text),
        comment: policy.comment.clone(),
    });
    Ok(HistoryResponse { versions: versions.collect() })
}

async fn version(call: Call, [version]: Path<1>, _: RawBody<NoBody>) -> ApiResult<Response> {
    let state = call.state();
    let policy = find_version(&state, &version, "path.version")?;
    Ok(with_etag(policy, Vec::new()))
}

fn find_version<'a>(
    state: &'a State,
    version: &str,
    location: &str,
) -> ApiResult<&'a Arc<PolicyVersion>> {
    let number = parse_id(version, location)?;
    let missing = || {
        ApiError::not_found(format!(
            "version {number} of the policy is not stored; `policy history` lists the stored \
             versions"
        ))
        .at(location)
    };
    state.policy_version(number).ok_or_else(missing)
}

async fn check(call: Call, _: Path<0>, body: PolicyRequest) -> ApiResult<CheckResponse> {
    let state = call.state();
    let (_, CheckedPolicy { warnings, document, .. }) =
        validate(&call, Arc::clone(&state), body.policy, None).await?;
    let rules = run_blocking(move || unmatched_rules(&document, Some(&*state))).await?;
    let unmatched = rules.into_iter().map(Into::into).collect();
    let diagnostics = warnings
        .shown()
        .map(|warning| PolicyDiagnostic {
            line: warning.at.line,
            column: warning.at.column,
            message: warning.message,
        })
        .collect();
    Ok(CheckResponse { warnings: warnings.lines(), diagnostics, unmatched })
}

/// Validates a policy and returns it with the results. Runs on a blocking thread, because it
/// takes a while for many nodes. `restores` is the version to which a rollback returns.
pub(crate) async fn validate(
    call: &Call,
    state: Arc<State>,
    text: String,
    restores: Option<u64>,
) -> ApiResult<(String, CheckedPolicy)> {
    if text.len() > POLICY_BYTES_MAX {
        let detail = format!("the policy is longer than {POLICY_BYTES_MAX} bytes; shorten it");
        return Err(ApiError::new(ErrorKind::TooLarge, detail).at("body.policy"));
    }
    let input = call.streams().newest_netmap_input();
    let level = call.status().feature_level.unwrap_or(FEATURE_LEVELS.min);
    let check = move || {
        check_level(&text, level)?;
        let next = state.for_next_policy(restores);
        input.engine.check_policy(&input.state, &text, &next).map(|checked| (text, checked))
    };
    let checked = run_blocking(check).await?;
    checked.map_err(|errors| invalid_policy(&errors))
}

fn invalid_policy(errors: &hydrascale_policy::PolicyErrors) -> ApiError {
    ApiError::bad_request(errors.to_string()).at("body.policy")
}

async fn replace(call: Call, _: Path<0>, body: RawBody<PolicyRequest>) -> ApiResult<Response> {
    let body = body.json().await?;
    let state = call.state_for([]);
    let author = author(body.author.as_deref(), call.caller());
    let comment = checked_text(body.comment, "body.comment")?;
    let draft = SetPolicy { text: body.policy, author, comment, ..SetPolicy::default() };
    let (policy, warnings) = set_policy(&call, state, call.headers().get(IF_MATCH), draft).await?;
    Ok(with_etag(&policy, warnings))
}

/// Sets the text of a stored version as the current policy, as a new version.
async fn roll_back(call: Call, _: Path<0>, body: RawBody<RollbackRequest>) -> ApiResult<Response> {
    let body = body.json().await?;
    let state = call.state_for([]);
    let old = find_version(&state, body.version.as_str(), "body.version")?;
    let text = old.text.clone();
    let comment = format!("Return to version {}", old.version);
    let author = author(body.author.as_deref(), call.caller());
    let restores = Some(old.version);
    let draft = SetPolicy { text, author, comment, restores, ..SetPolicy::default() };
    let (policy, warnings) = set_policy(&call, state, call.headers().get(IF_MATCH), draft).await?;
    Ok(with_etag(&policy, warnings))
}

/// Validates and stores a policy; returns its version and warnings.
pub(crate) async fn set_policy(
    call: &Call,
    state: Arc<State>,
    if_match: Option<&HeaderValue>,
    draft: SetPolicy,
) -> ApiResult<(Arc<PolicyVersion>, Vec<String>)> {
    if call.policy_mode() != PolicyMode::Database {
        let detail = "update is disabled for modes other than 'database': the policy comes from the file \
             policy.path; change it there and run `systemctl reload hydrascale`, or set \
             policy.mode to database";
        return Err(ApiError::bad_request(detail));
    }
    call.depend_on([Part::USERS, Part::HOSTS, Part::SETTINGS]);
    call.depend_on(if_match.map(|_| Part::POLICY));
    let condition = if_match.cloned();
    let current = Arc::clone(&state);
    let replaces = run_blocking(move || expected_version(condition, &current)).await??;
    let known = dependent_warnings(call, &state).await;
    let (text, checked) = validate(call, state, draft.text, draft.restores).await?;
    let mut warnings = checked.warnings.lines();
    let op = SetPolicy { text, replaces: replaces.or(draft.replaces), ..draft };
    let done =
        call.propose(attach_references(op, checked.references)).await.map_err(if_match_error)?;
    let state = call.newest_state();
    let gone =
        || ApiError::new(ErrorKind::Conflict, "the policy was changed again in the meantime");
    let policy = state.policy_version(done.id).ok_or_else(gone)?;
    let current = dependent_warnings(call, &state).await.into_iter();
    warnings.extend(
        current.filter(|finding| !known.contains(finding)).map(|finding| finding.to_string()),
    );
    if !call.is_dry_run() {
        tracing::info!(version = policy.version, "policy updated");
    }
    Ok((Arc::clone(policy), warnings))
}

/// Returns the warnings about things that need a tag or a group which the policy lacks.
async fn dependent_warnings(call: &Call, state: &State) -> Vec<Finding> {
    let mut warnings = call.profile_warnings(state).await;
    warnings.extend(retired_tag_warnings(state, call.now()));
    warnings
}

/// Maps a precondition that failed when the log was applied to the same error as one that failed
/// earlier.
fn if_match_error(error: ProposeError) -> ApiError {
    match error {
        ProposeError::Refused(refusal) if refusal.code() == RefusalCode::Precondition => {
            ApiError::new(ErrorKind::PreconditionFailed, refusal.message).at("header.If-Match")
        }
        ProposeError::Refused(_)
        | ProposeError::Unavailable { .. }
        | ProposeError::Unknown { .. } => error.into(),
    }
}

/// Returns the version that must still be current: the one with the ETag in `If-Match`.
fn expected_version(if_match: Option<HeaderValue>, state: &State) -> ApiResult<Option<u64>> {
    let Some(wanted) = if_match else {
        return Ok(None);
    };
    let text = current_text(state);
    let version = state.current_policy_version();
    let current = [etag(text), formatted_etag(text)];
    let matches = |tag: &str| match tag.trim().trim_matches('"') {
        // Clients of Tailscale's API send this as a condition that no policy has been set.
        "ts-default" => text == DEFAULT_POLICY,
        "*" => state.policy().is_some(),
        tag => current.iter().any(|held| held == tag),
    };
    if wanted.to_str().is_ok_and(|tags| tags.split(',').any(matches)) {
        return Ok(Some(version));
    }
    let detail = format!(
        "precondition failed, invalid old hash: version {version} is current; review it and set \
         yours again"
    );
    Err(ApiError::new(ErrorKind::PreconditionFailed, detail).at("header.If-Match"))
}

/// Returns the author for the history: the name given by the caller, followed by the verified
/// caller.
pub(crate) fn author(given: Option<&str>, caller: &Caller) -> String {
    let shown = |c: &char| !c.is_control();
    let given: String = given
        .into_iter()
        .flat_map(|name| name.trim().chars())
        .filter(shown)
        .take(AUTHOR_CHARS_MAX)
        .collect();
    let verified = &caller.name[..caller.name.floor_char_boundary(CALLER_BYTES_MAX)];
    if given.is_empty() { verified.to_owned() } else { format!("{given} ({verified})") }
}

/// Returns the parts of the current policy that lost their effect through a change of users. They
/// are also logged, because callers may ignore the response.
pub(crate) async fn new_policy_warnings(
    call: &Call,
    before: &State,
    after: &State,
) -> ApiResult<Vec<String>> {
    if after.policy().is_none() {
        return Ok(Vec::new());
    }
    let before = call.policy(before).await;
    let after = call.policy(after).await;
    let lost = run_blocking(move || after.warnings().since(&before.warnings()).lines());
    let warnings = lost.await?;
    if call.is_dry_run() {
        return Ok(warnings);
    }
    for warning in &warnings {
        tracing::debug!(warning, "policy refers to a missing user");
    }
    if !warnings.is_empty() {
        let entries = warnings.len();
        tracing::warn!(entries, "policy refers to missing users; run `policy check`");
    }
    Ok(warnings)
}
