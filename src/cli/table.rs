//! Text tables: a header row, cells joined by ` | `, and one line for each value of a cell.

use comfy_table::presets::NOTHING;
use comfy_table::{Color, ColumnConstraint, ContentArrangement, ContentLineStyle, Width};
use hydrascale_types::terminal::escape;

use crate::time::{ZONE, is_formatted};

/// Escape sequences of a coloured table: red, green, cyan, the default colour, and what replaces
/// them with `NO_COLOR`. None can hide text.
pub(super) const COLORS: &[&str] =
    &["\x1b[38;5;9m", "\x1b[38;5;10m", "\x1b[38;5;14m", "\x1b[39m", "\x1b[m"];

/// Width of a table without `--wide`, unless the terminal is wider.
const WIDTH_MAX: usize = 120;
/// Narrowest column into which a long name is split.
const SPLIT_WIDTH_MIN: usize = 10;

/// Options for printing a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct TableStyle {
    /// True if cells are coloured.
    pub has_color: bool,
    /// True if all columns are printed, and no cell is wrapped.
    pub is_wide: bool,
    /// True if the table goes to a pipe or a file, where no cell is wrapped.
    pub is_piped: bool,
    /// True if times are printed as headscale prints them: in UTC, without saying so.
    pub omits_zone: bool,
}

