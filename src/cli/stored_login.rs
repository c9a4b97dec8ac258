//! Results of `hydrascale login`, in a file of the user's configuration directory.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use hydrascale_config::{ApiSecret, ClientConfig, Environment, ServerUrl};
use hydrascale_net::tailnet_path::tailnet_url;
use hydrascale_state::FIRST_TAILNET_NAME;
use serde::{Deserialize, Serialize};

use crate::client::is_same_address;

/// Variables that select a replica, as `--config` does.
const REPLICA_VARIABLES: [&str; 4] =
    ["HYDRASCALE_CONFIG", "HEADSCALE_CONFIG", "HYDRASCALE_UNIX_SOCKET", "HEADSCALE_UNIX_SOCKET"];

/// API key with the only server to which it is sent.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StoredLogin {
    pub(super) server: String,
    pub(super) api_key: String,
    /// Name of the tailnet, unless it is the first.
    pub(super) tailnet: Option<String>,
    /// True if a logout left this as the current login, and the user has not selected it since.
    #[serde(default)]
    pub(super) is_fallback: bool,
}

impl StoredLogin {
    /// Returns the URL of the tailnet, which identifies the login.
    pub(super) fn url(&self) -> String {
        match &self.tailnet {
            Some(name) => tailnet_url(&self.server, name),
            None => self.server.clone(),
        }
    }

    pub(super) fn tailnet_name(&self) -> &str {
        self.tailnet.as_deref().unwrap_or(FIRST_TAILNET_NAME)
    }

    fn has_host(&self, host: &str) -> bool {
        ServerUrl::parse(&self.server).is_ok_and(|url| url.host().eq_ignore_ascii_case(host))
    }

