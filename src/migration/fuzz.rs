//! Fuzz target of the files that an import reads. SQLite parses its own files.

use hydrascale_raft::SealingKeys;
use hydrascale_types::Timestamp;

use super::convert::convert;
use super::execute::new_tailnet;
use super::plan::plan;
use super::read::dump;

/// Plans the import of the input, as a dump of PostgreSQL or as the body of `POST /import`.
pub fn import(input: &[u8]) {
    let tables = dump::read_plain(input).ok();
    let converted = tables.and_then(|tables| Some(convert(&tables, None).ok()?.0));
    if let Some(document) = converted.or_else(|| serde_json::from_slice(input).ok()) {
        let now = Timestamp::from_unix_ms(1_750_000_000_000);
        let _ = plan(&document, &new_tailnet(None), &SealingKeys::default(), now);
    }
}
