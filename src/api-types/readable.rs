//! Stored numbers as people read them, in previews, tables and the audit log.

use std::time::Duration;

use hydrascale_types::{Timestamp, format_duration};

use crate::audit::FieldChange;

/// Unit in the stored name of a field with a duration.
const IN_MS: &str = " in ms";

/// Fields in which a duration of zero turns a limit off.
const NEVER_AT_ZERO: [&str; 4] =
    ["node expiry in ms", "node.expiry", "node.expiry_warning", "node.prune_after"];

/// Formats a size such as `3 MiB` or `1.5 GiB`.
pub fn format_size(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let Some((unit, shift)) = units.into_iter().find(|(_, shift)| bytes >> shift > 0) else {
        return format!("{bytes} B");
    };
    let number = format!("{:.1}", bytes as f64 / (1_u64 << shift) as f64);
    format!("{} {unit}", number.trim_end_matches(".0"))
}

/// Formats the number of a field or a quota, in the unit that its name implies.
pub fn format_amount(name: &str, number: u64) -> String {
    if name.contains(IN_MS) {
        format_duration(Duration::from_millis(number))
    } else if name.contains("_bytes") {
        format_size(number)
    } else {
        number.to_string()
    }
}

/// Formats a time such as `2027-01-31 09:30:00 UTC`.
pub fn format_time(at: Timestamp) -> String {
    let text = at.to_string().replacen('T', " ", 1);
    format!("{} UTC", text.split(['.', 'Z']).next().unwrap_or_default())
}

/// Formats each word of a text that is a time in RFC 3339.
pub fn format_times(text: &str) -> String {
    let words = text.split_inclusive([' ', ')', ',']).map(|part| {
        let word = part.trim_end_matches([' ', ')', ',']);
        word.parse().map_or_else(|_| part.to_owned(), |at| part.replace(word, &format_time(at)))
    });
    words.collect()
}

impl FieldChange {
    /// Returns the name of the field, without the unit in which it is stored.
    pub fn label(&self) -> String {
        match self.field.as_str() {
            "authorized" => "has access".to_owned(),
            field => field.replace(IN_MS, ""),
        }
    }

    /// Returns the values before and after the change. `user_name` names the user with an ID.
    pub fn values(&self, user_name: impl Fn(u64) -> String) -> [String; 2] {
        let field = self.field.as_str();
        let has_unit = field.contains(IN_MS) || field.starts_with("quota ");
        // Other fields can have text that people have typed.
        let has_time = ["expiry", "last seen", "must log in by", "request "]
            .iter()
            .any(|start| field.starts_with(start));
        let is_text = field.contains("name") || field.starts_with("attribute ");
        [&self.before, &self.after].map(|value| match (value.as_str(), value.parse::<u64>()) {
            ("", _) if field == "expiry" => "never".to_owned(),
            ("", _) => "none".to_owned(),
            _ if is_text => value.clone(),
            ("0" | "0s", _) if NEVER_AT_ZERO.contains(&field) => "never".to_owned(),
            ("true", _) => "yes".to_owned(),
            ("false", _) => "no".to_owned(),
            (_, Ok(id)) if field == "user" => user_name(id),
            (_, Ok(number)) if has_unit => format_amount(field, number),
            _ if has_time => format_times(value),
            _ => value.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_switches_and_absent_limits_are_words() {
        for (field, stored, shown) in [
            ("expiry", ["2027-01-31T09:30:00.25Z", ""], ["2027-01-31 09:30:00 UTC", "never"]),
            ("authorized", ["true", "false"], ["yes", "no"]),
            ("node expiry in ms", ["0", "86400000"], ["never", "1d"]),
            ("name", ["true", "2027-01-31T09:30:00Z"], ["true", "2027-01-31T09:30:00Z"]),
            (
                "request 1 for group:a",
                ["pending", "active until 2027-01-31T09:30:00Z"],
                ["pending", "active until 2027-01-31 09:30:00 UTC"],
            ),
        ] {
            let [before, after] = stored.map(str::to_owned);
            let change = FieldChange { object: String::new(), field: field.into(), before, after };
            assert_eq!(change.values(|id| id.to_string()), shown);
        }
    }

    #[test]
    fn a_size_has_the_largest_unit_that_it_fills() {
        let sizes = [0, 1023, 1024, 10 << 20, 3 << 29].map(format_size);
        assert_eq!(sizes, ["0 B", "1023 B", "1 KiB", "10 MiB", "1.5 GiB"]);
    }
}
