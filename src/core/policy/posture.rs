//! Device posture: conditions that a node must meet to match as a source.
//!
//! `node:…` attributes come from the node's Hostinfo. Others are stored with the node; their
//! namespace determines the [`Setter`].

mod device;
mod parse;
mod version;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use hydrascale_syntax::Position;
use serde_json::Value;

pub(super) use self::device::Device;
use hydrascale_state::Node;

/// Posture attributes of a node by name.
pub(super) type Attributes = BTreeMap<String, Literal>;

/// Conditions that must all be met.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Posture {
    /// In the order of the file.
    pub conditions: Vec<Condition>,
    /// From `onFailure`.
    pub alert: Option<PostureAlert>,
}

/// Message for the user of a device that fails a posture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostureAlert {
    /// The administrator's words.
    pub message: String,
    /// False if only the member's page shows it.
    pub is_shown_on_device: bool,
    /// True if the device should also show a notification.
    pub notifies: bool,
}

/// One condition, such as `node:tsVersion >= '1.40'`.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// Position of the condition.
    pub at: Position,
    /// The condition as it is written.
    pub text: String,
    /// Name with its namespace: `node:os`, `ip:country`, `custom:tier`.
    pub attribute: String,
    /// Comparison that the value must pass.
    pub comparison: Comparison,
}

/// Operator of a condition, with its operands.
#[derive(Clone, Debug, PartialEq)]
pub enum Comparison {
    /// `==`
    Is(Literal),
    /// `!=`
    IsNot(Literal),
    /// `<`
    Below(Literal),
    /// `<=`
    AtMost(Literal),
    /// `>`
    Above(Literal),
    /// `>=`
    AtLeast(Literal),
    /// `IN [..]`
    In(Vec<Literal>),
    /// `NOT IN [..]`
    NotIn(Vec<Literal>),
    /// `IS SET`
    IsSet,
    /// `NOT SET`
    NotSet,
}

/// Value of an attribute.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    /// Text in quotes.
    Text(String),
    /// Number, with or without a sign or a fraction.
    Number(f64),
    /// `true` or `false`.
    Bool(bool),
}

impl Literal {
    pub(super) fn from_json(value: Value) -> Option<Self> {
        match value {
            Value::String(text) => Some(Self::Text(text)),
            Value::Number(number) => number.as_f64().map(Self::Number),
            Value::Bool(flag) => Some(Self::Bool(flag)),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        }
    }
}

/// Origin of the attributes of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setter {
    /// `node:`, derived from the Hostinfo.
    Hostinfo,
    /// `ip:`, never set.
    Unsupported,
    /// `self:`, set by the node unless an administrator has set it.
    Node,
    /// All other namespaces, including `custom:`.
    Administrator,
}

impl Setter {
    pub(super) fn of(attribute: &str) -> Self {
        match attribute.split(':').next() {
            Some("node") => Self::Hostinfo,
            Some("ip") => Self::Unsupported,
            Some("self") => Self::Node,
            _ => Self::Administrator,
        }
    }
}

/// Returns true if the name of an attribute can contain this character.
pub(super) fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_:.-".contains(c)
}

/// Returns the names and values of the `node:` attributes of a node.
pub fn built_in_attributes(node: &Node) -> impl Iterator<Item = (&str, Value)> {
    let device = Device::of(&node.hostinfo);
    REPORTED.into_iter().filter_map(move |(name, _)| {
        let value = match device.attribute(name)? {
            Literal::Text(text) => text.into(),
            Literal::Number(number) => number.into(),
            Literal::Bool(flag) => flag.into(),
        };
        Some((name, value))
    })
}

/// Type of the values of an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    Version,
    Bool,
    /// Unknown: the attribute does not come from the Hostinfo.
    Any,
}

/// Attributes that nodes report, with their types.
const REPORTED: [(&str, Kind); 6] = [
    ("node:os", Kind::Text),
    ("node:osVersion", Kind::Version),
    ("node:tsVersion", Kind::Version),
    ("node:tsReleaseTrack", Kind::Text),
    ("node:tsAutoUpdate", Kind::Bool),
    ("node:tsStateEncrypted", Kind::Bool),
];

/// Values of the attributes that have few.
const VALUES: [(&str, &str); 2] = [
    (
        "node:os",
        "aix, android, dragonfly, freebsd, illumos, ios, js, linux, macos, netbsd, openbsd, plan9, \
         solaris, tvos, windows",
    ),
    ("node:tsReleaseTrack", "stable, unstable"),
];

/// Returns the type of an attribute; `None` if the attribute does not exist.
fn kind(attribute: &str) -> Option<Kind> {
    if !attribute.starts_with("node:") {
        return Some(Kind::Any);
    }
    let known = REPORTED.iter().find(|(name, _)| *name == attribute);
    known.map(|(_, kind)| *kind)
}

/// Maximum length of a posture that is searched for contradictions, which takes quadratic time.
const SEARCHED_BYTES_MAX: usize = 2048;

impl Posture {
    /// Returns true if it is certain that no node can meet all conditions.
    pub(super) fn is_impossible(&self) -> bool {
        let bytes: usize = self.conditions.iter().map(|condition| condition.text.len()).sum();
        bytes <= SEARCHED_BYTES_MAX
            && self.conditions.iter().any(|condition| self.excludes(condition))
    }

    /// Returns true if each value that meets a condition fails one for the same attribute.
    fn excludes(&self, condition: &Condition) -> bool {
        let fails = |value: Option<&Literal>| {
            let mut others = self.conditions.iter();
            others
                .any(|other| other.attribute == condition.attribute && !other.holds(value.cloned()))
        };
        let comparison = &condition.comparison;
        if *comparison == Comparison::NotSet
            || Setter::of(&condition.attribute) == Setter::Unsupported
        {
            return fails(None);
        }
        matches!(comparison, Comparison::Is(_) | Comparison::In(_))
            && comparison.literals().0.iter().all(|literal| fails(Some(literal)))
    }

