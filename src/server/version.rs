//! Version of this program.

use hydrascale_net::version::{ToolchainInfo, VersionInfo};

/// Returns the version of this program, for `/version` and `hydrascale version`.
pub fn version() -> VersionInfo {
    VersionInfo {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        toolchain: ToolchainInfo {
            os: std::env::consts::OS.to_owned(),
            arch: std::env::consts::ARCH.to_owned(),
            ..ToolchainInfo::default()
        },
        ..VersionInfo::default()
    }
}
