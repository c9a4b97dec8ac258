//! CSV (RFC 4180) that is safe to open in a spreadsheet.

/// Formats one record, with its line break.
pub(crate) fn record(cells: &[impl AsRef<str>]) -> String {
    let quoted = Vec::from_iter(cells.iter().map(|cell| quote(cell.as_ref())));
    quoted.join(",") + "\n"
}

/// Quotes a cell, and puts an apostrophe before anything that would be read as a formula.
fn quote(cell: &str) -> String {
    let mut text = String::new();
    // Some spreadsheets split at these characters, and then ignore the quotes.
    for part in cell.split_inclusive([';', '\t', '\r', '\n']) {
        let start = part.trim_start_matches(|symbol: char| symbol.is_whitespace() || symbol == '"');
        if start.starts_with(['=', '+', '-', '@']) {
            text.push('\'');
        }
        text.push_str(part);
    }
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_cannot_start_a_formula_or_another_cell() {
        let line = record(&["a@b", "=1", " +1", "x;@y", "\"-1\",z"]);
        assert_eq!(line.trim_end(), r#""a@b","'=1","' +1","x;'@y","'""-1"",z""#);
    }
}
