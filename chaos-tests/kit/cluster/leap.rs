//! Leaps of the monotonic clock of a replica, as a faulty hypervisor causes them.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;

use super::preload;

/// Offset of the monotonic clock of one replica.
pub struct Leap {
    /// Library that the replica must preload.
    pub(super) library: PathBuf,
    /// File with the offset, which the library finds in `LEAP_FILE`.
    pub(super) file: PathBuf,
}

impl Leap {
    /// Compiles the library in the directory of a replica.
    pub(super) fn prepare(dir: &Path) -> Result<Self> {
        let library = preload::compile(dir, "leap", include_str!("leap.c"))?;
        let file = dir.join("leap");
        fs::write(&file, 0_u64.to_ne_bytes())?;
        Ok(Self { library, file })
    }

    /// Sets the clock ahead of the system's by the whole seconds of `offset`, at once.
    pub fn set(&self, offset: Duration) -> Result<()> {
        // The replica has mapped the file, so it must not be truncated.
        let mut file = File::options().write(true).open(&self.file)?;
        Ok(file.write_all(&offset.as_secs().to_ne_bytes())?)
    }
}
