//! Attributes of users and groups (RFC 7643), and the canonical form of their values.

use scim_v2::filter::AttrPath;
use serde_json::{Map, Value, json};

use super::error::ScimError;

/// Type of resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResourceType {
    User,
    Group,
}

impl ResourceType {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::User => "User",
            Self::Group => "Group",
        }
    }

    pub(super) const fn urn(self) -> &'static str {
        match self {
            Self::User => "urn:ietf:params:scim:schemas:core:2.0:User",
            Self::Group => "urn:ietf:params:scim:schemas:core:2.0:Group",
        }
    }

    /// Returns the attribute that is required and unique.
    pub(super) const fn key(self) -> &'static str {
        match self {
            Self::User => "userName",
            Self::Group => "displayName",
        }
    }

    /// Returns the attributes that a provider can set.
    pub(super) const fn attributes(self) -> &'static [Attribute] {
        match self {
            Self::User => USER,
            Self::Group => GROUP,
        }
    }

    /// Returns the attributes on a path, outermost first; `None` if one of them is unknown.
    pub(super) fn resolve(self, path: &AttrPath) -> Option<Vec<&'static Attribute>> {
        // The URN of an extension alone is parsed as a shorter URN and a name.
        if let Some(attribute) = find(self.attributes(), &path.to_string()) {
            return Some(vec![attribute]);
        }
        let uri = path.uri.iter();
        let extension = uri.filter(|uri| !uri.eq_ignore_ascii_case(self.urn()));
        let mut steps: Vec<&Attribute> = Vec::new();
        for name in extension.chain([&path.name]).chain(&path.sub_attr) {
            steps.push(match steps.last() {
                Some(parent) => find(parent.children(), name)?,
                None => find(self.attributes(), name).or_else(|| find(READ_ONLY, name))?,
            });
        }
        Some(steps)
    }
}

/// Attribute of a resource. A schema extension is an object whose name is its URN.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Attribute {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// String whose case is ignored.
    Text,
    /// String whose case matters.
    Id,
    Boolean,
    Object(&'static [Attribute]),
    List(&'static [Attribute]),
}

impl Attribute {
    pub(super) const fn children(&self) -> &'static [Self] {
        match self.kind {
            Kind::Object(children) | Kind::List(children) => children,
            Kind::Text | Kind::Id | Kind::Boolean => &[],
        }
    }

    /// Returns the value with the names and types of the schema.
    pub(super) fn canonical(&self, value: &Value) -> Result<Value, ScimError> {
        match (self.kind, value) {
            (_, Value::Null) => Ok(Value::Null),
            (Kind::List(_), Value::Array(items)) => {
                items.iter().map(|element| self.item(element)).collect()
            }
            (Kind::List(_), _) => Ok(json!([self.item(value)?])),
            (Kind::Object(_), Value::Array(items)) if items.len() == 1 => self.item(&value[0]),
            (Kind::Object(_), _) => self.item(value),
            (Kind::Text | Kind::Id, Value::String(_)) => Ok(value.clone()),
            (Kind::Text | Kind::Id, Value::Number(number)) => Ok(number.to_string().into()),
            (Kind::Text | Kind::Id, _) => Err(self.must_be("a string")),
            (Kind::Boolean, _) => {
                // Entra ID sends "True" and "False".
                let parsed = || value.as_str()?.to_ascii_lowercase().parse().ok();
                let flag = value.as_bool().or_else(parsed).map(Value::Bool);
                flag.ok_or_else(|| self.must_be("true or false"))
            }
        }
    }

    /// Returns the canonical form of an object, or of one item of a list.
    pub(super) fn item(&self, value: &Value) -> Result<Value, ScimError> {
        // Entra ID sends a manager as a plain ID.
        if value.is_string() && find(self.children(), "value").is_some() {
            return Ok(json!({ "value": value }));
        }
        let object = value.as_object().ok_or_else(|| self.must_be("an object"))?;
        canonical(self.children(), object).map(Value::Object)
    }

    fn must_be(&self, expected: &str) -> ScimError {
        ScimError::Value(format!("{} must be {expected}", self.name))
    }
}

/// Returns the known attributes of an object in their canonical form.
pub(super) fn canonical(
    attributes: &'static [Attribute],
    object: &Map<String, Value>,
) -> Result<Map<String, Value>, ScimError> {
    let mut known = Map::new();
    for (name, value) in object {
        if let Some(attribute) = find(attributes, name) {
            known.insert(attribute.name.to_owned(), attribute.canonical(value)?);
        }
    }
    Ok(known)
}

/// Removes nulls and empty lists and objects, which mean "unassigned" (RFC 7643, section 2.5).
/// Returns true if a value remains.
pub(super) fn prune(value: &mut Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => {
            items.retain_mut(prune);
            !items.is_empty()
        }
        Value::Object(object) => {
            object.retain(|_, value| prune(value));
            !object.is_empty()
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}

pub(super) fn find(attributes: &'static [Attribute], name: &str) -> Option<&'static Attribute> {
    let mut attributes = attributes.iter();
    attributes.find(|attribute| attribute.name.eq_ignore_ascii_case(name))
}

/// Returns a member of a request's object; the case of names is ignored.
pub(super) fn member<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let mut members = object.iter();
    members.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
}

const fn attribute(name: &'static str, kind: Kind) -> Attribute {
    Attribute { name, kind }
}

const fn text(name: &'static str) -> Attribute {
    attribute(name, Kind::Text)
}

pub(super) const READ_ONLY: &[Attribute] = &[
    attribute("id", Kind::Id),
    attribute(
        "meta",
        Kind::Object(&[
            text("resourceType"),
            text("created"),
            text("lastModified"),
            text("location"),
        ]),
    ),
];

const USER: &[Attribute] = &[
    EXTERNAL_ID,
    text("userName"),
    ACTIVE,
    attribute("name", NAME),
    text("displayName"),
    text("nickName"),
    text("title"),
    text("userType"),
    text("preferredLanguage"),
    text("locale"),
    text("timezone"),
    attribute("emails", TYPED_VALUES),
    attribute("phoneNumbers", TYPED_VALUES),
    attribute("roles", TYPED_VALUES),
    attribute("addresses", ADDRESSES),
    ENTERPRISE,
];

const GROUP: &[Attribute] = &[EXTERNAL_ID, text("displayName"), MEMBERS];

pub(super) const ACTIVE: Attribute = attribute("active", Kind::Boolean);
pub(super) const EXTERNAL_ID: Attribute = attribute("externalId", Kind::Id);
pub(super) const MEMBERS: Attribute = attribute("members", Kind::List(REFERENCE));
pub(super) const ENTERPRISE: Attribute = attribute(
    "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User",
    Kind::Object(&[
        text("employeeNumber"),
        text("costCenter"),
        text("organization"),
        text("division"),
        text("department"),
        attribute("manager", Kind::Object(REFERENCE)),
    ]),
);

const REFERENCE: &[Attribute] = &[attribute("value", Kind::Id)];
const PRIMARY: Attribute = attribute("primary", Kind::Boolean);
const TYPED_VALUES: Kind = Kind::List(&[text("value"), text("display"), text("type"), PRIMARY]);
const NAME: Kind = Kind::Object(&[
    text("formatted"),
    text("familyName"),
    text("givenName"),
    text("middleName"),
    text("honorificPrefix"),
    text("honorificSuffix"),
]);
const ADDRESSES: Kind = Kind::List(&[
    text("formatted"),
    text("streetAddress"),
    text("locality"),
    text("region"),
    text("postalCode"),
    text("country"),
    text("type"),
    PRIMARY,
]);