/// A table.
pub struct Table {
    header: Vec<&'static str>,
    rows: Vec<Vec<Cell>>,
    wide_only: &'static [&'static str],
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
        Self { header: header.to_vec(), rows: Vec::new(), wide_only: &[] }
    }

    /// Prints the columns with these headers only with `--wide`.
    pub(super) const fn wide_only(&mut self, headers: &'static [&'static str]) {
        self.wide_only = headers;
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

    /// Returns the table as text, without a final line break.
    pub(super) fn render(&self, style: TableStyle) -> String {
        let color = style.has_color;
        let is_shown = |header: &'static str| style.is_wide || !self.wide_only.contains(&header);
        let mut table = comfy_table::Table::new();
        let bars = ContentLineStyle::none().junction('|');
        table.load_style(NOTHING.header_lines(bars).content_lines(bars));
        table.set_content_arrangement(ContentArrangement::Disabled);
        if color {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        let headers = self.header.iter().copied().filter(|&header| is_shown(header));
        table.set_header(headers.map(|text| styled(text, Some(Color::Cyan), color)));
        for row in &self.rows {
            let cells = row.iter().zip(&self.header).filter(|&(_, &header)| is_shown(header));
            table.add_row(cells.map(|(cell, _)| {
                let is_bare = style.omits_zone && is_formatted(&cell.text);
                let text = cell.text.strip_suffix(ZONE).filter(|_| is_bare).unwrap_or(&cell.text);
                styled(text, cell.color, color)
            }));
        }
        if let Some(first) = table.column_mut(0) {
            first.set_padding((0, 1));
        }
        if !style.is_wide && !style.is_piped {
            let widths = fitted_widths(&table);
            for (column, width) in table.column_iter_mut().zip(widths) {
                let padded = width.saturating_add(column.padding_width());
                column.set_constraint(ColumnConstraint::Absolute(Width::Fixed(padded)));
            }
        }
        table.trim_fmt()
    }
}

/// Shrinks the widest columns until the table fits its width, or nothing more can be wrapped.
/// Long names are split only if wrapping between words is not enough.
fn fitted_widths(table: &comfy_table::Table) -> Vec<u16> {
    let limit = comfy_table::Table::new().width().map_or(0, usize::from).max(WIDTH_MAX);
    let mut widths = table.column_max_content_widths();
    let separators = " | ".len() * widths.len().saturating_sub(1);
    for word_max in [usize::MAX, SPLIT_WIDTH_MIN] {
        let minimums =
            Vec::from_iter((0..widths.len()).map(|column| minimum_width(table, column, word_max)));
        let total = widths.iter().copied().map(usize::from).sum::<usize>() + separators;
        for _ in limit..total {
            let loose =
                (0..widths.len()).filter(|&column| usize::from(widths[column]) > minimums[column]);
            let Some(widest) = loose.max_by_key(|&column| widths[column]) else { break };
            widths[widest] -= 1;
        }
    }
    widths
}

/// Returns the width at which a column splits no time, no identifier, and no word up to `word_max`.
/// A small `word_max` lets the zone of a time move to the next line.
fn minimum_width(table: &comfy_table::Table, column: usize, word_max: usize) -> usize {
    let width =
        |word: &str| if is_identifier(word) { word.len() } else { word.len().min(word_max) };
    let longest = |text: String| match is_formatted(&text) {
        true => Some(word_max.clamp(text.len() - ZONE.len(), text.len())),
        false => text.split([' ', '\n']).map(width).max(),
    };
    let cells = table.column_cells_with_header_iter(column).flatten();
    cells.filter_map(|cell| longest(cell.content())).max().unwrap_or(0)
}

/// Returns true for a key, an ID, a hash or an address, which users copy into other commands.
fn is_identifier(word: &str) -> bool {
    let credentials = ["hskey-", "api-key:", "auth-key:", "client:", "join-token:"];
    credentials.iter().any(|prefix| word.starts_with(prefix))
        || word.chars().all(|c| c.is_ascii_hexdigit() || ".:/,[]".contains(c))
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

    const COLORED: TableStyle =
        TableStyle { has_color: true, is_wide: false, is_piped: false, omits_zone: false };

    proptest::proptest! {
        #[test]
        fn long_names_fit_and_lose_no_character(
            cells in proptest::collection::vec("(x{1,70} ){0,4}", 1..9)
        ) {
            let mut table = Table::new(&vec!["Header"; cells.len()]);
            table.row(cells.iter().map(|text| Cell::from(text.as_str())));
            let text = table.render(TableStyle::default());
            proptest::prop_assert!(text.lines().all(|line| line.len() <= WIDTH_MAX));
            let all = cells.concat();
            proptest::prop_assert_eq!(text.matches('x').count(), all.matches('x').count());
        }
    }

    #[test]
    fn a_name_is_split_only_as_a_last_resort_and_a_key_never() {
        let name = "x".repeat(63);
        let key = "hskey-authreq-0123456789abcdef01234567";
        for (last, is_whole) in [("word ".repeat(40), true), ("y".repeat(63), false)] {
            let mut table = Table::new(&["ID", "Name", "Comment"]);
            table.row([key.into(), name.as_str().into(), last.into()]);
            let text = table.render(TableStyle::default());
            assert_eq!((text.contains(key), text.contains(&name)), (true, is_whole), "{text}");
        }
    }

    #[test]
    fn sentences_are_wrapped_but_times_and_hashes_are_not() {
        let hash = "f".repeat(64);
        let mut table = Table::new(&["Time", "Hash", "Comment"]);
        table.row([
            "2025-06-15 15:06:40 UTC".into(),
            hash.as_str().into(),
            "word ".repeat(40).into(),
        ]);
        let text = table.render(TableStyle::default());
        assert!(text.contains(&format!("2025-06-15 15:06:40 UTC | {hash} | word")), "{text}");
        assert!(text.lines().all(|line| line.len() <= 120), "{text}");
    }

    #[test]
    fn a_table_keeps_its_colours_but_not_those_in_a_name() {
        let mut table = Table::new(&["A", "B"]);
        table.row([Cell::status("\x1b[39m", true), Cell::status("no", false)]);
        let text = escape(&table.render(COLORED), COLORS);
        assert_eq!(text.matches("\\u001b").count(), 1, "{text}");
    }

    #[test]
    fn columns_are_padded_and_joined_by_bars() {
        let mut table = Table::new(&["ID", "Name"]);
        table.row(["1".into(), "a\nbb".into()]);
        table.row(["10".into(), Cell::status("c", true)]);
        assert_eq!(table.render(TableStyle::default()), "ID | Name\n1  | a\n   | bb\n10 | c");
        assert!(table.render(COLORED).contains("\u{1b}["));
    }
}
