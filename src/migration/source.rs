//! Files and database of a headscale installation.

use std::fs;
use std::path::{Path, PathBuf};

use hydrascale_api_types::migration::document::Document;
use hydrascale_api_types::migration::report::Report;
use hydrascale_config::{Config, HeadscaleDatabase, PolicyMode};
use hydrascale_types::MachinePrivateKey;

use super::convert::{convert, stored_policy};
use super::error::ImportError;
use super::read::read;
use super::read::sqlite_files::has_log;

/// Data of a headscale server.
#[derive(Clone)]
pub struct Source {
    /// Location of the database.
    pub database: HeadscaleDatabase,
    /// Location of the policy.
    pub policy: PolicySource,
    /// Path of the file with the Noise key.
    pub noise_key: Option<PathBuf>,
}

/// Location of headscale's policy.
#[derive(Clone)]
pub enum PolicySource {
    /// The policy is in the database.
    Database,
    /// The policy is in this file.
    File(PathBuf),
    /// `policy.mode: file` without a path.
    None,
}

impl Source {
    /// Combines a database with the policy and the Noise key that a configuration names.
    pub fn new(database: HeadscaleDatabase, config: Option<&Config>) -> Self {
        let policy = match config.map(|config| (config.policy.mode, config.policy.path.clone())) {
            Some((PolicyMode::File, path)) => path.map_or(PolicySource::None, PolicySource::File),
            Some((PolicyMode::Database, _)) | None => PolicySource::Database,
        };
        let noise_key = config
            .and_then(|config| config.noise_key_import.clone())
            .filter(|path| path.try_exists().unwrap_or(true));
        Self { database, policy, noise_key }
    }

    /// Returns true if headscale has left any of its files, or if its database is a server.
    pub fn is_present(&self) -> bool {
        let is_left = |path: &Path| path.try_exists().unwrap_or(true) || has_log(path);
        self.noise_key.is_some() || self.database.path().is_none_or(is_left)
    }

    /// Reads the tailnet; `None` if the database is missing or has no rows. Blocks.
    pub fn load(&self) -> Result<Option<(Document, Report)>, ImportError> {
        let tables = read(&self.database)?;
        if let (true, Some(key)) = (tables.0.is_empty(), &self.noise_key) {
            return Err(ImportError::NoDatabase {
                database: self.database.to_string(),
                key: key.clone(),
            });
        }
        if !tables.has_data() {
            return Ok(None);
        }
        let stored = stored_policy(&tables);
        let policy = match &self.policy {
            PolicySource::Database => stored.clone().map_err(ImportError::policy)?,
            PolicySource::File(path) => Some(read_text(path)?),
            PolicySource::None => None,
        };
        let (mut document, mut report) = convert(&tables, policy.as_deref())?;
        if stored.is_ok_and(|stored| stored.is_some() && stored != policy) {
            report.note(
                "policy in the database",
                "policy.mode is file, or --policy is given",
                "ignored",
            );
        }
        if let Some(path) = &self.noise_key {
            let key = read_text(path)?
                .trim()
                .parse::<MachinePrivateKey>()
                .map_err(|error| ImportError::read(path.display(), error))?;
            document.noise_private_key = Some(key.expose_text());
        }
        Ok(Some((document, report)))
    }
}

fn read_text(path: &Path) -> Result<String, ImportError> {
    fs::read_to_string(path).map_err(|error| ImportError::read(path.display(), error))
}
