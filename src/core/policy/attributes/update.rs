//! Validation of attributes that are set for one node.

use hydrascale_proto::state::v1::Attribute;
use hydrascale_state::{AttributeKind, ROUTER_PRIORITY, parse_router_priority};
use serde_json::{Map, Value};

use super::{DISABLE_HYBRID_HANDSHAKES, harm};
use crate::funnel::FUNNEL_INGRESS;
use crate::posture::{Setter, is_name_char};

/// Maximum length of a name. The name of a capability can be a URL.
const NAME_BYTES_MAX: usize = 256;

/// Converts names and values to the updates of a command; null deletes an attribute.
///
/// # Errors
/// Fails at the first name or value that is not allowed for this kind.
pub fn attribute_updates(
    kind: AttributeKind,
    values: &Map<String, Value>,
) -> Result<Vec<Attribute>, InvalidAttribute> {
    let update = |(name, value): (&String, &Value)| {
        let invalid = |is_forbidden, reason| InvalidAttribute {
            is_forbidden,
            name: name.chars().take(NAME_BYTES_MAX).collect(),
            reason,
        };
        check_form(kind, name, value).map_err(|reason| invalid(false, reason))?;
        check_setter(kind, name).map_err(|reason| invalid(true, reason))?;
        let is_sent = kind == AttributeKind::Capability && !value.is_null();
        if let Some(reason) = harm(name).filter(|_| is_sent) {
            return Err(invalid(true, reason));
        }
        let json = (!value.is_null()).then(|| value.to_string());
        Ok(Attribute {
            kind: kind.into(),
            name: name.clone(),
            json: json.unwrap_or_default(),
            expires_at_ms: None,
        })
    };
    values.iter().map(update).collect()
}

fn check_form(kind: AttributeKind, name: &str, value: &Value) -> Result<(), &'static str> {
    let require = |holds: bool, reason| holds.then_some(()).ok_or(reason);
    require((1..=NAME_BYTES_MAX).contains(&name.len()), "the name is empty or too long")?;
    if kind == AttributeKind::Capability {
        require(
            name != ROUTER_PRIORITY || value.is_null() || parse_router_priority(value).is_some(),
            "the value must be a list with one number from 0 to 65535, such as [100]",
        )?;
        require(value.is_array() || value.is_null(), "the value must be a JSON list")?;
        // Netmaps contain no JSON escapes.
        let is_plain = |c: char| c.is_ascii_graphic() && !matches!(c, '"' | '\\');
        require(
            name.chars().all(is_plain),
            "the name must be ASCII without spaces, quotes and backslashes",
        )?;
        return require(
            !value.to_string().contains('\\'),
            "strings must not contain quotes, backslashes or control characters",
        );
    }
    let (namespace, key) = name.split_once(':').unwrap_or_default();
    require(
        !namespace.is_empty() && !key.is_empty() && name.chars().all(is_name_char),
        "the name must have the form namespace:key, with letters, digits and _.-",
    )?;
    require(
        !value.is_array() && !value.is_object(),
        "the value must be a string, a number, true or false",
    )?;
    let text = value.as_str().unwrap_or_default();
    require(!text.contains(char::is_control), "the value must not contain control characters")
}

fn check_setter(kind: AttributeKind, name: &str) -> Result<(), &'static str> {
    match (kind, Setter::of(name)) {
        (AttributeKind::Capability, _) if name == DISABLE_HYBRID_HANDSHAKES => {
            Err("it must be the same on all nodes; add it to nodeAttrs with the target \"*\"")
        }
        (AttributeKind::Capability, _) if name == FUNNEL_INGRESS => {
            Err("only tags can have it; add it to nodeAttrs with a tag as the target")
        }
        (AttributeKind::Capability, _)
        | (AttributeKind::Assigned | AttributeKind::Synced, Setter::Administrator)
        | (_, Setter::Node) => Ok(()),
        (_, Setter::Hostinfo | Setter::Unsupported) => {
            Err("its namespace is built in; use another")
        }
        (AttributeKind::Reported, Setter::Administrator) => {
            Err("a node can only set names that start with self:; administrators set the others")
        }
    }
}

/// Attribute that cannot be set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot set attribute {name:?}: {reason}")]
pub struct InvalidAttribute {
    /// True if the attribute is well-formed, but not allowed for this kind.
    pub is_forbidden: bool,
    name: String,
    reason: &'static str,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::AttributeKind::{Assigned, Capability, Reported};
    use super::*;
    use crate::attributes::AUDIT_LOGS;

    #[test]
    fn each_kind_has_its_names_and_values() {
        let valid = None;
        let malformed = Some(false);
        let forbidden = Some(true);
        for (kind, values, expected) in [
            (Reported, json!({"self:a": 1.5, "self:b": null}), valid),
            (Reported, json!({"custom:a": true}), forbidden),
            (Reported, json!({"node:os": "macos"}), forbidden),
            (Reported, json!({"self:": 1}), malformed),
            (Reported, json!({"self:a b": 1}), malformed),
            (Reported, json!({"self:a": []}), malformed),
            (Reported, json!({"self:a": "\n"}), malformed),
            (Assigned, json!({"custom:a": "x", "self:a": 1}), valid),
            (Assigned, json!({"ip:country": "CA"}), forbidden),
            (Capability, json!({"a.example/b?c=1": [{"d": 1}]}), valid),
            (Capability, json!({AUDIT_LOGS: []}), forbidden),
            (Capability, json!({AUDIT_LOGS: null}), valid),
            (Capability, json!({ROUTER_PRIORITY: [100]}), valid),
            (Capability, json!({ROUTER_PRIORITY: null}), valid),
            (Capability, json!({ROUTER_PRIORITY: [-1]}), malformed),
            (Capability, json!({ROUTER_PRIORITY: []}), malformed),
            (Capability, json!({"": []}), malformed),
            (Capability, json!({"a": true}), malformed),
            (Capability, json!({"a": ["\""]}), malformed),
            (Capability, json!({DISABLE_HYBRID_HANDSHAKES: []}), forbidden),
        ] {
            let error = attribute_updates(kind, values.as_object().unwrap()).err();
            assert_eq!(error.map(|error| error.is_forbidden), expected, "{values}");
        }
    }
}
