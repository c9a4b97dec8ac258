//! Stored numbers as people read them, in previews, tables and the audit log.

use std::time::Duration;

use hydrascale_types::format_duration;

use crate::audit::FieldChange;

/// Unit in the stored name of a field with a duration.
const IN_MS: &str = " in ms";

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

impl FieldChange {
    /// Returns the name of the field, without the unit in which it is stored.
    pub fn label(&self) -> String {
        self.field.replace(IN_MS, "")
    }

    /// Returns the values before and after the change. `user_name` names the user with an ID.
    pub fn values(&self, user_name: impl Fn(u64) -> String) -> [String; 2] {
        let field = self.field.as_str();
        let has_unit = field.contains(IN_MS) || field.starts_with("quota ");
        [&self.before, &self.after].map(|value| match value.parse::<u64>() {
            Ok(id) if field == "user" => user_name(id),
            Ok(number) if has_unit => format_amount(field, number),
            Err(_) if value.is_empty() => "none".to_owned(),
            Ok(_) | Err(_) => value.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_the_largest_unit_that_it_fills() {
        let sizes = [0, 1023, 1024, 10 << 20, 3 << 29].map(format_size);
        assert_eq!(sizes, ["0 B", "1023 B", "1 KiB", "10 MiB", "1.5 GiB"]);
    }
}
