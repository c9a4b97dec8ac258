//! Backup files in a directory. All functions block.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

use hydrascale_cluster::backup::AtomicFile;
use rustix::fs::{Advice, fadvise};

use crate::location::{Entry, Listing};
use crate::name::Owner;
use crate::{Error, Name};

/// Lists the backups. A directory that does not exist yet has none.
pub(crate) fn list(directory: &Path) -> io::Result<Listing> {
    let mut listing = Listing::new();
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(listing),
        entries => entries?,
    };
    for entry in entries {
        let file = entry?;
        if let Some(name) = file.file_name().to_str().and_then(Name::parse) {
            let (size, modified) =
                file.metadata().map_or((0, None), |about| (about.len(), about.modified().ok()));
            listing.insert(name, Entry { size, version: format!("{modified:?}") });
        }
    }
    Ok(listing)
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(Error::NotFound),
        opened => opened.map_err(Error::Unreadable)?,
    };
    // The page cache hides the content of the disk. A failure only weakens the check.
    let _ = fadvise(&file, 0, None, Advice::DontNeed);
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(Error::Unreadable)?;
    Ok(bytes)
}

pub(crate) fn write(directory: &Path, owner: &Owner, name: &Name, bytes: &[u8]) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    remove_partial(directory, owner)?;
    let mut file = AtomicFile::create(&directory.join(name.to_string()))?;
    file.write_all(bytes)?;
    file.finish()
}

/// Removes partial files of attempts that were killed; running attempts hold a lock on theirs.
fn remove_partial(directory: &Path, owner: &Owner) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let partial = entry?.file_name();
        if let Some(name) = partial.to_str().and_then(AtomicFile::final_name).and_then(Name::parse)
            && owner.wrote_file(&name)
        {
            // Locks the partial file and removes it on drop.
            drop(AtomicFile::create(&directory.join(name.to_string())));
        }
    }
    Ok(())
}
