//! Operations of a PATCH (RFC 7644, section 3.5.2), and their effect on JSON.

use scim_v2::filter::{AttrPath, PatchPath};
use serde_json::{Map, Value};

use super::error::ScimError;
use super::filter::{Filter, check_length};
use super::limits::{ITEMS_MAX, Limit};
use super::schema::{ACTIVE, Attribute, Kind, READ_ONLY, ResourceType, member};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Add,
    Replace,
    Remove,
}

/// Change of one attribute.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) verb: Verb,
    /// Attributes on the path, outermost first.
    pub(super) steps: Vec<&'static Attribute>,
    /// Selection among the items of the list on the path.
    pub(super) filter: Option<Filter>,
    /// Canonical value. In a removal it is null, or lists the items to remove.
    pub(super) value: Value,
}

/// Returns the operations of a request. Operations on attributes that are not stored are skipped,
/// so that they cannot hold back a deactivation in the same request.
pub(super) fn parse(
    resource: ResourceType,
    body: &Map<String, Value>,
) -> Result<Vec<Operation>, ScimError> {
    let mut operations = Vec::new();
    for entry in entries(body)? {
        for (verb, path, value) in changes(entry)? {
            operations.extend(Operation::new(resource, verb, path, value)?);
        }
    }
    if operations.is_empty() {
        let detail = "no operation names an attribute that can be changed; see /Schemas";
        return Err(ScimError::Path(detail.to_owned()));
    }
    Ok(operations)
}

/// Returns true if the valid operations of a request leave a user inactive.
pub(super) fn deactivates(body: &Map<String, Value>) -> bool {
    let entries = entries(body).unwrap_or_default().iter();
    let changes = entries.flat_map(|entry| changes(entry).unwrap_or_default());
    let mut valid = changes.filter_map(|(verb, path, value)| {
        Operation::new(ResourceType::User, verb, path, value).ok()?
    });
    let last = valid.rfind(|operation| operation.steps == [&ACTIVE]);
    last.is_some_and(|operation| operation.value == false)
}

fn entries(body: &Map<String, Value>) -> Result<&[Value], ScimError> {
    let entries = member(body, "Operations").and_then(Value::as_array);
    entries.map(Vec::as_slice).ok_or_else(|| syntax("Operations must be a list"))
}

/// Returns the verb, path and value of each change in one entry of `Operations`.
fn changes(entry: &Value) -> Result<Vec<(Verb, &str, &Value)>, ScimError> {
    let entry = entry.as_object().ok_or_else(|| syntax("an operation must be an object"))?;
    let text = |name| member(entry, name).and_then(Value::as_str).unwrap_or("");
    let verb = match text("op").to_ascii_lowercase().as_str() {
        "add" => Verb::Add,
        "replace" => Verb::Replace,
        "remove" => Verb::Remove,
        _ => return Err(syntax("op must be add, replace or remove")),
    };
    match (verb, text("path"), member(entry, "value")) {
        (Verb::Remove, "", _) => Err(ScimError::NoTarget("remove needs a path")),
        (_, "", Some(Value::Object(values))) => {
            Ok(values.iter().map(|(path, value)| (verb, path.as_str(), value)).collect())
        }
        (_, "", _) => Err(syntax("without a path, value must be an object")),
        (Verb::Add | Verb::Replace, _, None) => Err(syntax("value is missing")),
        (_, path, value) => Ok(vec![(verb, path, value.unwrap_or(&Value::Null))]),
    }
}

fn syntax(detail: &str) -> ScimError {
    ScimError::Syntax(detail.to_owned())
}

