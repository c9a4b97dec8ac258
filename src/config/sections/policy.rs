//! Source of the policy.

use std::path::PathBuf;

use crate::reader::Reader;

/// The `policy:` section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyConfig {
    /// Value of `policy.mode`; if absent, `File` if `path` is set, else `Database`. headscale
    /// always defaults to a file, and then refuses to set the policy through its command line.
    pub mode: PolicyMode,
    /// True if `policy.mode` is set.
    pub is_mode_set: bool,
    /// Value of `policy.path`; if absent, the current policy stays in effect.
    pub path: Option<PathBuf>,
}

/// Means of setting the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum PolicyMode {
    /// The file `policy.path` of a replica, which is read again on SIGHUP.
    File,
    /// The command line and the API.
    Database,
}

impl PolicyConfig {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let path = reader.path("policy.path");
        let given = reader.parse("policy.mode", |text| match text {
            "file" => Ok(PolicyMode::File),
            "database" => Ok(PolicyMode::Database),
            _ => Err("must be file or database"),
        });
        let named = match path {
            Some(_) => PolicyMode::File,
            None => PolicyMode::Database,
        };
        let mode = given.unwrap_or(named);
        if mode == PolicyMode::Database && path.is_some() {
            reader.notice("policy.path: no effect: policy.mode is database");
        }
        Self { mode, is_mode_set: given.is_some(), path }
    }
}
