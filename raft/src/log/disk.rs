//! Free disk space.

use std::io;
use std::path::Path;

use hydrascale_admin::FreeSpace;

/// Reads the free space of the file system that contains `path`.
///
/// # Errors
/// The path does not exist.
pub fn free_space(path: &Path) -> io::Result<FreeSpace> {
    let found = rustix::fs::statvfs(path)?;
    Ok(FreeSpace {
        available: found.f_bavail.saturating_mul(found.f_frsize),
        total: found.f_blocks.saturating_mul(found.f_frsize),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_directory_has_a_size_and_a_missing_one_is_an_error() {
        assert!(free_space(Path::new("/")).unwrap().total > 0);
        assert!(free_space(Path::new("/no such directory")).is_err());
    }
}
