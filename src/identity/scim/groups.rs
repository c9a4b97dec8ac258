//! Requests to `/Groups`.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{DeleteScimGroup, PutScimGroup, ScimGroupRow, ScimName};
use hydrascale_state::{Directory, Part};
use serde_json::{Map, Value, json};

use super::call::{Call, format_id, new_id, parse_id};
use super::error::ScimError;
use super::filter::Filter;
use super::patch::{Operation, Verb};
use super::schema::{EXTERNAL_ID, MEMBERS, member};

/// Number of changed members that an audit record names; more do not fit into it.
const AUDITED_MEMBERS_MAX: usize = 16;

pub(super) fn list(call: &Call) -> Response {
    let state = call.cluster.state();
    let query = &call.query;
    let directory = call.directory(&state);
    let mut groups = match ["id", "displayName"].map(|name| query.required(name)) {
        [Some(id), _] => Vec::from_iter(parse_id(id).and_then(|id| directory.group(id))),
        [_, Some(name)] => Vec::from_iter(directory.group_named(&name.to_lowercase())),
        _ => directory.groups().collect(),
    };
    if let Some(filter) = &query.filter {
        let members = filter.reads(MEMBERS.name).then_some(directory);
        groups.retain(|group| filter.matches(&render(call, group, members)));
    }
    let members = query.wants(&[MEMBERS.name]).then_some(directory);
    query.page(groups, |group| render(call, group, members))
}

pub(super) fn show(call: &Call, id: u64, status: StatusCode) -> Result<Response, ScimError> {
    let state = call.cluster.state();
    let directory = call.directory(&state);
    let group = directory.group(id).ok_or_else(|| call.not_found(id))?;
    let members = call.query.wants(&[MEMBERS.name]).then_some(directory);
    Ok(call.respond(status, render(call, group, members)))
}

pub(super) async fn create(call: &Call, body: &Map<String, Value>) -> Result<Response, ScimError> {
    let id = new_id();
    let op = command(call, id, &replacements(call, body)?)?;
    store(call, PutScimGroup { create: true, ..op }).await?;
    show(call, id, StatusCode::CREATED)
}

pub(super) async fn replace(
    call: &Call,
    id: u64,
    body: &Map<String, Value>,
) -> Result<Response, ScimError> {
    store(call, command(call, id, &replacements(call, body)?)?).await?;
    show(call, id, StatusCode::OK)
}

