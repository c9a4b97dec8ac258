//! Conditions of a posture that a node fails, with its actual values.

use serde::{Deserialize, Serialize};

use super::text::shortened;
use crate::document::Names;
use crate::node_table::policy_node::PolicyNode;
use crate::posture::{Condition, Literal};

/// Maximum number of conditions that are listed.
const CONDITIONS_MAX: usize = 10;
/// Maximum length of a value in characters: nodes choose some values themselves.
const VALUE_CHARS_MAX: usize = 64;

/// A posture that a node does not meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedPosture {
    /// Name, such as `posture:managed`.
    pub name: String,
    /// Conditions that the node fails, in file order.
    pub conditions: Vec<FailedCondition>,
    /// What the administrator asks the user to do.
    pub message: Option<String>,
}

/// A condition that a node fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedCondition {
    /// The condition as it is written, such as `node:tsVersion >= '1.40'`.
    pub condition: String,
    /// Name of the attribute.
    pub attribute: String,
    /// Value of the node, a text in quotes; null if the attribute is not set.
    pub actual: Option<String>,
}

impl FailedPosture {
    /// Returns the one of these postures of which a node fails the fewest conditions.
    pub(crate) fn nearest(postures: &[String], names: &Names, node: &PolicyNode) -> Option<Self> {
        let failed = postures.iter().filter_map(|name| {
            let conditions = names.postures.get(name)?.conditions.iter();
            let failed = conditions
                .filter(|condition| !condition.holds(node.attribute(&condition.attribute)));
            Some((name, failed.collect::<Vec<_>>()))
        });
        let (name, failed) = failed.min_by_key(|(_, failed)| failed.len())?;
        let failed = failed.into_iter().take(CONDITIONS_MAX);
        Some(Self {
            name: shortened(name),
            message: names.postures.get(name)?.alert.as_ref().map(|alert| alert.message.clone()),
            conditions: failed.map(|condition| FailedCondition::of(condition, node)).collect(),
        })
    }
}

impl FailedCondition {
    fn of(condition: &Condition, node: &PolicyNode) -> Self {
        let text = |value| match value {
            Literal::Text(text) => {
                let start = format!("{text:.VALUE_CHARS_MAX$}");
                format!("'{}'", start.escape_debug())
            }
            Literal::Number(number) => number.to_string(),
            Literal::Bool(flag) => flag.to_string(),
        };
        Self {
            condition: shortened(&condition.text),
            attribute: shortened(&condition.attribute),
            actual: node.attribute(&condition.attribute).map(text),
        }
    }
}
