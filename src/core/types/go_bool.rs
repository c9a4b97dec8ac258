//! Booleans as Go programs read them.

/// Parses the spellings of Go's `strconv.ParseBool`, which headscale accepts in flags and queries.
pub fn parse_go_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}
