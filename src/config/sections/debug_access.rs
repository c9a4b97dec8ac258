//! Further callers of the debug pages, from the environment variables that headscale reads.

use std::net::IpAddr;
use std::path::PathBuf;

use ipnet::IpNet;

use crate::reader::Reader;

/// Access to the debug pages, beside that from loopback and tailnet addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DebugAccess {
    /// Allowed networks (`TS_ALLOW_DEBUG_IP`, `TS_DEBUG_TRUSTED_CIDRS`).
    pub networks: Vec<IpNet>,
    /// File with the value of `?debugkey=` (`TS_DEBUG_KEY_PATH`).
    pub key_path: Option<PathBuf>,
}

impl DebugAccess {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let environment = reader.environment();
        let mut networks = Vec::new();
        for name in ["TS_ALLOW_DEBUG_IP", "TS_DEBUG_TRUSTED_CIDRS"] {
            let list = environment.variable(name).unwrap_or_default();
            for text in list.split_terminator(',').map(str::trim) {
                match text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
                    Ok(network) => networks.push(network),
                    Err(_) => reader.notice(format!(
                        "{name}: {text:?} is ignored: must be an address or a network"
                    )),
                }
            }
        }
        let key_path = environment.variable("TS_DEBUG_KEY_PATH").map(PathBuf::from);
        Self { networks, key_path }
    }
}
