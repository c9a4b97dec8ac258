//! Keys that name something outside the configuration: a file, a server or a credential.

use super::Config;

/// Last words of such keys. Reading a path under another name fails in every test.
const INPUT_WORDS: &[&str] = &[
    "command",
    "credential",
    "dir",
    "directory",
    "endpoint",
    "env",
    "file",
    "issuer",
    "key",
    "pass",
    "password",
    "path",
    "paths",
    "secret",
    "server",
    "socket",
    "syslog",
    "token",
    "url",
    "urls",
];

impl Config {
    /// Returns the known keys that name a file, a server or a credential, whether they are set or not.
    pub fn input_keys(&self) -> &[String] {
        &self.values.input_keys
    }
}

pub(super) fn is_input(key: &str) -> bool {
    key.rsplit(['.', '_']).next().is_some_and(|word| INPUT_WORDS.contains(&word))
}
