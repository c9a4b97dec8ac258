//! Treatment that the rows of all tables share.

use std::collections::BTreeSet;

use hydrascale_api_types::migration::report::{Kind, Report};

use crate::error::RowError;
use crate::tables::Row;

/// Converts rows, and reports the rows that are deleted or that `convert` refuses.
pub(super) fn convert_rows<T>(
    rows: Vec<Row<'_>>,
    kind: Kind,
    report: &mut Report,
    mut convert: impl FnMut(Row<'_>, &str, &mut Report) -> Result<T, RowError>,
) -> Vec<T> {
    let mut converted = Vec::new();
    let mut ids = BTreeSet::new();
    for row in rows {
        let mut subject = format!("{} {}", kind.noun(), row.text("id"));
        let names = ["given_name", "hostname", "name"].map(|column| row.text(column));
        if let Some(name) = names.iter().find(|name| !name.is_empty()) {
            subject = format!("{subject} ({name})");
        }
        let result = match row.id() {
            Err(problem) => Err(problem),
            Ok(_) if row.is_deleted() => Err(RowError::Deleted),
            Ok(id) if !ids.insert(id) => Err(RowError::DuplicateId),
            Ok(_) => convert(row, &subject, report),
        };
        match result {
            Ok(value) => converted.push(value),
            Err(problem) => {
                if let (Ok(id), RowError::Unreadable(_)) = (row.id(), problem) {
                    report.unreadable.insert((kind, id));
                }
                report.skip(kind, &subject, problem);
            }
        }
    }
    converted
}
