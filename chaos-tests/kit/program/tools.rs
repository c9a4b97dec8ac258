//! Reader of `tools.toml`, the table from which `.ci/tools` installs the outside tools.
//!
//! The table is part of the executable, so an invalid table or an unknown name is a bug and panics.

use std::{
    collections::BTreeMap,
    env,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use serde::Deserialize;

static TABLE: LazyLock<BTreeMap<String, Row>> = LazyLock::new(|| {
    basic_toml::from_str(include_str!("../../tools.toml")).expect("tools.toml is valid")
});

/// Keys of a row that determine its path. `tools.toml` describes them.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Row {
    source: String,
    version: String,
    path: String,
    like: Option<String>,
    older: Vec<Self>,
}

/// Returns the path of the tool `NAME` or `NAME@VERSION`, which may not exist.
pub(super) fn path(name: &str, clients: &Path) -> PathBuf {
    let (row, _) = select(name);
    if row.source != "debian" {
        return clients.join(row.path.replace("{version}", version(name)));
    }
    let found = match row.path.split_once("/*/") {
        Some((parent, rest)) => in_any_dir(parent, rest),
        None => in_path(&row.path),
    };
    found.unwrap_or_else(|| PathBuf::from(&row.path))
}

/// Returns the version of the tool `NAME` or `NAME@VERSION`.
pub(super) fn version(name: &str) -> &str {
    let (row, selected) = select(name);
    let row = row.like.as_ref().map_or(row, |other| &TABLE[other]);
    match selected {
        None => &row.version,
        Some("oldest") => &row.older.first().unwrap_or(row).version,
        Some(version) => version,
    }
}

fn select(name: &str) -> (&'static Row, Option<&str>) {
    match name.split_once('@') {
        Some((name, version)) => (&TABLE[name], Some(version)),
        None => (&TABLE[name], None),
    }
}

fn in_any_dir(parent: &str, rest: &str) -> Option<PathBuf> {
    let dirs = Path::new(parent).read_dir().ok()?.flatten();
    let paths = dirs.map(|dir| dir.path().join(rest));
    paths.filter(|path| path.exists()).max()
}

fn in_path(command: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .chain([PathBuf::from("/usr/sbin")])
        .map(|dir| dir.join(command))
        .find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_the_selected_or_inherited_version() {
        let path = |name| path(name, Path::new("/mnt")).display().to_string();
        let Row { version, older, .. } = &TABLE["tailscale"];
        let oldest = &older[0].version;
        assert_eq!(path("tailscale"), format!("/mnt/tailscale-{version}"));
        assert_eq!(path("tailscale@oldest"), format!("/mnt/tailscale-{oldest}"));
        assert_eq!(path("tailscale@1.2.3"), "/mnt/tailscale-1.2.3");
        assert_eq!(path("derper"), format!("/mnt/derper-{version}/derper"));
        assert_eq!(path("python"), "/usr/bin/python3");
    }
}
