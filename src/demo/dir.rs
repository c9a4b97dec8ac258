//! Directory of the demo.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use tempfile::TempDir;

/// Access for the owner only: the directory contains keys.
const PRIVATE: u32 = 0o700;

/// Directory with the data of all replicas. A given directory is kept, a temporary one is removed.
pub(super) struct DemoDir {
    pub(super) path: PathBuf,
    /// Removes the directory when dropped.
    _temporary: Option<TempDir>,
}

impl DemoDir {
    /// Creates the directory `given`, or a temporary one. An existing directory must be private or
    /// empty.
    pub(super) fn create(given: Option<&Path>) -> anyhow::Result<Self> {
        let Some(given) = given else {
            let temporary = tempfile::Builder::new()
                .prefix("hydrascale-demo-")
                .permissions(Permissions::from_mode(PRIVATE))
                .tempdir()
                .context("cannot create a temporary directory")?;
            return Ok(Self {
                path: temporary.path().canonicalize()?,
                _temporary: Some(temporary),
            });
        };
        let unusable = || format!("cannot use the directory {}", given.display());
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(PRIVATE);
        builder.create(given).with_context(unusable)?;
        make_private(given).with_context(unusable)?;
        Ok(Self { path: given.canonicalize()?, _temporary: None })
    }
}

/// Removes the access of other users from an empty directory. Other programs may need their access
/// to one that is not empty.
fn make_private(dir: &Path) -> anyhow::Result<()> {
    let mode = fs::metadata(dir)?.permissions().mode() & 0o777;
    if mode & !PRIVATE == 0 {
        return Ok(());
    }
    if fs::read_dir(dir)?.next().is_some() {
        bail!(
            "other users can access it (mode {mode:o}), but the demo stores keys in it: run \
             `chmod 700 {}`, or choose a new directory",
            dir.display()
        );
    }
    Ok(fs::set_permissions(dir, Permissions::from_mode(PRIVATE))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(dir: &Path) -> u32 {
        dir.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn the_temporary_directory_is_private_and_removed_with_the_demo() {
        let (one, two) = (DemoDir::create(None).unwrap(), DemoDir::create(None).unwrap());
        assert_ne!(one.path, two.path);
        assert_eq!(mode(&one.path), PRIVATE);
        let path = one.path.clone();
        drop(one);
        assert!(!path.exists());
    }

    #[test]
    fn a_given_directory_is_kept() {
        let parent = tempfile::tempdir().unwrap();
        let given = parent.path().join("demo");
        drop(DemoDir::create(Some(&given)).unwrap());
        assert_eq!(mode(&given), PRIVATE);
    }

    #[test]
    fn keys_are_never_stored_in_a_directory_that_other_users_can_access() {
        let given = tempfile::tempdir().unwrap();
        let shared = || fs::set_permissions(given.path(), Permissions::from_mode(0o755)).unwrap();
        shared();
        DemoDir::create(Some(given.path())).unwrap();
        assert_eq!(mode(given.path()), PRIVATE);

        shared();
        fs::write(given.path().join("file"), "").unwrap();
        let error = DemoDir::create(Some(given.path())).err().unwrap();
        let text = format!("{error:#}");
        assert!(text.contains("mode 755") && text.contains("chmod 700"), "{text}");
        assert_eq!(mode(given.path()), 0o755);
    }
}
