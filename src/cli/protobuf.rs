//! Form of machine-readable output in headscale up to 0.29, which printed protobuf messages as Go
//! structs.

use hydrascale_types::Timestamp;
use serde_json::Number;

use crate::format::Format;
use crate::value::Value;

/// Values of `registerMethod`; each is printed as its position.
const REGISTER_METHODS: [&str; 4] = [
    "REGISTER_METHOD_UNSPECIFIED",
    "REGISTER_METHOD_AUTH_KEY",
    "REGISTER_METHOD_CLI",
    "REGISTER_METHOD_OIDC",
];

/// Converts a value of the REST API. JSON has `snake_case` names and omits zero values. YAML has
/// lower-case names without separators, and contains all members.
pub(super) fn convert(format: Format, value: &Value) -> Value {
    match value {
        Value::List(items) => Value::List(items.iter().map(|item| convert(format, item)).collect()),
        Value::Map(members) => {
            let members = members
                .iter()
                .map(|(name, value)| (rename(format, name), convert_member(format, name, value)));
            let printed = members.filter(|(_, value)| format == Format::Yaml || !is_zero(value));
            Value::Map(printed.collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

fn convert_member(format: Format, name: &str, value: &Value) -> Value {
    let Value::String(text) = value else {
        return convert(format, value);
    };
    let converted = match name {
        "id" => text.parse::<u64>().ok().map(|id| Value::Number(id.into())),
        "registerMethod" => REGISTER_METHODS
            .iter()
            .position(|method| method == text)
            .map(|number| Value::Number(number.into())),
        // The REST API has Go's zero time for keys that never expire.
        "expiration" if time(text).is_some_and(Timestamp::is_go_zero) => Some(Value::Null),
        "createdAt" | "expiration" | "expiry" | "lastSeen" => {
            time(text).map(|at| convert(format, &seconds_and_nanos(at)))
        }
        _ => None,
    };
    converted.unwrap_or_else(|| value.clone())
}

fn time(text: &str) -> Option<Timestamp> {
    text.parse().ok()
}

fn seconds_and_nanos(at: Timestamp) -> Value {
    let member = |name: &str, number: i64| (name.to_owned(), Value::Number(Number::from(number)));
    Value::Map(vec![
        member("seconds", at.unix_ms().div_euclid(1000)),
        member("nanos", at.unix_ms().rem_euclid(1000) * 1_000_000),
    ])
}

/// Returns the name of a member. `Result`, which is in no message, stays as it is.
fn rename(format: Format, name: &str) -> String {
    let mut renamed = String::with_capacity(name.len() + 2);
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !renamed.is_empty() {
            if format != Format::Yaml {
                renamed.push('_');
            }
            renamed.push(letter.to_ascii_lowercase());
        } else {
            renamed.push(letter);
        }
    }
    renamed
}

/// Returns true if Go omits the value in JSON.
fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(format: Format, text: &str) -> String {
        let value: Value = serde_json::from_str(text).unwrap();
        serde_json::to_string(&convert(format, &value)).unwrap()
    }

    const KEY: &str = r#"{
        "id": "7", "user": null, "reusable": false, "used": true, "aclTags": [],
        "expiration": "0001-01-01T00:00:00Z", "createdAt": "2025-06-15T15:06:40.123Z"
    }"#;

    #[test]
    fn json_omits_zero_values() {
        assert_eq!(
            converted(Format::Json, KEY),
            r#"{"id":7,"used":true,"created_at":{"seconds":1750000000,"nanos":123000000}}"#
        );
        let user = r#"{"id": "0", "createdAt": "0001-01-01T00:00:00Z", "profilePicUrl": "x"}"#;
        assert_eq!(
            converted(Format::Json, user),
            r#"{"created_at":{"seconds":-62135596800},"profile_pic_url":"x"}"#
        );
    }

    #[test]
    fn yaml_has_all_members() {
        assert_eq!(
            converted(Format::Yaml, KEY),
            concat!(
                r#"{"id":7,"user":null,"reusable":false,"used":true,"acltags":[],"#,
                r#""expiration":null,"createdat":{"seconds":1750000000,"nanos":123000000}}"#
            )
        );
    }

    #[test]
    fn other_values_are_unchanged() {
        for text in [r#"{"Result":"Node deleted"}"#, r#""hskey-api-a-b""#, "{}"] {
            assert_eq!(converted(Format::Json, text), text);
            assert_eq!(converted(Format::Yaml, text), text);
        }
    }
}
