//! Version of the program, as `/version` and the command line report it.

use serde::Serialize;

/// headscale release whose REST API this server provides.
pub const HEADSCALE_API: &str = "0.30.0";
/// headscale release whose command line `headscale` provides.
pub const HEADSCALE_CLI: &str = "0.29.2";

/// Version of a program, in the format of headscale's `/version`.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionInfo {
    /// Program version.
    pub version: String,
    /// Commit of the build; may be empty.
    pub commit: String,
    /// Time of the build; may be empty.
    pub build_time: String,
    /// Compiler and platform, under headscale's field name.
    #[serde(rename = "go")]
    pub toolchain: ToolchainInfo,
    /// True if the sources differed from the commit.
    pub dirty: bool,
}

impl VersionInfo {
    /// Returns the version of this program.
    pub fn of_program() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            toolchain: ToolchainInfo {
                os: std::env::consts::OS.to_owned(),
                arch: std::env::consts::ARCH.to_owned(),
                ..ToolchainInfo::default()
            },
            ..Self::default()
        }
    }

    /// Returns this information with the version of a headscale release, and the program's own as
    /// its build suffix: `0.30.0+hydrascale.0.1.0`. Tools choose their requests by that version.
    pub fn as_headscale(&self, release: &str) -> Self {
        Self { version: format!("{release}+hydrascale.{}", self.version), ..self.clone() }
    }
}

/// Compiler and platform.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ToolchainInfo {
    /// Compiler version; may be empty.
    pub version: String,
    /// Operating system.
    pub os: String,
    /// Processor architecture.
    pub arch: String,
}
