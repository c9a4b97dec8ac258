//! CBOR records with numbered fields.
//!
//! Clients hash their own encoding of a message, not the received bytes. Callers therefore read the
//! fields that they know, encode them again, and accept the message only if the bytes are equal.

use ciborium::Value;

/// Maximum nesting, as in clients.
const DEPTH_MAX: usize = 16;

pub(super) fn decode(bytes: &[u8], bytes_max: usize) -> Option<Value> {
    if bytes.len() > bytes_max {
        return None;
    }
    ciborium::de::from_reader_with_recursion_limit(bytes, DEPTH_MAX).ok()
}

pub(super) fn encode(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).expect("writing to memory does not fail");
    bytes
}

/// Creates a record of the fields that have a value. They must be in ascending order.
pub(super) fn record(fields: impl IntoIterator<Item = (u8, Option<Value>)>) -> Value {
    let entry = |(number, value): (u8, Option<Value>)| Some((Value::from(number), value?));
    Value::Map(fields.into_iter().filter_map(entry).collect())
}

pub(super) fn bytes(bytes: &[u8]) -> Value {
    Value::Bytes(bytes.to_vec())
}

pub(super) fn field(record: &Value, number: u8) -> Option<&Value> {
    let wanted = Value::from(number);
    let (_, value) = record.as_map()?.iter().find(|(key, _)| *key == wanted)?;
    Some(value)
}

pub(super) fn integer_field(record: &Value, number: u8) -> Option<u64> {
    field(record, number)?.as_integer()?.try_into().ok()
}

pub(super) fn bytes_field<const N: usize>(record: &Value, number: u8) -> Option<[u8; N]> {
    as_bytes(field(record, number)?)
}

pub(super) fn list_field<T>(
    record: &Value,
    number: u8,
    read: impl Fn(&Value) -> Option<T>,
) -> Option<Vec<T>> {
    field(record, number)?.as_array()?.iter().map(read).collect()
}

pub(super) fn as_bytes<const N: usize>(value: &Value) -> Option<[u8; N]> {
    value.as_bytes()?.as_slice().try_into().ok()
}
