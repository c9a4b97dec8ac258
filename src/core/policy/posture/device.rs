//! Posture attributes of a node, from its Hostinfo.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use hydrascale_state::HostinfoSummary;

use super::Literal;

/// Hostinfo of a node; two values are equal if no posture can distinguish them.
#[derive(Clone, Debug)]
pub(crate) struct Device(Arc<HostinfoSummary>);

/// Hostinfo of all nodes if the policy does not use postures: each node then costs one pointer.
static UNKNOWN: LazyLock<Arc<HostinfoSummary>> = LazyLock::new(Arc::default);

impl Default for Device {
    fn default() -> Self {
        Self(Arc::clone(&UNKNOWN))
    }
}

impl Device {
    pub(crate) fn of(hostinfo: &Arc<HostinfoSummary>) -> Self {
        Self(Arc::clone(hostinfo))
    }

    fn users(&self) -> (&str, &str, &str, bool, Option<bool>) {
        let info = &*self.0;
        (&info.os, &info.os_version, &info.ipn_version, info.allows_update, info.state_encrypted)
    }

    /// Returns the value of an attribute; `None` if it is not set.
    pub(crate) fn attribute(&self, name: &str) -> Option<Literal> {
        let info = &*self.0;
        let text = |text: &str| (!text.is_empty()).then(|| Literal::Text(text.to_owned()));
        match name {
            // Clients report `macOS`, postures use `macos`.
            "node:os" => text(&info.os.to_lowercase()),
            "node:osVersion" => text(&info.os_version),
            "node:tsVersion" => text(short(&info.ipn_version)),
            "node:tsReleaseTrack" => text(track(&info.ipn_version)),
            "node:tsAutoUpdate" => Some(Literal::Bool(info.allows_update)),
            "node:tsStateEncrypted" => info.state_encrypted.map(Literal::Bool),
            _ => None,
        }
    }
}

impl PartialEq for Device {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.users() == other.users()
    }
}

impl Eq for Device {}

impl PartialOrd for Device {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Device {
    fn cmp(&self, other: &Self) -> Ordering {
        self.users().cmp(&other.users())
    }
}

/// Returns a client version without the commits that it was built from.
fn short(version: &str) -> &str {
    version.split(['-', ' ']).next().unwrap_or_default()
}

/// Returns the release track of a client version. Odd minor versions are built from Tailscale's
/// main branch.
fn track(version: &str) -> &'static str {
    let minor = short(version).split('.').nth(1);
    match minor.and_then(|minor| minor.parse::<u32>().ok()) {
        Some(minor) if minor.is_multiple_of(2) => "stable",
        Some(_) => "unstable",
        None => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_come_from_hostinfo() {
        let device = Device::of(&Arc::new(HostinfoSummary {
            os: "macOS".into(),
            os_version: "13.4.0".into(),
            ipn_version: "1.85.2-t0a1b2c3d4-g5e6f7a8b9".into(),
            ..HostinfoSummary::default()
        }));
        let shown = |name: &str| match device.attribute(name) {
            Some(Literal::Text(text)) => text,
            Some(Literal::Bool(flag)) => flag.to_string(),
            Some(Literal::Number(_)) | None => String::new(),
        };
        assert_eq!(shown("node:os"), "macos");
        assert_eq!(shown("node:osVersion"), "13.4.0");
        assert_eq!(shown("node:tsVersion"), "1.85.2");
        assert_eq!(shown("node:tsReleaseTrack"), "unstable");
        assert_eq!(shown("node:tsAutoUpdate"), "false");
        assert_eq!(shown("node:tsStateEncrypted"), "");
        assert_eq!(shown("ip:country"), "");
        assert_eq!(track("1.86.0"), "stable");
    }

    #[test]
    fn devices_are_equal_if_no_posture_can_distinguish_them() {
        let one = Device::default();
        let mut info = HostinfoSummary { hostname: "laptop".into(), ..HostinfoSummary::default() };
        assert_eq!(one, Device::of(&Arc::new(info.clone())));
        info.allows_update = true;
        assert_ne!(one, Device::of(&Arc::new(info)));
    }
}
