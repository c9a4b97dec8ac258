//! Mark of a directory into which a backup is being restored. An unfinished directory belongs to no
//! replica, and only the next restore removes what an interrupted one leaves. Other commands refuse
//! the directory: an operator who restores a backup must not get an empty cluster.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use super::{DATABASE_DIR, DataDir, IDENTITY, SNAPSHOT_DIR, TLS};
use crate::trust::files;

/// File that is present, and locked, during a restore into the directory.
const RESTORE_MARK: &str = "filling";

/// Directory into which only this process restores.
pub(crate) struct RestoreMark {
    path: PathBuf,
    /// Open file whose lock excludes other processes.
    _mark: File,
}

impl DataDir {
    /// Marks an empty directory as being restored.
    ///
    /// # Errors
    /// The directory cannot be written, or another process restores into it.
    pub(crate) fn begin_restore(&self) -> io::Result<RestoreMark> {
        let mark = File::create(self.path.join(RESTORE_MARK))?;
        lock(&mark)?;
        mark.sync_all()?;
        File::open(&self.path)?.sync_all()?;
        Ok(RestoreMark { path: self.path.clone(), _mark: mark })
    }

    /// Returns true if a restore into the directory is running or was interrupted.
    pub(crate) fn is_half_restored(&self) -> bool {
        self.path.join(RESTORE_MARK).exists()
    }

    /// Removes the mark after a complete restore.
    pub(super) fn remove_restore_mark(&self) -> io::Result<()> {
        files::remove(&self.path.join(RESTORE_MARK))
    }

    /// Removes the files of an interrupted restore.
    ///
    /// # Errors
    /// The files cannot be removed, or the restore is still running.
    pub(super) fn discard_interrupted_restore(&self) -> io::Result<()> {
        let mark = match File::open(self.path.join(RESTORE_MARK)) {
            Ok(mark) => mark,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        lock(&mark)?;
        let unfinished = RestoreMark { path: self.path.clone(), _mark: mark };
        unfinished.discard()
    }
}

impl RestoreMark {
    /// Completes the restore: removes the mark.
    ///
    /// # Errors
    /// The mark cannot be removed.
    pub(crate) fn finish(self) -> io::Result<()> {
        files::remove(&self.path.join(RESTORE_MARK))
    }

    /// Removes all restored files.
    ///
    /// # Errors
    /// A file or directory cannot be removed.
    pub(crate) fn discard(self) -> io::Result<()> {
        // The identity goes first, because a directory with an identity counts as a complete
        // replica.
        files::remove(&self.path.join(IDENTITY))?;
        for name in [DATABASE_DIR, SNAPSHOT_DIR, TLS] {
            match fs::remove_dir_all(self.path.join(name)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        self.finish()
    }
}

fn lock(mark: &File) -> io::Result<()> {
    mark.try_lock().map_err(|_| {
        let reason = "another process is restoring into this directory";
        io::Error::new(io::ErrorKind::ResourceBusy, reason)
    })
}