impl Operation {
    fn new(
        resource: ResourceType,
        verb: Verb,
        path: &str,
        value: &Value,
    ) -> Result<Option<Self>, ScimError> {
        check_length("path", path)?;
        let invalid = |problem| ScimError::Path(format!("invalid path {path:?}: {problem}"));
        let (attribute, filter) = match path.parse::<PatchPath>() {
            Ok(PatchPath::Attr(attribute)) => (attribute, None),
            Ok(PatchPath::Value(list)) => {
                let sub_attr = list.sub_attr.or(list.attr.sub_attr);
                (AttrPath { sub_attr, ..list.attr }, Some(list.filter))
            }
            Err(error) => return Err(invalid(error.to_string())),
        };
        let steps = resource.resolve(&attribute).unwrap_or_default();
        let first = steps.first().filter(|first| !READ_ONLY.contains(first));
        let (Some(first), Some(last)) = (first, steps.last()) else {
            return Ok(None);
        };
        if filter.is_some() && !matches!(first.kind, Kind::List(_)) {
            return Err(invalid("only a list can have a filter".to_owned()));
        }
        let filter = filter.map(|filter| Filter::of_item(first, &filter)).transpose()?;
        let value = match (verb, last.kind, &filter) {
            (_, Kind::List(_), None) => last.canonical(value)?,
            (Verb::Remove, ..) => Value::Null,
            (_, Kind::List(_), Some(_)) => last.item(value)?,
            _ => last.canonical(value)?,
        };
        if value.is_null() && [resource.key(), ACTIVE.name].contains(&last.name) {
            return Err(ScimError::Required(last.name));
        }
        Ok(Some(Self { verb, steps, filter, value }))
    }

    /// Changes a resource in canonical form. Removed values become null.
    pub(super) fn apply(&self, resource: &mut Value) -> Result<(), ScimError> {
        let mut target = resource;
        let mut steps = self.steps.iter().copied();
        while let Some(step) = steps.next() {
            target = &mut target[step.name];
            if matches!(step.kind, Kind::List(_)) {
                let mut items = target.as_array_mut().map(std::mem::take).unwrap_or_default();
                match (&self.filter, steps.next()) {
                    (None, None) => self.change_list(&mut items)?,
                    (_, child) => self.change_items(step, child, &mut items)?,
                }
                *target = items.into();
                return Ok(());
            }
        }
        merge(target, &self.value);
        Ok(())
    }

    fn change_list(&self, items: &mut Vec<Value>) -> Result<(), ScimError> {
        let given = self.value.as_array().map(Vec::as_slice).unwrap_or_default();
        if self.verb == Verb::Replace || (self.verb == Verb::Remove && self.value.is_null()) {
            items.clear();
        }
        check_count(items.len() + given.len())?;
        items.retain(|item| !given.iter().any(|part| contains(item, part)));
        if self.verb != Verb::Remove {
            if given.iter().any(is_primary) {
                clear_primary(items);
            }
            items.extend_from_slice(given);
        }
        Ok(())
    }

    fn change_items(
        &self,
        list: &Attribute,
        child: Option<&Attribute>,
        items: &mut Vec<Value>,
    ) -> Result<(), ScimError> {
        check_count(items.len())?;
        let selects = |item: &Value| self.filter.as_ref().is_none_or(|filter| filter.matches(item));
        // Entra ID sets `emails[type eq "work"].value` and expects the item to be created.
        if !self.value.is_null() && !items.iter().any(selects) {
            let required = |name| Some((name, self.filter.as_ref()?.required(name)?.clone()));
            let children = list.children().iter();
            let item: Value = children.filter_map(|child| required(child.name)).collect();
            if !selects(&item) {
                return Err(ScimError::NoTarget("no item matches the filter of the path"));
            }
            items.push(item);
        }
        let change = match child {
            Some(child) => Value::from_iter([(child.name, self.value.clone())]),
            None => self.value.clone(),
        };
        for item in items {
            if selects(item) {
                merge(item, &change);
            } else if is_primary(&change) {
                clear_primary(std::slice::from_mut(item));
            }
        }
        Ok(())
    }
}

/// Sets a value; members of an object that `value` does not name are kept.
fn merge(target: &mut Value, value: &Value) {
    match (target.as_object_mut(), value.as_object()) {
        (Some(target), Some(members)) => target.extend(members.clone()),
        _ => *target = value.clone(),
    }
}

fn contains(item: &Value, part: &Value) -> bool {
    let part = part.as_object().filter(|part| !part.is_empty());
    part.is_some_and(|part| part.iter().all(|(name, value)| item[name] == *value))
}

fn is_primary(item: &Value) -> bool {
    item["primary"] == true
}

fn clear_primary(items: &mut [Value]) {
    for item in items.iter_mut().filter(|item| is_primary(item)) {
        item["primary"] = false.into();
    }
}

fn check_count(items: usize) -> Result<(), ScimError> {
    if items > ITEMS_MAX {
        let detail = format!("a list of a user has more than {ITEMS_MAX} items");
        return Err(ScimError::Limit(Limit::Items, detail));
    }
    Ok(())
}
