//! Invalid commands: one field of a valid command gets an extreme or malformed value.

use bytes::Bytes;
use hydrascale_proto::state::v1::command::Op;
use prost_reflect::Value;

use super::draw::Draw;
use super::reflect;

impl Draw<'_> {
    pub(super) fn damage(&self, op: &Op) -> Op {
        let position = self.range(0..reflect::field_count(op).max(1));
        reflect::edit_field(op, position, |message, field| match self.chance(20) {
            true => message.clear_field(field),
            false => self.damage_value(message.get_field_mut(field)),
        })
    }

    fn damage_value(&self, value: &mut Value) {
        match value {
            Value::Bool(flag) => *flag = !*flag,
            Value::I32(number) | Value::EnumNumber(number) => {
                *number = self.one_of([i32::MIN, -2, 0, 1, 2, 3, 99, i32::MAX]);
            }
            Value::U32(number) => *number = self.one_of([0, 1, 256, 65_535, 65_536, u32::MAX]),
            Value::I64(number) => *number = self.one_of([i64::MIN, -1, 0, 1 << 48, i64::MAX]),
            Value::U64(number) => {
                let next = number.wrapping_add(1);
                *number = self.one_of([0, 1, next, 1 << 53, 1 << 63, u64::MAX]);
            }
            Value::String(text) => *text = self.damaged_text(text),
            Value::Bytes(bytes) => *bytes = self.damaged_bytes(bytes),
            Value::List(values) if !values.is_empty() => {
                let position = self.range(0..values.len());
                if self.chance(50) {
                    self.damage_value(&mut values[position]);
                } else {
                    let copies = self.one_of([1, 1, 70, 300]);
                    values.extend(vec![values[position].clone(); copies]);
                }
            }
            // An absent message is now present and empty. Commands have no maps and no floats.
            Value::List(_) | Value::Message(_) | Value::Map(_) | Value::F32(_) | Value::F64(_) => {}
        }
    }

    fn damaged_text(&self, text: &str) -> String {
        let long = self.one_of([62, 63, 254, 255, 1100, 9000]);
        match self.range(0..6) {
            0 => text.to_uppercase(),
            1 => text.chars().take(text.len() / 2).collect(),
            2 => {
                format!("{text}{}", self.one_of(["\0", "\n", " ", ".", "/", "@", "-", "\u{202e}"]))
            }
            // A limit in bytes then falls inside a character.
            3 => format!("{}é{text}", "a".repeat(long)),
            4 => "x".repeat(long + 1),
            _ => self.text(&["", "*", "tag:", "0.0.0.0/0", "::/0", "10.0.0.1/32", "{}", "İ"]),
        }
    }

    fn damaged_bytes(&self, bytes: &[u8]) -> Bytes {
        let mut bytes = bytes.to_vec();
        let position = self.range(0..bytes.len().max(1));
        match (self.range(0..5), bytes.get_mut(position)) {
            (0, Some(byte)) => *byte ^= 1 << self.range(0..8_u8),
            (1, _) => bytes.truncate(position),
            (2, _) => bytes.fill(0),
            (3, _) => bytes.resize(70_000, b' '),
            _ => bytes.push(0),
        }
        bytes.into()
    }
}
