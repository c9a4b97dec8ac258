//! Text tables: a header row, cells joined by ` | `, and one line for each value of a cell.

use comfy_table::presets::NOTHING;
use comfy_table::{Color, ColumnConstraint, ContentArrangement, ContentLineStyle};
use hydrascale_net::terminal::escape;

/// Escape sequences of a coloured table: red, green, cyan and the default colour. None can hide text.
pub(super) const COLORS: &[&str] = &["\x1b[38;5;9m", "\x1b[38;5;10m", "\x1b[38;5;14m", "\x1b[39m"];

/// A table.
pub struct Table {
    header: Vec<&'static str>,
    rows: Vec<Vec<Cell>>,
    /// Maximum width, and the headers of the columns that are wrapped to keep it.
    limit: Option<(u16, &'static [&'static str])>,
}

/// Cell, coloured if colours are enabled.
pub struct Cell {
    text: String,
    color: Option<Color>,
}

impl Cell {
    /// Creates a cell that is green if `good`, else red.
    pub(super) fn status(text: impl Into<String>, good: bool) -> Self {
        let color = if good { Color::Green } else { Color::Red };
        Self { text: text.into(), color: Some(color) }
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self { text, color: None }
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self { text: text.to_owned(), color: None }
    }
}

impl From<bool> for Cell {
    fn from(value: bool) -> Self {
        Self { text: value.to_string(), color: None }
    }
}

/// Formats a value; empty if it is absent.
pub(super) fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Formats the value of a setting.
pub(super) const fn on_or_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

impl Table {
    /// Creates a table without rows.
    pub fn new(header: &[&'static str]) -> Self {
        Self { header: header.to_vec(), rows: Vec::new(), limit: None }
    }

    /// Limits the width of the table by wrapping the cells of the columns with these headers.
    pub(super) const fn limit_width(&mut self, width: u16, wrapped: &'static [&'static str]) {
        self.limit = Some((width, wrapped));
    }

    /// Appends a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = Cell>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Adds a column with a text for the item of each row, unless all texts are empty.
    pub(super) fn optional_column<T>(
        &mut self,
        name: &'static str,
        items: &[T],
        text: impl Fn(&T) -> String,
    ) {
        if items.iter().any(|item| !text(item).is_empty()) {
            self.header.push(name);
            for (row, item) in self.rows.iter_mut().zip(items) {
                row.push(text(item).into());
            }
        }
    }

    pub(super) fn render(&self, color: bool) -> String {
        let mut table = comfy_table::Table::new();
        let bars = ContentLineStyle::none().junction('|');
        table.load_style(NOTHING.header_lines(bars).content_lines(bars));
        table.set_content_arrangement(ContentArrangement::Disabled);
        if color {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        table.set_header(self.header.iter().map(|text| styled(text, Some(Color::Cyan), color)));
        for row in &self.rows {
            table.add_row(row.iter().map(|cell| styled(&cell.text, cell.color, color)));
        }
        if let Some(first) = table.column_mut(0) {
            first.set_padding((0, 1));
        }
        if let Some((width, wrapped)) = self.limit {
            table.set_content_arrangement(ContentArrangement::Dynamic);
            table.set_width(width);
            for (column, header) in table.column_iter_mut().zip(&self.header) {
                if !wrapped.contains(header) {
                    column.set_constraint(ColumnConstraint::ContentWidth);
                }
            }
        }
        table.trim_fmt()
    }
}

fn styled(text: &str, color: Option<Color>, wanted: bool) -> comfy_table::Cell {
    // The width of a column depends on the escaped text.
    let cell = comfy_table::Cell::new(escape(text, &[]));
    match color {
        Some(color) if wanted => cell.fg(color),
        Some(_) | None => cell,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_keeps_its_colours_but_not_those_in_a_name() {
        let mut table = Table::new(&["A", "B"]);
        table.row([Cell::status("\x1b[39m", true), Cell::status("no", false)]);
        let text = escape(&table.render(true), COLORS);
        assert_eq!(text.matches("\\u001b").count(), 1, "{text}");
    }

    #[test]
    fn columns_are_padded_and_joined_by_bars() {
        let mut table = Table::new(&["ID", "Name"]);
        table.row(["1".into(), "a\nbb".into()]);
        table.row(["10".into(), Cell::status("c", true)]);
        assert_eq!(table.render(false), "ID | Name\n1  | a\n   | bb\n10 | c");
        assert!(table.render(true).contains("\u{1b}["));
    }
}
