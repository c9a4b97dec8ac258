//! Result of `hydrascale login`, in a file of the user's configuration directory.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use hydrascale_config::{ApiSecret, ClientConfig, Environment};
use serde::{Deserialize, Serialize};

use crate::client::is_same_address;

/// Variables that select a replica, as `--config` does.
const REPLICA_VARIABLES: [&str; 4] =
    ["HYDRASCALE_CONFIG", "HEADSCALE_CONFIG", "HYDRASCALE_UNIX_SOCKET", "HEADSCALE_UNIX_SOCKET"];

/// API key with the only server to which it is sent.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredLogin {
    pub(super) server: String,
    pub(super) api_key: String,
}

impl StoredLogin {
    pub(super) fn path(environment: &Environment) -> anyhow::Result<PathBuf> {
        let dir = |name: &str| environment.variable(name).map(PathBuf::from);
        // Only its user can read this directory of Windows, and it is not copied to other
        // computers.
        let windows = dir("LOCALAPPDATA").filter(|_| cfg!(windows));
        let dir = dir("XDG_CONFIG_HOME")
            .or(windows)
            .or_else(|| Some(dir("HOME")?.join(".config")))
            .context("there is no directory for the login: set HOME")?;
        Ok(dir.join("hydrascale/login.json"))
    }

    /// Reads the login. A service account may have no home directory, or the directory of another
    /// user.
    pub(super) fn load(environment: &Environment) -> anyhow::Result<Option<Self>> {
        let Some(path) = Self::path(environment).ok().filter(|path| path.exists()) else {
            return Ok(None);
        };
        let unreadable = || format!("cannot read {}: delete it and log in again", path.display());
        let bytes = fs::read(&path).with_context(unreadable)?;
        serde_json::from_slice(&bytes).ok().with_context(unreadable)
    }

    /// Replaces the file atomically with one of mode 0600.
    pub(super) fn save(&self, path: &Path) -> std::io::Result<()> {
        let dir = path.parent().ok_or(ErrorKind::InvalidInput)?;
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(true).create(dir)?;
        let file = tempfile::NamedTempFile::new_in(dir)?;
        serde_json::to_writer(&file, self)?;
        file.persist(path)?;
        Ok(())
    }

    /// Adds the stored login to `config`, unless that has a key or selects another replica.
    pub(super) fn complete(
        config: ClientConfig,
        environment: &Environment,
        file: Option<&Path>,
    ) -> anyhow::Result<ClientConfig> {
        let is_set = |name: &&str| environment.variable(name).is_some();
        let is_explicit = file.is_some() || REPLICA_VARIABLES.iter().any(is_set);
        if config.api_key.is_some() || (is_explicit && config.addresses.is_empty()) {
            return Ok(config);
        }
        let login = Self::load(environment)?.filter(|login| {
            let is_server = |address: &String| is_same_address(address, &login.server);
            config.addresses.is_empty() || config.addresses.iter().any(is_server)
        });
        Ok(match login {
            Some(login) => login.configure(config),
            None => config,
        })
    }

    /// Returns `config` with this key, and with this server as its only address.
    pub(super) fn configure(self, config: ClientConfig) -> ClientConfig {
        ClientConfig {
            addresses: vec![self.server],
            api_key: Some(ApiSecret::new(self.api_key)),
            ..config
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_key_is_private_and_goes_only_to_its_server() {
        let home = tempfile::tempdir().unwrap();
        let login =
            StoredLogin { server: "https://a.example".to_owned(), api_key: "stored".to_owned() };
        let path = home.path().join(".config/hydrascale/login.json");
        login.save(&path).unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        for (name, value, is_used) in [
            ("USER", "ann", true),
            ("HEADSCALE_CLI_ADDRESS", "b.example,A.example:443", true),
            ("HEADSCALE_CLI_ADDRESS", "b.example", false),
            ("HEADSCALE_CLI_ADDRESS", "http://a.example:443", false),
            ("HEADSCALE_CLI_API_KEY", "other", false),
            ("HEADSCALE_UNIX_SOCKET", "/run/demo.sock", false),
        ] {
            let variables = [("HOME", home.path().to_str().unwrap()), (name, value)]
                .map(|(name, value)| (name.to_owned(), value.to_owned()));
            let environment = Environment::new(variables, None);
            let (config, _) = ClientConfig::load(&environment, None).unwrap();
            let config = StoredLogin::complete(config, &environment, None).unwrap();
            let has_key = config.api_key.is_some_and(|key| key.expose() == "stored");
            let has_server = config.addresses == ["https://a.example"];
            assert_eq!([has_key, has_server], [is_used; 2], "{value}");
        }
    }
}
