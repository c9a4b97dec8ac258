//! Durable writes of small private files.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use rustix::process::geteuid;

/// Creates a directory that only its owner can access; an existing directory is not changed.
pub(super) fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Writes a file atomically, see [`write_through`]. The temporary file has the extension `tmp`.
pub(super) fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    write_through(&path.with_extension("tmp"), path, content)
}

/// Writes the file `path` atomically: writes and syncs the file `temp` in the same directory,
/// renames it, and syncs the directory. The file is durable on return and readable by its owner
/// only. A file that root replaces keeps its owner, who would otherwise lose access to it.
pub(super) fn write_through(temp: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    // A crash may have left the temporary file, and its permissions are unknown.
    remove_if_exists(temp)?;
    let replaced = fs::metadata(path).ok().filter(|_| geteuid().is_root());
    let owner = replaced.map(|file| file.uid()).filter(|uid| *uid != 0);
    let written = write_new(temp, owner, content).and_then(|()| fs::rename(temp, path));
    written.inspect_err(|_| drop(fs::remove_file(temp)))?;
    sync_parent(path)
}

/// Removes a file if it exists; durable on return.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match remove_if_exists(path)? {
        true => sync_parent(path),
        false => Ok(()),
    }
}

/// Removes a file if it exists. Returns true if it did.
fn remove_if_exists(path: &Path) -> io::Result<bool> {
    match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn write_new(path: &Path, owner: Option<u32>, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    if owner.is_some() {
        fchown(&file, owner, None)?;
    }
    file.write_all(content)?;
    file.sync_all()
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        // The parent of a plain file name is the current directory.
        Some(parent) if parent.as_os_str().is_empty() => File::open(".")?.sync_all(),
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}
