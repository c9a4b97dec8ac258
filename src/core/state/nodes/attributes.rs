//! Attributes that are stored with one node: posture attributes, and entries of its `CapMap`.

mod apply;

use std::sync::Arc;

use hydrascale_proto::state::v1::Attribute;
pub use hydrascale_proto::state::v1::AttributeKind;
use hydrascale_types::Timestamp;
use serde_json::Value;

use crate::reason::{self, Reason};

/// Maximum number of attributes of one kind on a node: postures search them one by one. Kinds are
/// counted separately, so that a node cannot use up the limit of the administrators.
const ATTRIBUTES_MAX: usize = 64;
/// Maximum size of their names and values in bytes: each change of the node writes them again.
const ATTRIBUTE_BYTES_MAX: usize = 8192;

/// Attributes of a node, sorted by name. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeAttributes(pub(crate) Arc<[Attribute]>);

impl NodeAttributes {
    /// Returns true if there are no attributes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names and values of one kind.
    pub fn of_kind(&self, kind: AttributeKind) -> impl Iterator<Item = (&str, Value)> {
        let stored = self.0.iter().filter(move |stored| stored.kind() == kind);
        stored.filter_map(|stored| Some((stored.name.as_str(), value(stored)?)))
    }

    /// Returns the value of a posture attribute.
    pub fn posture(&self, name: &str) -> Option<Value> {
        let mut all = self.0.iter();
        value(all.find(|stored| !is_capability(stored) && stored.name == name)?)
    }

    /// Returns true if there is an entry of the `CapMap` with this name.
    pub fn has_capability(&self, name: &str) -> bool {
        let mut all = self.0.iter();
        all.any(|stored| is_capability(stored) && stored.name == name)
    }

    /// Returns the names of the attributes that expire, with their times.
    pub fn expiries(&self) -> impl Iterator<Item = (&str, Timestamp)> {
        let all = self.0.iter();
        all.filter_map(|stored| Some((stored.name.as_str(), expiry(stored)?)))
    }

    pub(crate) fn without_expired(&self, now: Timestamp) -> Self {
        let is_kept = |stored: &&Attribute| expiry(stored).is_none_or(|at| at > now);
        Self(self.0.iter().filter(is_kept).cloned().collect())
    }

    /// Returns the attributes that the node has reported itself.
    pub(crate) fn reported(&self) -> Self {
        let is_reported = |stored: &&Attribute| stored.kind() == AttributeKind::Reported;
        Self(self.0.iter().filter(is_reported).cloned().collect())
    }

    /// Returns the attributes after these updates; an update without a value deletes.
    ///
    /// # Errors
    /// Fails if a node changes a value of an administrator, or if a limit is exceeded.
    pub fn updated(&self, updates: &[Attribute]) -> Result<Self, AttributeError> {
        // Enough to delete all attributes of a kind and set as many others.
        if updates.len() > 2 * ATTRIBUTES_MAX {
            return Err(AttributeError::Limit);
        }
        let mut all = self.0.to_vec();
        for update in updates {
            let position = all.iter().position(|stored| key(stored) == key(update));
            let replaced = position.map(|position| all.swap_remove(position).kind());
            if replaced == Some(AttributeKind::Assigned) && update.kind() == AttributeKind::Reported
            {
                return Err(AttributeError::Assigned(update.name.clone()));
            }
            if !update.json.is_empty() {
                all.push(update.clone());
            }
        }
        for update in updates {
            let same_kind = all.iter().filter(|stored| stored.kind() == update.kind());
            let sizes = same_kind.map(|stored| stored.name.len() + stored.json.len());
            if sizes.clone().count() > ATTRIBUTES_MAX || sizes.sum::<usize>() > ATTRIBUTE_BYTES_MAX
            {
                return Err(AttributeError::Limit);
            }
        }
        Ok(Self::sorted(all))
    }

    pub(crate) fn sorted(mut all: Vec<Attribute>) -> Self {
        all.sort_by(|one, other| key(one).cmp(&key(other)));
        Self(all.into())
    }
}

fn key(attribute: &Attribute) -> (&str, bool) {
    (&attribute.name, is_capability(attribute))
}

fn is_capability(attribute: &Attribute) -> bool {
    attribute.kind() == AttributeKind::Capability
}

fn expiry(attribute: &Attribute) -> Option<Timestamp> {
    attribute.expires_at_ms.map(Timestamp::from_unix_ms)
}

fn value(attribute: &Attribute) -> Option<Value> {
    serde_json::from_str(&attribute.json).ok()
}

/// Reason why attributes are not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.reason())]
pub enum AttributeError {
    /// The node tried to change the attribute with this name.
    Assigned(String),
    /// There would be too many attributes, or too long ones.
    Limit,
}

impl AttributeError {
    /// Returns the reason that a refused command stores.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Assigned(name) => reason::attribute_assigned(name),
            Self::Limit => reason::too_many_attributes(ATTRIBUTES_MAX, ATTRIBUTE_BYTES_MAX),
        }
    }
}