    /// Returns true if all conditions are met; `attribute` returns the value of an attribute.
    pub(super) fn holds(&self, attribute: impl Fn(&str) -> Option<Literal>) -> bool {
        let holds = |condition: &Condition| condition.holds(attribute(&condition.attribute));
        self.conditions.iter().all(holds)
    }
}

impl Condition {
    /// Returns a warning if the condition may not have the intended effect.
    pub(super) fn warning(&self) -> Option<String> {
        let attribute = &self.attribute;
        match Setter::of(attribute) {
            Setter::Hostinfo => self.unknown_value(),
            Setter::Administrator | Setter::Node if self.comparison == Comparison::NotSet => {
                Some(match self.is_known_to_be_unset() {
                    true => format!("every node meets this until you set {attribute:?} on it"),
                    false => format!(
                        "no node can match: NOT SET works only for node: and custom: attributes, \
                         because nothing reports {attribute:?} to this server"
                    ),
                })
            }
            Setter::Administrator => None,
            Setter::Unsupported => {
                Some(format!("{attribute:?} is not set on any node: no node can match"))
            }
            Setter::Node => Some(format!(
                "nodes can set {attribute:?} themselves: for a value that only administrators \
                 set, use another namespace, such as custom:"
            )),
        }
    }

    /// Returns a warning if an attribute is compared with a value that no client reports.
    fn unknown_value(&self) -> Option<String> {
        let attribute = &self.attribute;
        let (_, values) = VALUES.iter().find(|(name, _)| name == attribute)?;
        let (literals, _) = self.comparison.literals();
        literals.iter().find_map(|literal| match literal {
            Literal::Text(text) if !values.split(", ").any(|value| value == text) => {
                Some(format!("{attribute} is never {text:?}; its values are {values}"))
            }
            Literal::Text(_) | Literal::Number(_) | Literal::Bool(_) => None,
        })
    }

    /// Returns true if a missing value means the same as in Tailscale. There, integrations set the
    /// attributes of other namespaces, so `NOT SET` would match more nodes here.
    fn is_known_to_be_unset(&self) -> bool {
        self.attribute.starts_with("node:") || self.attribute.starts_with("custom:")
    }

    /// Returns true if the condition is met. If the attribute is not set, only `NOT SET` is met.
    pub(super) fn holds(&self, value: Option<Literal>) -> bool {
        use Comparison::{Above, AtLeast, AtMost, Below, In, Is, IsNot, IsSet, NotIn, NotSet};
        let Some(value) = value else {
            return self.comparison == NotSet && self.is_known_to_be_unset();
        };
        let order = |literal: &Literal| self.order(&value, literal);
        let equals = |literal: &Literal| order(literal) == Some(Ordering::Equal);
        match &self.comparison {
            Is(literal) => equals(literal),
            IsNot(literal) => !equals(literal),
            Below(literal) => order(literal).is_some_and(Ordering::is_lt),
            AtMost(literal) => order(literal).is_some_and(Ordering::is_le),
            Above(literal) => order(literal).is_some_and(Ordering::is_gt),
            AtLeast(literal) => order(literal).is_some_and(Ordering::is_ge),
            In(literals) => literals.iter().any(equals),
            NotIn(literals) => !literals.iter().any(equals),
            IsSet => true,
            NotSet => false,
        }
    }

    /// Compares two values; values of different types have no order.
    fn order(&self, value: &Literal, literal: &Literal) -> Option<Ordering> {
        match (value, literal) {
            (Literal::Text(value), Literal::Text(literal)) => Some(match kind(&self.attribute) {
                Some(Kind::Version) => version::compare(value, literal),
                _ => value.cmp(literal),
            }),
            (Literal::Number(value), Literal::Number(literal)) => value.partial_cmp(literal),
            (Literal::Bool(value), Literal::Bool(literal)) => Some(value.cmp(literal)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(condition: &str, value: Option<Literal>) -> bool {
        let condition = Condition::parse(condition, Position::default()).unwrap();
        condition.holds(value)
    }

    fn text(value: &str) -> Option<Literal> {
        Some(Literal::Text(value.to_owned()))
    }

    #[test]
    fn only_not_set_is_met_by_a_missing_attribute() {
        for condition in ["node:os != 'linux'", "node:os NOT IN ['linux']", "node:os IS SET"] {
            assert!(!holds(condition, None), "{condition}");
        }
        assert!(holds("node:os NOT SET", None));
        assert!(!holds("node:os NOT SET", text("linux")));
        assert!(holds("node:os IS SET", text("linux")));
    }

    #[test]
    fn versions_are_compared_by_number_and_texts_by_character() {
        assert!(holds("node:tsVersion >= '1.40'", text("1.40.0")));
        assert!(holds("node:tsVersion > '1.9'", text("1.10.2")));
        assert!(!holds("node:tsVersion < '1.9'", text("1.10.2")));
        assert!(holds("node:osVersion <= '13.4.0'", text("13.4.0")));
        assert!(holds("node:os IN ['macos', \"linux\"]", text("linux")));
        assert!(!holds("node:os == 'Linux'", text("linux")));
    }

    #[test]
    fn values_of_different_types_are_neither_equal_nor_ordered() {
        assert!(!holds("custom:tier == 3", text("3")));
        assert!(holds("custom:tier != 3", text("3")));
        assert!(!holds("custom:tier < 3", text("1")));
        assert!(holds("custom:tier > 2.5", Some(Literal::Number(3.0))));
    }
}