    /// An invalid address matches itself, so that commands fail instead of using the local socket.
    fn is_for(&self, server: &str) -> bool {
        self.server == server || is_same_address(&self.server, server)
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

/// Format of the file.
#[derive(Serialize, Deserialize)]
struct LoginFile {
    #[serde(flatten)]
    current: StoredLogin,
    #[serde(default)]
    others: Vec<StoredLogin>,
}

/// Stored logins, one for each server and tailnet. The first is the current one.
#[derive(Default)]
pub(super) struct Logins(Vec<StoredLogin>);

impl Logins {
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

    /// Reads the logins. A service account may have no home directory, or the directory of another
    /// user.
    pub(super) fn load(environment: &Environment) -> anyhow::Result<Self> {
        let Some(path) = Self::path(environment).ok().filter(|path| path.exists()) else {
            return Ok(Self::default());
        };
        let unreadable = || format!("cannot read {}: delete it and log in again", path.display());
        let bytes = fs::read(&path).with_context(unreadable)?;
        let file: LoginFile = serde_json::from_slice(&bytes).ok().with_context(unreadable)?;
        Ok(Self(std::iter::once(file.current).chain(file.others).collect()))
    }

    /// Replaces the file atomically with one of mode 0600, or deletes it after the last logout.
    pub(super) fn save(&self, environment: &Environment) -> anyhow::Result<()> {
        let path = Self::path(environment)?;
        self.write(&path).with_context(|| format!("cannot update {}", path.display()))
    }

    fn write(&self, path: &Path) -> std::io::Result<()> {
        let Some((current, others)) = self.0.split_first() else {
            return fs::remove_file(path);
        };
        let content = LoginFile { current: current.clone(), others: others.to_vec() };
        let dir = path.parent().ok_or(ErrorKind::InvalidInput)?;
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(true).create(dir)?;
        let file = tempfile::NamedTempFile::new_in(dir)?;
        serde_json::to_writer(&file, &content)?;
        file.persist(path)?;
        Ok(())
    }

    pub(super) fn all(&self) -> &[StoredLogin] {
        &self.0
    }

    /// Makes `login` the current one. It replaces an earlier login to the same tailnet.
    pub(super) fn set_current(&mut self, login: StoredLogin) {
        self.remove(&login);
        self.0.insert(0, StoredLogin { is_fallback: false, ..login });
    }

    /// Removes `login`, and falls back to the most recently selected of the others.
    pub(super) fn log_out(&mut self, login: &StoredLogin) {
        self.remove(login);
        if let Some(current) = self.0.first_mut() {
            current.is_fallback = true;
        }
    }

    /// Returns true if the user could be mistaken about which login is the current one.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.0.len() > 1 || self.0.iter().any(|login| login.is_fallback)
    }

    fn remove(&mut self, login: &StoredLogin) {
        self.0.retain(|other| other.tailnet != login.tailnet || !other.is_for(&login.server));
    }

    /// Finds a login by its URL, with or without the scheme, or else by its tailnet or server.
    pub(super) fn find(&self, name: &str) -> anyhow::Result<&StoredLogin> {
        let name = name.trim_end_matches('/');
        let is_named = |url: &str| url == name || url.ends_with(&format!("://{name}"));
        let mut found = Vec::from_iter(self.0.iter().filter(|login| is_named(&login.url())));
        if found.is_empty() {
            let all = self.0.iter();
            found.extend(all.filter(|login| {
                login.tailnet_name() == name || is_named(&login.server) || login.has_host(name)
            }));
        }
        match found[..] {
            [login] => Ok(login),
            [] => bail!("no login matches {name:?}: run `hydrascale switch` to list your logins"),
            _ => {
                let urls = Vec::from_iter(found.iter().map(|login| login.url()));
                bail!("several logins match {name:?}: use one of {}", urls.join(", "))
            }
        }
    }

    /// Returns the login for the configured server, or else for the current one. A tailnet's name
    /// never selects another server.
    pub(super) fn select(&self, config: &ClientConfig) -> Option<&StoredLogin> {
        let servers = match config.addresses.as_slice() {
            [] => std::slice::from_ref(&self.0.first()?.server),
            addresses => addresses,
        };
        let candidates =
            self.0.iter().filter(|login| servers.iter().any(|server| login.is_for(server)));
        // An operator reaches other tailnets with the key of the first one.
        candidates.min_by_key(|login| {
            let wanted = config.tailnet.as_deref();
            wanted.map(|name| (login.tailnet_name() != name, login.tailnet.is_some()))
        })
    }

    /// Adds a stored login to `config`, unless that has a key or selects another replica.
    pub(super) fn complete(
        config: ClientConfig,
        environment: &Environment,
        file: Option<&Path>,
    ) -> anyhow::Result<ClientConfig> {
        let is_set = |name: &&str| environment.variable(name).is_some();
        let is_explicit = file.is_some() || REPLICA_VARIABLES.iter().any(is_set);
        if is_explicit && config.addresses.is_empty() {
            return Ok(config);
        }
        if config.api_key.is_some() {
            if config.addresses.is_empty()
                && matches!(config.unix_socket.try_exists(), Ok(false))
                && let Some(login) = Self::load(environment).unwrap_or_default().0.first()
            {
                bail!(
                    "an API key is set without a server address: set HYDRASCALE_CLI_ADDRESS, or \
                     unset the key (HYDRASCALE_CLI_API_KEY or cli.api_key) to use your login to {}",
                    login.url()
                );
            }
            return Ok(config);
        }
        let login = Self::load(environment)?.select(&config).cloned();
        Ok(match login {
            Some(login) => login.configure(config),
            None => config,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn login(host: &str, tailnet: Option<&str>, key: &str) -> StoredLogin {
        let server = format!("https://{host}.example");
        StoredLogin {
            server,
            api_key: key.to_owned(),
            tailnet: tailnet.map(str::to_owned),
            is_fallback: false,
        }
    }

    fn four_logins() -> Logins {
        let mut logins = Logins::default();
        logins.set_current(login("a", Some("acme"), "replaced"));
        logins.set_current(login("b", Some("beta"), "b-beta"));
        logins.set_current(login("b", Some("acme"), "b-acme"));
        logins.set_current(login("a", None, "a-first"));
        logins.set_current(login("a", Some("acme"), "a-acme"));
        logins
    }

    #[test]
    fn a_login_with_an_invalid_address_is_selected_and_can_be_removed() {
        let server = "https://a.example/t/acme".to_owned();
        let invalid = StoredLogin { server, ..login("a", None, "key") };
        let mut logins = Logins(vec![invalid.clone()]);
        let (config, _) = ClientConfig::load(&Environment::new([], None), None).unwrap();
        assert!(logins.select(&config).is_some());
        logins.remove(&invalid);
        assert!(logins.all().is_empty());
    }

    #[test]
    fn a_tailnet_selects_a_login_only_on_the_same_server() {
        let logins = four_logins();
        let (mut config, _) = ClientConfig::load(&Environment::new([], None), None).unwrap();
        for (address, tailnet, key) in [
            (None, None, "a-acme"),
            (None, Some("default"), "a-first"),
            (None, Some("beta"), "a-first"),
            (Some("b.example"), None, "b-acme"),
            (Some("b.example"), Some("beta"), "b-beta"),
        ] {
            config.addresses = Vec::from_iter(address.map(str::to_owned));
            config.tailnet = tailnet.map(str::to_owned);
            assert_eq!(logins.select(&config).unwrap().api_key, key);
        }
    }

    #[test]
    fn an_ambiguous_name_selects_no_login() {
        let logins = four_logins();
        for (name, key) in [
            ("beta", Some("b-beta")),
            ("a.example", Some("a-first")),
            ("https://a.example/t/acme/", Some("a-acme")),
            ("acme", None),
            ("b.example", None),
        ] {
            assert_eq!(logins.find(name).ok().map(|login| login.api_key.as_str()), key, "{name}");
        }
    }

    #[test]
    fn a_host_matches_without_its_port() {
        let server = "http://127.0.0.1:8080".to_owned();
        let logins = Logins(vec![StoredLogin { server, ..login("a", None, "key") }]);
        assert!(logins.find("127.0.0.1").is_ok());
    }

    #[test]
    fn another_key_is_not_sent_to_the_server_of_the_login() {
        let home = tempfile::tempdir().unwrap();
        let variables = [("HOME".to_owned(), home.path().display().to_string())];
        let environment = Environment::new(variables, None);
        four_logins().save(&environment).unwrap();
        let (mut config, _) = ClientConfig::load(&environment, None).unwrap();
        config.api_key = Some(ApiSecret::new("other".to_owned()));
        config.unix_socket = home.path().join("missing.sock");
        let error = Logins::complete(config, &environment, None).err().unwrap();
        assert!(error.to_string().contains("set HYDRASCALE_CLI_ADDRESS"), "{error}");
    }

    #[test]
    fn the_key_is_private_and_goes_only_to_its_server() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(".config/hydrascale/login.json");
        Logins(vec![login("a", None, "stored")]).write(&path).unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        for (name, value, is_used) in [
            ("USER", "ann", true),
            ("HEADSCALE_CLI_ADDRESS", "b.example,A.example:443", true),
            ("HEADSCALE_CLI_ADDRESS", "b.example", false),
            ("HEADSCALE_CLI_ADDRESS", "http://a.example:443", false),
            ("HEADSCALE_UNIX_SOCKET", "/run/demo.sock", false),
        ] {
            let variables = [("HOME", home.path().to_str().unwrap()), (name, value)]
                .map(|(name, value)| (name.to_owned(), value.to_owned()));
            let environment = Environment::new(variables, None);
            let (config, _) = ClientConfig::load(&environment, None).unwrap();
            let config = Logins::complete(config, &environment, None).unwrap();
            let has_key = config.api_key.is_some_and(|key| key.expose() == "stored");
            let has_server = config.addresses == ["https://a.example"];
            assert_eq!([has_key, has_server], [is_used; 2], "{value}");
        }
    }
}
