//! Settings of the provider that is stored in the cluster. They are the keys of the block `oidc`.

use std::path::Path;

use super::{ClientSecret, DEFAULT_NAME, OidcConfig, PkceMethod, ProviderConfig, read_issuer};
use crate::compat::is_within;
use crate::file::{self, Environment, Source};
use crate::reader::{Reader, Remarks};
use crate::values::to_json;
use crate::{ApiSecret, Config, ConfigError, ConfigErrors, Origin};

/// Keys that would store a secret in plain text, or let an API caller read the files of a replica.
/// `admit_all` is a field of the request.
const FILE_ONLY_KEYS: [&str; 5] = [
    "oidc.admit_all",
    "oidc.client_secret",
    "oidc.client_secret_path",
    "oidc.providers",
    "oidc.scim",
];

impl ProviderConfig {
    /// Parses the JSON of a stored provider. An empty secret selects a public client.
    ///
    /// # Errors
    /// A key is invalid or unknown. Unlike in a file, none is tolerated.
    pub fn from_stored(settings: &str, secret: &str) -> Result<Self, ConfigErrors> {
        Self::parse(settings, secret, false)
    }

    /// Parses the JSON of a provider that is about to be stored.
    ///
    /// # Errors
    /// As [`Self::from_stored`], or a list of groups is ambiguous.
    pub fn from_request(settings: &str) -> Result<Self, ConfigErrors> {
        Self::parse(settings, "", true)
    }

    fn parse(settings: &str, secret: &str, is_new: bool) -> Result<Self, ConfigErrors> {
        let source = Source::parse(Path::new("settings"), &format!(r#"{{"oidc": {settings}}}"#))?;
        let environment = Environment::default();
        let mut reader = Reader::new(&environment, source);
        if let Some(key) = FILE_ONLY_KEYS.iter().find(|key| reader.lookup(key).is_some()) {
            return Err(error(&format!("{key} works only in the configuration file; remove it")));
        }
        let issuer = read_issuer(&mut reader, "oidc", false);
        let mut provider = Self::read_options(&mut reader, "oidc", DEFAULT_NAME, issuer.as_ref());
        if is_new {
            provider.refuse_unclear_groups(&mut reader);
        }
        // Some providers require PKCE, and those that lack it ignore its parameters.
        let needs_pkce = secret.is_empty() || reader.lookup("oidc.pkce.enabled").is_none();
        reader.report_unknown_keys();
        let Remarks { errors, mistakes, notices, .. } = reader.finish();
        if !errors.is_empty() || !mistakes.is_empty() {
            return Err(without_origins(ConfigErrors([errors, mistakes].concat())));
        }
        if let Some(notice) = notices.first() {
            return Err(error(&notice.0));
        }
        if issuer.is_none() {
            return Err(error("the issuer is missing; set it to the URL of the provider"));
        }
        Ok(Self {
            client_secret: ClientSecret::Value(ApiSecret::new(secret.to_owned())),
            pkce: provider.pkce.or_else(|| needs_pkce.then_some(PkceMethod::S256)),
            is_stored: true,
            ..provider
        })
    }
}

impl OidcConfig {
    /// Returns the block `oidc` of a YAML file, without validating its keys.
    ///
    /// # Errors
    /// The file cannot be parsed, has no such block, or has a mistake beside it. That may be a key
    /// of the block with a wrong indentation.
    pub fn block_of_file(path: &Path) -> Result<serde_json::Value, ConfigErrors> {
        let source = file::read(Some(path.to_owned()))?;
        let (mut config, _) = Config::read(Reader::new(&Environment::default(), source.clone()));
        config.mistakes.retain(|mistake| !is_within(&mistake.key, "oidc"));
        if !config.mistakes.is_empty() {
            return Err(ConfigErrors(config.mistakes));
        }
        source
            .tree
            .find("oidc")
            .map(|block| to_json(&block.value))
            .filter(serde_json::Value::is_object)
            .ok_or_else(|| error(&format!("{} has no `oidc:` block", path.display())))
    }

    /// Returns true if a provider of the file has the name or the issuer of `stored`.
    pub fn overrides(&self, stored: &ProviderConfig) -> bool {
        self.providers
            .iter()
            .filter(|provider| !provider.is_stored)
            .any(|provider| provider.name == stored.name || provider.issuer == stored.issuer)
    }
}

fn error(problem: &str) -> ConfigErrors {
    let problem = problem.to_owned();
    ConfigError { origin: Origin::Missing, key: String::new(), value: None, problem }.into()
}

fn without_origins(mut errors: ConfigErrors) -> ConfigErrors {
    errors.0.iter_mut().for_each(|error| error.origin = Origin::Missing);
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scim_in_the_file_is_not_silently_ignored() {
        let source = Source::parse(Path::new("c"), "oidc: {scim: {token_path: a}}").unwrap();
        let environment = Environment::default();
        let mut reader = Reader::new(&environment, source);
        assert!(OidcConfig::read(&mut reader).providers.is_empty());
        assert!(reader.finish().notices[0].0.starts_with("oidc.scim has no effect"));
    }

    #[test]
    fn a_key_that_has_slipped_out_of_the_block_is_not_dropped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (line, problem) in [
            ("allowed_domains: [a.example]", Some("did you mean oidc.allowed_domains")),
            ("\u{a0}\u{a0}allowed_domains: [a.example]", Some("no-break space")),
            ("server_url: https://vpn.example", None),
        ] {
            let text = format!("oidc:\n  issuer: https://id\n  client_id: a\n{line}\n");
            std::fs::write(&file, text).unwrap();
            match OidcConfig::block_of_file(file.path()) {
                Ok(block) => assert!(problem.is_none() && block["client_id"] == "a", "{line}"),
                Err(errors) => assert!(errors.to_string().contains(problem.unwrap()), "{errors}"),
            }
        }
    }

    #[test]
    fn a_stored_list_of_groups_keeps_its_meaning() {
        let settings = r#"{"issuer": "https://id", "client_id": "a", "allowed_groups": "it ops"}"#;
        let stored = ProviderConfig::from_stored(settings, "").unwrap();
        assert_eq!(stored.allowed_groups, ["it", "ops"]);
        assert!(ProviderConfig::from_request(settings).is_err());
    }

    #[test]
    fn pkce_is_on_unless_a_client_with_a_secret_turns_it_off() {
        let off = r#","pkce":{"enabled":false}"#;
        for (keys, secret, is_on) in [("", "hush", true), (off, "hush", false), (off, "", true)] {
            let settings = format!(r#"{{"issuer":"https://id","client_id":"a"{keys}}}"#);
            let provider = ProviderConfig::from_stored(&settings, secret).unwrap();
            assert_eq!(provider.pkce.is_some(), is_on, "{settings}");
        }
    }
}
