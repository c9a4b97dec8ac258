//! Errors of rows that cannot be loaded.

use hydrascale_machine::{MachineError, Row};

/// Error in a row, before its table and key are added.
pub(crate) enum RowError {
    Decode(prost::DecodeError),
    Field(&'static str),
    Conflict(&'static str),
    Missing(&'static str),
}

impl RowError {
    pub(crate) fn at(self, table: &'static str, row: &Row) -> LoadError {
        let key = hex(row);
        match self {
            Self::Decode(source) => LoadError::Decode { table, key, source },
            Self::Field(field) => LoadError::Field { table, key, field },
            Self::Conflict(field) => LoadError::Conflict { table, key, field },
            Self::Missing(field) => LoadError::Missing { table, key, field },
        }
    }
}

/// Error of loading stored rows.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The key does not start with the tag of a known table.
    #[error("row {key} belongs to an unknown table: upgrade this replica")]
    UnknownTable {
        /// Key in hex.
        key: String,
    },
    /// The value is not a valid message of the table.
    #[error("{table} row {key} cannot be decoded")]
    Decode {
        /// Name of the table.
        table: &'static str,
        /// Key in hex.
        key: String,
        /// Error of the protobuf decoder.
        #[source]
        source: prost::DecodeError,
    },
    /// A field is invalid, or does not match the key.
    #[error("{table} row {key} has an invalid {field}")]
    Field {
        /// Name of the table.
        table: &'static str,
        /// Key in hex.
        key: String,
        /// Name of the field.
        field: &'static str,
    },
    /// A field that must be unique has the same value in another row.
    #[error("{table} row {key} has the same {field} as another row")]
    Conflict {
        /// Name of the table.
        table: &'static str,
        /// Key in hex.
        key: String,
        /// Name of the field.
        field: &'static str,
    },
    /// The row refers to a row that does not exist.
    #[error("{table} row {key} refers to a missing row in {field}")]
    Missing {
        /// Name of the table.
        table: &'static str,
        /// Key in hex.
        key: String,
        /// Name of the field.
        field: &'static str,
    },
}

impl From<LoadError> for MachineError {
    fn from(error: LoadError) -> Self {
        Self { message: "cannot load the stored state".to_owned(), source: Some(error.into()) }
    }
}

pub(crate) fn hex(row: &Row) -> String {
    data_encoding::HEXLOWER.encode(&row.key)
}
