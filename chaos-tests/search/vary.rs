//! Variants of a sample that are likely to be valid too.

use std::net::Ipv4Addr;

use data_encoding::BASE64;
use serde_json::Value;

/// Characters that separate the parts of a string, by precedence.
pub(crate) const SEPARATORS: [char; 4] = [',', '*', ' ', '.'];
/// Length of 32 bytes in Base64.
const KEY_LENGTH: usize = 44;

/// Returns true if the key of an object's member is a name that the user chooses, and not a field.
pub(crate) fn is_chosen(key: &str) -> bool {
    key.contains([':', '.', '/']) || (key.ends_with('0') && !key.contains(char::is_uppercase))
}

/// Returns a value whose numbers, addresses and numbered names are higher by `offset`. The variants
/// of `"tag:t1": ["tag:t0"]` therefore form a chain.
pub(crate) fn value(sample: &Value, offset: usize) -> Value {
    let member = |(key, member): (&String, &Value)| {
        let varied = match member.as_str() {
            Some(text) if matches!(key.as_str(), "name" | "key") => name(text, offset).into(),
            _ => value(member, offset),
        };
        (if is_chosen(key) { name(key, offset) } else { key.clone() }, varied)
    };
    match sample {
        Value::String(text) => numbered(text, offset).unwrap_or_else(|| text.clone()).into(),
        Value::Number(number) => {
            number.as_u64().map_or_else(|| sample.clone(), |number| (number + offset as u64).into())
        }
        Value::Array(items) => items.iter().map(|item| value(item, offset)).collect(),
        Value::Object(members) => members.iter().map(member).collect(),
        Value::Null | Value::Bool(_) => sample.clone(),
    }
}

/// Returns a different text for each offset.
pub(crate) fn name(text: &str, offset: usize) -> String {
    numbered(text, offset).unwrap_or_else(|| format!("{text}{offset}"))
}

fn numbered(text: &str, offset: usize) -> Option<String> {
    if text.len() >= KEY_LENGTH && BASE64.decode(text.as_bytes()).is_ok() {
        return Some(format!("{offset:08}{}", text.get(8..)?));
    }
    let (head, tail) = text.split_at(text.find(|c: char| c.is_ascii_digit())?);
    let rest = tail.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    if let Ok(address) = tail.strip_suffix(rest)?.parse::<Ipv4Addr>() {
        let length = rest.strip_prefix('/').and_then(leading_number).map_or(32, |(bits, _)| bits);
        // Adjacent ranges would be merged.
        let step = (2 * offset as u64) << 32_u64.saturating_sub(length);
        let next = Ipv4Addr::from_bits(address.to_bits().wrapping_add(step as u32));
        return Some(format!("{head}{next}{rest}"));
    }
    let (number, rest) = leading_number(tail)?;
    Some(format!("{head}{}{rest}", number.wrapping_add(offset as u64)))
}

fn leading_number(text: &str) -> Option<(u64, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    Some((text.strip_suffix(rest)?.parse().ok()?, rest))
}

/// Inserts letters before the first digit or the padding of Base64, or else at the end.
pub(crate) fn long(text: &str, letters: usize) -> String {
    let position = text.find(|c: char| c.is_ascii_digit()).or_else(|| text.find('='));
    let (head, tail) = text.split_at(position.unwrap_or(text.len()));
    [head, &"a".repeat(letters), tail].concat()
}

/// Adds variants of the last part of a text, such as ports, labels or scopes.
pub(crate) fn with_parts(text: &str, count: usize) -> String {
    let start = SEPARATORS.iter().find_map(|separator| text.rfind(*separator)).unwrap_or_default();
    let (head, tail) = text.split_at(text.trim_end_matches(']').len());
    let part = &head[start..];
    let vary = |offset| numbered(part, 2 * offset).unwrap_or_else(|| part.to_owned());
    [head, &(1..=count).map(vary).collect::<String>(), tail].concat()
}

#[test]
fn variants_keep_the_form_of_their_sample() {
    assert_eq!(name("tag:t1", 9), "tag:t10");
    assert_eq!(name("host0:22", 3), "host3:22");
    assert_eq!(name("add 10.0.0.0/24", 129), "add 10.1.2.0/24");
    assert_eq!(name("tag:ci", 3), "tag:ci3");
    assert_eq!(name(&"A".repeat(48), 3), format!("00000003{}", "A".repeat(40)));
    assert_eq!(long("user0@", 4), "useraaaa0@");
    assert_eq!(with_parts("*:22,80", 2), "*:22,80,82,84");
}
