//! Import of a tailnet from headscale, and export for the way back.
//!
//! ```text
//! SQLite, PostgreSQL, dump ─read─> tables ─convert─> Document ─plan─> commands ─execute─> state
//!                       headscale's files <─write─── Document <─────────export─────────── state
//! ```
//!
//! Only `read`, `source`, `execute` and `write` do IO. Decisions: `migration/DESIGN.md`.

mod convert;
mod document;
mod error;
mod execute;
mod export;
mod plan;
mod read;
mod report;
mod source;
mod tables;
mod version;
mod write;

#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use self::document::Document;
pub(crate) use self::error::ImportError;
pub(crate) use self::execute::{import, rehearse};
pub(crate) use self::export::export;
pub(crate) use self::report::Report;
pub(crate) use self::source::{PolicySource, Source};
pub(crate) use self::write::{create_private, write_headscale};