/// Responds without the group unless attributes are requested: it can have thousands of members.
pub(super) async fn patch(
    call: &Call,
    id: u64,
    operations: &[Operation],
) -> Result<Response, ScimError> {
    store(call, command(call, id, operations)?).await?;
    if call.query.names_attributes() {
        return show(call, id, StatusCode::OK);
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn delete(call: &Call, id: u64) -> Result<Response, ScimError> {
    let state = call.cluster.state_for([Part::ScimGroup(call.scim_id(id))]);
    let group = call.directory(&state).group(id).cloned();
    let name = group.ok_or_else(|| call.not_found(id))?.display_name;
    let provider = Some(call.provider.scim_provider());
    let op = Op::DeleteScimGroup(DeleteScimGroup { provider, id });
    call.propose(op, "scim.group.delete", format!("group {name}")).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns the operations that replace every attribute with its value in `body`.
fn replacements(call: &Call, body: &Map<String, Value>) -> Result<Vec<Operation>, ScimError> {
    let operations = call.resource.attributes().iter().map(|attribute| {
        Ok(Operation {
            verb: Verb::Replace,
            steps: vec![attribute],
            filter: None,
            value: attribute.canonical(member(body, attribute.name).unwrap_or(&Value::Null))?,
        })
    });
    operations.collect()
}

/// Combines operations into one command that does not depend on the stored group.
fn command(call: &Call, id: u64, operations: &[Operation]) -> Result<PutScimGroup, ScimError> {
    let mut op = PutScimGroup {
        provider: Some(call.provider.scim_provider()),
        id,
        ..PutScimGroup::default()
    };
    let mut members = BTreeMap::new();
    for operation in operations {
        let text = operation.value.as_str().unwrap_or_default().to_owned();
        if operation.steps.contains(&&MEMBERS) {
            op.remove_others |= change_members(operation, &mut members)?;
        } else if operation.steps == [&EXTERNAL_ID] {
            op.external_id = Some(text);
        } else if text.is_empty() {
            return Err(ScimError::Value("displayName is missing".to_owned()));
        } else {
            let lowercase = text.to_lowercase();
            op.name = Some(ScimName { text, lowercase });
        }
    }
    let users =
        members.keys().filter_map(|text| Some(Part::ScimUser(call.scim_id(parse_id(text)?))));
    let replaced = op.remove_others.then(|| Part::ScimMembers(call.scim_id(id)));
    let state = call.cluster.state_for(users.chain(replaced));
    let directory = call.directory(&state);
    // An unknown member must not hold back a removal.
    let removes = (op.remove_others && directory.members(id).next().is_some())
        || members.values().any(|is_member| !is_member);
    for (text, is_member) in members {
        match parse_id(text).filter(|id| directory.user(*id).is_some()) {
            Some(id) if is_member => op.add.push(id),
            Some(id) => op.remove.push(id),
            None if removes => {}
            None => {
                let detail = format!("members: \"{text:.100}\" is not the id of a user");
                return Err(ScimError::Value(detail));
            }
        }
    }
    Ok(op)
}

/// Records for each named ID if it is a member afterwards. Returns true if all others are removed.
fn change_members<'a>(
    operation: &'a Operation,
    members: &mut BTreeMap<&'a str, bool>,
) -> Result<bool, ScimError> {
    let Operation { verb, value, .. } = operation;
    let unsupported = || {
        let detail = "use the path members, or remove members[value eq \"ID\"]";
        ScimError::Path(detail.to_owned())
    };
    match (verb, &operation.filter) {
        (Verb::Remove, Some(filter)) => {
            let ids = selected_ids(filter).ok_or_else(unsupported)?;
            members.extend(ids.into_iter().map(|id| (id, false)));
            return Ok(false);
        }
        (_, None) if operation.steps.len() == 1 => {}
        _ => return Err(unsupported()),
    }
    let removes_others = *verb == Verb::Replace || (*verb == Verb::Remove && value.is_null());
    if removes_others {
        members.clear();
    }
    for item in value.as_array().into_iter().flatten() {
        let missing = || ScimError::Value("an item of members has no value".to_owned());
        let id = item["value"].as_str().ok_or_else(missing)?;
        members.insert(id, *verb != Verb::Remove);
    }
    Ok(removes_others)
}

/// Returns the IDs of `value eq "ID" or ...`; `None` for another filter.
fn selected_ids(filter: &Filter) -> Option<Vec<&str>> {
    if let Filter::Or(any) = filter {
        let lists: Option<Vec<_>> = any.iter().map(selected_ids).collect();
        return Some(lists?.concat());
    }
    let id = filter.required("value")?.as_str()?;
    matches!(filter, Filter::At(..)).then(|| vec![id])
}

async fn store(call: &Call, op: PutScimGroup) -> Result<(), ScimError> {
    let action = if op.create { "scim.group.create" } else { "scim.group.update" };
    let state = call.cluster.state_for([Part::ScimGroup(call.scim_id(op.id))]);
    let target = describe(call.directory(&state), &op);
    Ok(call.propose(Op::PutScimGroup(op), action, target).await?)
}

/// Describes a change for the audit log: `group ops (1 added, 1 removed) +ann -bob`.
fn describe(directory: &Directory, op: &PutScimGroup) -> String {
    let old = directory.group(op.id).map(|group| group.display_name.as_str());
    let new = op.name.as_ref().map(|name| name.text.as_str());
    let mut names = Vec::from_iter(old.into_iter().chain(new));
    names.dedup();
    let mut added = op.add.clone();
    let mut removed = op.remove.clone();
    if op.remove_others {
        // Both lists are sorted.
        removed = directory.members(op.id).collect();
        added.retain(|id| removed.binary_search(id).is_err());
        removed.retain(|id| op.add.binary_search(id).is_err());
    }
    let name = names.join(" renamed to ");
    let more = added.len();
    let fewer = removed.len();
    let mut text = format!("group {name} ({more} added, {fewer} removed)");
    for (sign, ids) in [(" +", added), (" -", removed)] {
        let users = ids.into_iter().filter_map(|id| directory.user(id));
        for user in users.take(AUDITED_MEMBERS_MAX) {
            text.extend([sign, &user.name]);
        }
    }
    text
}

/// Returns the resource; with its members if their directory is given.
fn render(call: &Call, group: &ScimGroupRow, members: Option<&Directory>) -> Value {
    let mut resource = json!({"displayName": group.display_name});
    if !group.external_id.is_empty() {
        resource[EXTERNAL_ID.name] = group.external_id.as_str().into();
    }
    if let Some(directory) = members {
        let ids = directory.members(group.id).map(format_id);
        resource[MEMBERS.name] = ids.map(|id| json!({"value": id})).collect();
    }
    let times = [group.created_at_ms, group.modified_at_ms];
    call.complete(resource, group.id, times)
}
