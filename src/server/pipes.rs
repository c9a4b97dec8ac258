//! Guard for optional files, which must not block the start.

use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// Fails for a named pipe, because opening one waits for a writer. Leaves other errors to the
/// reader of the file. Blocks.
pub(crate) fn refuse_pipe(path: &Path) -> io::Result<()> {
    if path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo()) {
        return Err(io::Error::other("it is a named pipe; use a regular file"));
    }
    Ok(())
}
