//! Conversion of grown samples into protobuf messages.

use anyhow::Result;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde_json::Value;

/// Returns the message for a value in protobuf's JSON.
pub(crate) fn message(descriptor: MessageDescriptor, mut value: Value) -> Result<DynamicMessage> {
    resolve_oneofs(&descriptor, &mut value);
    Ok(DynamicMessage::deserialize(descriptor, value)?)
}

/// Keeps only the largest field of each `oneof`, which is the one that has grown.
fn resolve_oneofs(descriptor: &MessageDescriptor, value: &mut Value) {
    if let Value::Array(items) = value {
        return items.iter_mut().for_each(|item| resolve_oneofs(descriptor, item));
    }
    let Value::Object(members) = value else { return };
    for oneof in descriptor.oneofs() {
        let mut present: Vec<_> =
            oneof.fields().filter(|field| members.contains_key(field.json_name())).collect();
        present.sort_by_cached_key(|field| members[field.json_name()].to_string().len());
        for field in present.iter().rev().skip(1) {
            members.remove(field.json_name());
        }
    }
    for (name, member) in members {
        let kind = descriptor.get_field_by_json_name(name).map(|field| field.kind());
        if let Some(Kind::Message(inner)) = kind {
            resolve_oneofs(&inner, member);
        }
    }
}
