//! Rows that are printed either as a table or as CSV.

use crate::csv;
use crate::table::Table;

/// Number of list items on one line of a table cell.
const ITEMS_PER_LINE: usize = 3;

/// Heading of a column, and the items of its cell in a row.
pub(crate) type Column<T> = (&'static str, fn(&T) -> Vec<String>);

pub(crate) fn csv<T>(columns: &[Column<T>], rows: &[T]) -> String {
    let mut text = csv::record(&Vec::from_iter(columns.iter().map(|(heading, _)| heading)));
    for row in rows {
        let cells = columns.iter().map(|(_, items)| items(row).join(", "));
        text += &csv::record(&Vec::from_iter(cells));
    }
    text
}

/// Returns a table without the columns that are empty.
pub(crate) fn table<T>(columns: &[Column<T>], rows: &[T]) -> Table {
    let mut table = Table::new(&[]);
    for _ in rows {
        table.row([]);
    }
    for (heading, items) in columns {
        table.optional_column(heading, rows, |row| wrap(&items(row)));
    }
    table
}

/// Returns the cell for a variant of an enum whose name is one word.
pub(crate) fn variant(value: impl std::fmt::Debug) -> Vec<String> {
    vec![format!("{value:?}").to_lowercase()]
}

fn wrap(items: &[String]) -> String {
    Vec::from_iter(items.chunks(ITEMS_PER_LINE).map(|line| line.join(", "))).join(",\n")
}
