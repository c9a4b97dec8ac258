//! Values of a HuJSON text, and its limits.

use hydrascale_types::POLICY_BYTES_MAX;

use crate::error::Position;

/// Maximum size of a text, checked before parsing; the largest policy that is stored has half of
/// it.
pub const TEXT_BYTES_MAX: usize = 2 * POLICY_BYTES_MAX;

/// Maximum nesting depth: a policy needs five levels and the values of capabilities a few more;
/// each level uses stack space.
pub(crate) const DEPTH_MAX: usize = 64;

/// A value with its position.
#[derive(Clone, Debug, PartialEq)]
pub struct Value {
    /// Position of the first character.
    pub at: Position,
    /// Type and content.
    pub kind: Kind,
}

/// Type and content of a value.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// As written.
    Number(String),
    /// Without quotes and escapes.
    String(String),
    /// Elements in file order.
    Array(Vec<Value>),
    /// Members in file order.
    Object(Vec<Member>),
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    /// Position of the key.
    pub at: Position,
    /// Key without quotes and escapes.
    pub key: String,
    /// Value of the key.
    pub value: Value,
}

impl Value {
    /// Returns the name of the value's type, for messages.
    pub fn noun(&self) -> &'static str {
        match self.kind {
            Kind::Null => "null",
            Kind::Bool(_) => "bool",
            Kind::Number(_) => "number",
            Kind::String(_) => "string",
            Kind::Array(_) => "array",
            Kind::Object(_) => "object",
        }
    }

    /// Returns the members of an object; none for other types.
    pub fn members(&self) -> &[Member] {
        match &self.kind {
            Kind::Object(members) => members,
            Kind::Null | Kind::Bool(_) | Kind::Number(_) | Kind::String(_) | Kind::Array(_) => &[],
        }
    }

    /// Returns the elements of a list; none for other types.
    pub fn items(&self) -> &[Self] {
        match &self.kind {
            Kind::Array(items) => items,
            Kind::Null | Kind::Bool(_) | Kind::Number(_) | Kind::String(_) | Kind::Object(_) => &[],
        }
    }

    /// Returns true for a list or an object without content.
    pub const fn is_empty(&self) -> bool {
        match &self.kind {
            Kind::Array(items) => items.is_empty(),
            Kind::Object(members) => members.is_empty(),
            Kind::Null | Kind::Bool(_) | Kind::Number(_) | Kind::String(_) => false,
        }
    }

    /// Converts the value to plain JSON; numbers that no number type can represent become strings.
    pub fn to_json(&self) -> serde_json::Value {
        match &self.kind {
            Kind::Null => serde_json::Value::Null,
            Kind::Bool(value) => (*value).into(),
            Kind::Number(text) => {
                serde_json::from_str(text).unwrap_or_else(|_| text.clone().into())
            }
            Kind::String(text) => text.clone().into(),
            Kind::Array(items) => items.iter().map(Self::to_json).collect(),
            Kind::Object(members) => members
                .iter()
                .map(|member| (member.key.clone(), member.value.to_json()))
                .collect::<serde_json::Map<_, _>>()
                .into(),
        }
    }
}
