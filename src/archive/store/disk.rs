//! The directory of one replica, with an index in memory. It exists only once it has an object.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use hydrascale_backups::ARCHIVE_SUFFIX;
use hydrascale_runtime::blocking::spawn_blocking;
use object_store::ObjectStoreExt as _;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::Sizes;
use crate::Error;

/// Room beyond the quota, in which a full archive is still compacted.
const HEADROOM_BYTES: u64 = 64 << 20;

pub(super) struct Disk {
    dir: PathBuf,
    bytes_max: u64,
    files: LocalFileSystem,
    index: OnceCell<Mutex<Index>>,
}

#[derive(Default)]
struct Index {
    objects: BTreeMap<String, u64>,
    sizes: Sizes,
}

impl Index {
    fn set(&mut self, key: &str, size: Option<u64>) {
        if let Some(old) = self.objects.remove(key) {
            self.sizes.remove(key, old);
        }
        if let Some(size) = size {
            self.objects.insert(key.to_owned(), size);
            self.sizes.add(key, size);
        }
    }

    /// Adds the objects below a directory, and deletes the files of interrupted writes.
    fn scan(&mut self, dir: &Path, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let key = format!("{prefix}{}", entry.file_name().display());
            if entry.file_type()?.is_dir() {
                self.scan(&entry.path(), &format!("{key}/"))?;
            } else if key.ends_with(ARCHIVE_SUFFIX) {
                self.set(&key, Some(entry.metadata()?.len()));
            } else if key.contains(&format!("{ARCHIVE_SUFFIX}#")) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

impl Disk {
    pub(super) fn new(dir: PathBuf, bytes_max: u64) -> Self {
        let files = LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true);
        Self { dir, bytes_max, files, index: OnceCell::new() }
    }

    async fn index(&self) -> Result<&Mutex<Index>, Error> {
        let load = async || {
            let dir = self.dir.clone();
            let mut index = Index::default();
            let scan = move || {
                if dir.try_exists()? {
                    index.scan(&dir, "")?;
                }
                Ok::<_, Error>(Mutex::new(index))
            };
            spawn_blocking(scan).await?
        };
        self.index.get_or_try_init(load).await
    }

    /// A key with `..` is an error, so no replica can name a file outside the directory.
    fn path(&self, key: &str) -> Result<ObjectPath, Error> {
        let invalid = |error| Error::Disk(object_store::Error::from(error));
        let dir =
            ObjectPath::from_absolute_path(std::path::absolute(&self.dir)?).map_err(invalid)?;
        Ok(dir.parts().chain(ObjectPath::parse(key).map_err(invalid)?.parts()).collect())
    }

    /// Refuses the object long before the replicated state would lack room.
    pub(super) async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let index = self.index().await?;
        let size = bytes.len() as u64;
        let parent = self.dir.parent().unwrap_or(&self.dir).to_owned();
        let space = spawn_blocking(move || hydrascale_raft::free_space(&parent)).await??;
        if space.is_scarce() {
            return Err(Error::DiskFull);
        }
        if index.lock().sizes.total + size > self.bytes_max + HEADROOM_BYTES {
            return Err(Error::Quota(self.bytes_max));
        }
        self.files.put(&self.path(key)?, bytes.into()).await?;
        index.lock().set(key, Some(size));
        Ok(())
    }

    pub(super) async fn get(&self, key: &str) -> Result<Option<Bytes>, Error> {
        let index = self.index().await?;
        match self.files.get(&self.path(key)?).await {
            Ok(object) => Ok(Some(object.bytes().await?)),
            Err(object_store::Error::NotFound { .. }) => {
                index.lock().set(key, None);
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), Error> {
        let index = self.index().await?;
        match self.files.delete(&self.path(key)?).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => index.lock().set(key, None),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Returns the objects below a directory that follow the key `after`.
    pub(super) async fn list(
        &self,
        dir: &str,
        after: &str,
        count_max: usize,
    ) -> Result<Vec<(String, u64)>, Error> {
        let prefix = format!("{dir}/");
        let index = self.index().await?.lock();
        let following =
            index.objects.range::<str, _>((Bound::Excluded(after.max(&prefix)), Bound::Unbounded));
        let within = following.take_while(|(key, _)| key.starts_with(&prefix));
        Ok(within.take(count_max).map(|(key, size)| (key.clone(), *size)).collect())
    }

    pub(super) async fn used(&self, tailnet: &str) -> Result<[u64; 2], Error> {
        Ok(self.index().await?.lock().sizes.of(tailnet))
    }
}
