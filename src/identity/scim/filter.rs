//! Filters (RFC 7644, section 3.4.2.2), checked against the schema and evaluated on JSON.

use std::slice;

use scim_v2::filter::{self as syntax, AttrExp, AttrPath, CompValue, CompareOp, ValFilter};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::error::ScimError;
use super::limits::{EXPRESSION_BYTES_MAX, Limit};
use super::schema::{Attribute, Kind, ResourceType, find};

/// Condition on a JSON value.
#[derive(Debug)]
pub(super) enum Filter {
    Present,
    Compare(Kind, CompareOp, Value),
    /// The value of the attribute, or one of its items, meets the condition.
    At(&'static str, Box<Self>),
    Not(Box<Self>),
    And(Vec<Self>),
    Or(Vec<Self>),
}

impl Filter {
    pub(super) fn parse(resource: ResourceType, text: &str) -> Result<Self, ScimError> {
        check_length("filter", text)?;
        // Entra ID writes `emails[type eq "work"].value eq "x"`, which is not in the grammar.
        let repaired = || {
            let (head, tail) = text.split_once("].")?;
            let (list, inner) = head.split_once('[')?;
            format!("{list}[({inner}) and {tail}]").parse().ok()
        };
        let parsed = text.parse().or_else(|error| repaired().ok_or(error));
        let invalid = |error| ScimError::Filter(format!("invalid filter: {error}"));
        Self::of_resource(resource, &parsed.map_err(invalid)?)
    }

    fn of_resource(resource: ResourceType, filter: &syntax::Filter) -> Result<Self, ScimError> {
        let one = |filter| Self::of_resource(resource, filter);
        Ok(match filter {
            syntax::Filter::Attr(term) => Self::of_term(term, |path| resource.resolve(path))?,
            syntax::Filter::ValuePath(list) => {
                let steps = resource.resolve(&list.attr).unwrap_or_default();
                let last = steps.last().ok_or_else(|| unknown(&list.attr))?;
                Self::of_item(last, &list.filter)?.at(&steps)
            }
            syntax::Filter::Not(inner) => Self::Not(one(inner.as_ref())?.into()),
            syntax::Filter::And(all) => Self::And(all.iter().map(one).collect::<Result<_, _>>()?),
            syntax::Filter::Or(any) => Self::Or(any.iter().map(one).collect::<Result<_, _>>()?),
        })
    }

    /// Returns the condition on an item of `list`.
    pub(super) fn of_item(list: &Attribute, filter: &ValFilter) -> Result<Self, ScimError> {
        let one = |filter| Self::of_item(list, filter);
        let resolve = |path: &AttrPath| Some(vec![find(list.children(), &path.to_string())?]);
        Ok(match filter {
            ValFilter::Attr(term) => Self::of_term(term, resolve)?,
            ValFilter::Not(inner) => Self::Not(one(inner.as_ref())?.into()),
            ValFilter::And(all) => Self::And(all.iter().map(one).collect::<Result<_, _>>()?),
            ValFilter::Or(any) => Self::Or(any.iter().map(one).collect::<Result<_, _>>()?),
        })
    }

    fn of_term(
        term: &AttrExp,
        resolve: impl Fn(&AttrPath) -> Option<Vec<&'static Attribute>>,
    ) -> Result<Self, ScimError> {
        let (AttrExp::Present(path) | AttrExp::Comparison(path, ..)) = term;
        let mut steps = resolve(path).unwrap_or_default();
        let mut last = *steps.last().ok_or_else(|| unknown(path))?;
        let AttrExp::Comparison(_, op, operand) = term else {
            return Ok(Self::Present.at(&steps));
        };
        // `members eq "x"` means `members.value eq "x"`.
        if let Some(value) = find(last.children(), "value") {
            steps.push(value);
            last = value;
        }
        let operand = last
            .canonical(&match operand {
                CompValue::Null => Value::Null,
                CompValue::False => false.into(),
                CompValue::True => true.into(),
                CompValue::Number(number) => number.clone().into(),
                CompValue::Str(text) => text.as_str().into(),
            })
            .map_err(|error| ScimError::Filter(error.to_string()))?;
        Ok(Self::Compare(last.kind, op.clone(), operand).at(&steps))
    }

    fn at(self, steps: &[&Attribute]) -> Self {
        let steps = steps.iter().rev();
        steps.fold(self, |inner, step| Self::At(step.name, inner.into()))
    }

    pub(super) fn matches(&self, value: &Value) -> bool {
        match self {
            Self::Present => !value.is_null() && value != "",
            Self::Compare(kind, op, operand) => compare(*kind, value, op, operand),
            Self::At(name, inner) => items(&value[name]).iter().any(|item| inner.matches(item)),
            Self::Not(inner) => !inner.matches(value),
            Self::And(all) => all.iter().all(|inner| inner.matches(value)),
            Self::Or(any) => any.iter().any(|inner| inner.matches(value)),
        }
    }

    /// Returns the value that the attribute has in every match.
    pub(super) fn required(&self, attribute: &str) -> Option<&Value> {
        if let Self::And(all) = self {
            return all.iter().find_map(|inner| inner.required(attribute));
        }
        if let Self::At(name, inner) = self
            && let Self::Compare(_, CompareOp::Eq, operand) = inner.as_ref()
        {
            return (*name == attribute).then_some(operand);
        }
        None
    }

    /// Returns true if the result depends on the attribute.
    pub(super) fn reads(&self, attribute: &str) -> bool {
        match self {
            Self::Present | Self::Compare(..) => false,
            Self::At(name, _) => *name == attribute,
            Self::Not(inner) => inner.reads(attribute),
            Self::And(all) | Self::Or(all) => all.iter().any(|inner| inner.reads(attribute)),
        }
    }
}

/// Returns the items of a list, or else the value itself.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or_else(|| slice::from_ref(value), Vec::as_slice)
}

fn compare(kind: Kind, value: &Value, op: &CompareOp, operand: &Value) -> bool {
    let (Some(value), Some(operand)) = (value.as_str(), operand.as_str()) else {
        return *op == if value == operand { CompareOp::Eq } else { CompareOp::Ne };
    };
    let time = |text| OffsetDateTime::parse(text, &Rfc3339).ok();
    let times = time(value).zip(time(operand));
    let fold = if kind == Kind::Id { str::to_owned } else { str::to_lowercase };
    let value = fold(value);
    let operand = fold(operand);
    let order = times.map_or_else(|| value.cmp(&operand), |(left, right)| left.cmp(&right));
    match op {
        CompareOp::Eq => order.is_eq(),
        CompareOp::Ne => order.is_ne(),
        CompareOp::Gt => order.is_gt(),
        CompareOp::Ge => order.is_ge(),
        CompareOp::Lt => order.is_lt(),
        CompareOp::Le => order.is_le(),
        CompareOp::Co => value.contains(&operand),
        CompareOp::Sw => value.starts_with(&operand),
        CompareOp::Ew => value.ends_with(&operand),
    }
}

pub(super) fn check_length(name: &str, text: &str) -> Result<(), ScimError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        let detail = format!("{name} is longer than {EXPRESSION_BYTES_MAX} bytes");
        return Err(ScimError::Limit(Limit::Expression, detail));
    }
    Ok(())
}

fn unknown(path: &AttrPath) -> ScimError {
    ScimError::Filter(format!("the filter names the unknown attribute {path}; see /Schemas"))
}
