//! Readers of headscale's database. They block, and never change the database.

pub(super) mod dump;
mod postgres;
mod sqlite;

use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::path::Path;

use hydrascale_config::HeadscaleDatabase;
use hydrascale_raft::chain;

use super::error::ImportError;
use super::tables::Tables;

/// Length of the start of a file that shows its format.
const HEADER_BYTES: u64 = 512;

pub(super) fn read(database: &HeadscaleDatabase) -> Result<Tables, ImportError> {
    match database {
        HeadscaleDatabase::File(path) => read_file(path).map_err(|error| chain(&error)),
        HeadscaleDatabase::Postgres(server) => {
            postgres::read(server).map_err(|error| chain(&error))
        }
    }
    .map_err(|reason| ImportError::read(database, reason))
}

fn read_file(path: &Path) -> io::Result<Tables> {
    if path.join("toc.dat").is_file() {
        return dump::read_archive(path);
    }
    let mut file = File::open(path)?;
    let mut header = Vec::new();
    (&mut file).take(HEADER_BYTES).read_to_end(&mut header)?;
    if header.is_empty() {
        Ok(Tables::default())
    } else if header.starts_with(b"SQLite format 3\0") {
        drop(file);
        let tables = sqlite::read(&path.canonicalize()?, &header);
        tables.map_err(|error| io::Error::other(error.to_string()))
    } else if header.starts_with(b"PGDMP") || header.starts_with(b"toc.dat\0") {
        dump::read_archive(path)
    } else {
        dump::read_plain(BufReader::new(header.as_slice().chain(file)))
    }
}
