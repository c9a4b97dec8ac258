//! Replacement of a directory's identity and store with the identity and store of another
//! directory.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{DATABASE_DIR, DataDir, IDENTITY, SNAPSHOT_DIR, TLS};
use crate::trust::files;

/// Files and directories of one replica; the identity comes first.
const PARTS: [&str; 4] = [IDENTITY, TLS, SNAPSHOT_DIR, DATABASE_DIR];

/// File in the new directory that contains the name of the directory to which the old store is
/// moved.
const KEPT_AS: &str = "kept-as";

impl DataDir {
    /// Creates the directory, accessible by its owner only.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub(crate) fn create(&self) -> io::Result<()> {
        files::create_private(&self.path)
    }

    /// Records durably the name of the directory to which the old store is moved by
    /// [`Self::exchange`].
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn keep_as(&self, name: &str) -> io::Result<()> {
        files::write_durably(&self.path.join(KEPT_AS), name.as_bytes())
    }

    /// Returns the directory below `beside` that [`Self::keep_as`] recorded for the old store.
    ///
    /// # Errors
    /// No name was recorded, or it is not a valid directory name.
    pub(crate) fn kept_as(&self, beside: &Self) -> io::Result<PathBuf> {
        let note = self.path.join(KEPT_AS);
        let contents = fs::read_to_string(&note)?;
        let name = contents.trim();
        let is_name = Path::new(name).file_name() == Some(OsStr::new(name));
        if !is_name || PARTS.contains(&name) || beside.path.join(name) == self.path {
            let reason = format!(
                "{} does not name a directory for the old store: write the name of a new directory \
                 into it, for example lost-replica",
                note.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        Ok(beside.path.join(name))
    }

    /// Moves the identity away, as the first step of [`Self::exchange`]. Afterwards the directory
    /// belongs to no replica. A running process can still own it before, so the caller must lock
    /// it.
    ///
    /// # Errors
    /// A file or directory cannot be moved.
    pub(crate) fn move_identity(&self, new: &Self, kept: &Path) -> io::Result<()> {
        // Remove the mark of a restore first: another restore could otherwise empty the directory
        // while it has no identity.
        self.remove_restore_mark()?;
        files::create_private(kept)?;
        self.sync()?;
        self.move_away(new, kept, IDENTITY)
    }

    /// Moves the identity and store of this directory to the directory `kept`, and the identity and
    /// store of `new` to this directory; all three are on one file system. The identity is moved
    /// away first and moved in last, so that the directory has no identity in between. A repeated
    /// call completes an interrupted exchange.
    ///
    /// # Errors
    /// A file or directory cannot be moved.
    pub(crate) fn exchange(&self, new: &Self, kept: &Path) -> io::Result<()> {
        self.move_identity(new, kept)?;
        for part in PARTS {
            self.move_away(new, kept, part)?;
        }
        for part in PARTS.into_iter().rev() {
            let coming = new.path.join(part);
            if coming.exists() {
                fs::rename(&coming, self.path.join(part))?;
                self.sync()?;
            }
        }
        fs::remove_dir_all(&new.path)
    }

    fn move_away(&self, new: &Self, kept: &Path, part: &str) -> io::Result<()> {
        let old = self.path.join(part);
        // If `new` no longer contains the part, the part in this directory is already the new one.
        if new.path.join(part).exists() && old.exists() {
            fs::rename(&old, kept.join(part))?;
            File::open(kept)?.sync_all()?;
            self.sync()?;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }
}
