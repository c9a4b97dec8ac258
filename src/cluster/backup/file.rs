//! File that gets its final name only when it is complete.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// File that is written under a temporary name next to its final one, readable by its owner only.
/// Removed if it is dropped before [`Self::finish`].
pub struct AtomicFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    finished: bool,
}

impl AtomicFile {
    /// Creates the temporary file for `path`; an existing file at `path` stays until
    /// [`Self::finish`].
    ///
    /// # Errors
    /// The directory is not writable, or another process writes the same file.
    pub fn create(path: &Path) -> io::Result<Self> {
        let mut name = OsString::from(PREFIX);
        name.push(path.file_name().ok_or(io::ErrorKind::IsADirectory)?);
        name.push(SUFFIX);
        let temporary = path.with_file_name(name);
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&temporary)?;
        file.try_lock().map_err(|_| {
            io::Error::new(io::ErrorKind::ResourceBusy, "another process is writing it")
        })?;
        file.set_len(0)?;
        Ok(Self { file, temporary, path: path.to_owned(), finished: false })
    }

    /// Returns the final name of the unfinished file `name`; `None` for other files.
    pub fn final_name(name: &str) -> Option<&str> {
        name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)
    }

    /// Opens the written data for reading, from its beginning.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn reopen(&self) -> io::Result<File> {
        File::open(&self.temporary)
    }

    /// Syncs the file to disk and renames it to its final name.
    ///
    /// # Errors
    /// The disk failed. The final name then has no file, or still the previous one.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.path)?;
        self.finished = true;
        let dir = self.path.parent().filter(|path| *path != Path::new(""));
        File::open(dir.unwrap_or_else(|| Path::new(".")))?.sync_all()
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next backup with the same name reuses the file.
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

/// Prefix and suffix of the name of an unfinished file.
const PREFIX: &str = ".";
const SUFFIX: &str = ".partial";

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_has_its_name_once_it_is_whole_and_is_its_owners_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("b");
        let mut broken_off = AtomicFile::create(&path).unwrap();
        broken_off.write_all(b"half").unwrap();
        assert!(!path.exists());
        let busy = AtomicFile::create(&path).map(drop).unwrap_err();
        assert_eq!(busy.kind(), io::ErrorKind::ResourceBusy);
        drop(broken_off);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

        let mut whole = AtomicFile::create(&path).unwrap();
        whole.write_all(b"whole").unwrap();
        whole.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"whole");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
