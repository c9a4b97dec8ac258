//! Loading of the state from stored rows, at start and after a snapshot was installed. The rows
//! were written by apply, so an invalid row means damage or a program that is too old: the replica
//! stops.

use hydrascale_machine::Row;

use super::load_error::{LoadError, hex};
use super::{Loadable, Record, Table};
use crate::{Node, State};

impl State {
    /// Rebuilds the state from all its rows, in key order.
    ///
    /// # Errors
    /// Fails at the first invalid row; the error names its table and key.
    pub fn load(rows: impl IntoIterator<Item = Row>) -> Result<Self, LoadError> {
        let mut loader = Loader::default();
        for row in rows {
            loader.push(DecodedRow::of(row))?;
        }
        Ok(loader.finish())
    }
}

/// Stored row after the part of its decoding that needs no other row, which need not run on the
/// thread of the [`Loader`]. Only nodes are decoded early: they are nearly all of the work.
#[derive(Debug)]
pub struct DecodedRow {
    row: Row,
    node: Option<Node>,
}

impl DecodedRow {
    /// Decodes a row. [`Loader::push`] reports an invalid one.
    pub fn of(row: Row) -> Self {
        let is_node = row.key.first() == Some(&Node::TAG);
        let node = is_node.then(|| Node::from_row(&row).ok()).flatten();
        Self { row, node }
    }
}

/// Builder of a [`State`] from single rows.
#[derive(Debug, Default)]
pub struct Loader {
    state: State,
}

impl From<State> for Loader {
    /// Continues with the result of [`State::of_additional_tailnet`].
    fn from(state: State) -> Self {
        Self { state }
    }
}

impl Loader {
    /// Adds the next row; rows must come in key order.
    ///
    /// # Errors
    /// Fails if the row is invalid.
    pub fn push(&mut self, decoded: DecodedRow) -> Result<(), LoadError> {
        let row = &decoded.row;
        let table = Table::of(&row.key).ok_or_else(|| LoadError::UnknownTable { key: hex(row) })?;
        match decoded.node {
            Some(node) => node.load(&mut self.state),
            None => (table.load)(&mut self.state, row),
        }
        .map_err(|error| error.at(table.name, row))
    }

    /// Returns the state after the last row.
    pub fn finish(self) -> State {
        self.state
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hydrascale_types::NodeId;

    use super::*;
    use crate::table_name;
    use crate::testing::Tailnet;

    #[test]
    fn an_unknown_table_is_named() {
        let row = Row { key: Bytes::from_static(&[0xff, 1]), value: Bytes::new() };
        let error = State::load([row]).unwrap_err();
        assert_eq!(error.to_string(), "row ff01 belongs to an unknown table: upgrade this replica");
    }

    #[test]
    fn damaged_rows_name_table_and_key() {
        let net = Tailnet::populated();
        for row in net.rows() {
            let mut damaged = row.clone();
            damaged.value = Bytes::from_static(&[0xff]);
            let name = Table::of(&row.key).unwrap().name;
            let message = State::load([damaged]).unwrap_err().to_string();
            assert!(message.starts_with(name), "{message}");
        }
    }

    #[test]
    fn a_row_under_the_wrong_key_is_refused() {
        let net = Tailnet::populated();
        let mut rows = net.rows();
        let last = rows.iter_mut().find(|row| row.key[0] == Node::TAG).unwrap();
        last.key = Node::stored_key(&NodeId(77));
        assert!(matches!(State::load(rows), Err(LoadError::Field { table: "nodes", .. })));
    }

    #[test]
    fn a_row_whose_referent_is_missing_is_refused() {
        let net = Tailnet::populated();
        for table in ["users", "nodes", "replicas"] {
            let rows = net.rows().into_iter().filter(|row| table_name(&row.key) != Some(table));
            assert!(matches!(State::load(rows), Err(LoadError::Missing { .. })), "{table:?}");
        }
    }
}
