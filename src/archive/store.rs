//! Durable objects by their keys, in a bucket or on the disks of the replicas. An object never
//! changes, so writing or deleting it twice is harmless.

mod disk;
mod replicas;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_backups::ArchiveBucket;
use parking_lot::Mutex;

use self::disk::Disk;
pub use self::replicas::Peers;
use self::replicas::Replicas;
use crate::Error;
use crate::key::Key;

/// Size that each object counts in addition, for its block and its entry in the index.
pub(crate) const OBJECT_OVERHEAD: u64 = 4096;

/// Place of the archive.
pub struct Store {
    place: Place,
    pub(crate) bytes_max: u64,
}

enum Place {
    Bucket {
        bucket: ArchiveBucket,
        /// As of the last sweep, plus the writes of this replica.
        sizes: Mutex<Sizes>,
        /// Directory from the time before the bucket, whose objects move there.
        former: Option<Box<Disk>>,
    },
    Disks(Replicas),
}

/// Keys and sizes of objects.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) objects: BTreeMap<String, u64>,
    /// True if so many replicas did not answer that objects may be missing.
    pub(crate) is_partial: bool,
}

/// Bytes of each tailnet, and of all.
#[derive(Default)]
struct Sizes {
    by_tailnet: BTreeMap<String, u64>,
    total: u64,
}

impl Sizes {
    fn add(&mut self, key: &str, size: u64) {
        *self.by_tailnet.entry(Key::of(key).tailnet.to_owned()).or_default() +=
            size + OBJECT_OVERHEAD;
        self.total += size + OBJECT_OVERHEAD;
    }

    fn remove(&mut self, key: &str, size: u64) {
        if let Some(bytes) = self.by_tailnet.get_mut(Key::of(key).tailnet) {
            *bytes = bytes.saturating_sub(size + OBJECT_OVERHEAD);
        }
        self.total = self.total.saturating_sub(size + OBJECT_OVERHEAD);
    }

    fn of(&self, tailnet: &str) -> [u64; 2] {
        [self.by_tailnet.get(tailnet).copied().unwrap_or(0), self.total]
    }
}

impl Store {
    /// Keeps the objects in a bucket, and moves those of a former directory there.
    pub fn in_bucket(bucket: ArchiveBucket, former_dir: Option<PathBuf>, bytes_max: u64) -> Self {
        let former = former_dir.map(|dir| Box::new(Disk::new(dir, 0)));
        Self { place: Place::Bucket { bucket, sizes: Mutex::default(), former }, bytes_max }
    }

    /// Keeps the objects in a directory of each replica.
    pub fn on_disks(dir: PathBuf, peers: Arc<dyn Peers>, bytes_max: u64) -> Self {
        Self { place: Place::Disks(Replicas::new(Disk::new(dir, bytes_max), peers)), bytes_max }
    }

    pub(crate) async fn answer(&self, question: Bytes) -> Bytes {
        match &self.place {
            Place::Bucket { .. } => {
                replicas::refusal("it has archive.url set, and this one has not")
            }
            Place::Disks(replicas) => replicas.answer(question).await,
        }
    }

    pub(crate) const fn is_bucket(&self) -> bool {
        matches!(self.place, Place::Bucket { .. })
    }

    /// Returns once the object survives the loss of any one replica.
    pub(crate) async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        match &self.place {
            Place::Bucket { bucket, sizes, .. } => {
                let size = bytes.len() as u64;
                bucket.put(key, bytes).await?;
                sizes.lock().add(key, size);
                Ok(())
            }
            Place::Disks(replicas) => replicas.put(key, bytes).await,
        }
    }

    /// Returns the first copy that `open` accepts; `None` if there is no copy.
    pub(crate) async fn get<T>(
        &self,
        key: &str,
        open: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        match &self.place {
            Place::Bucket { bucket, .. } => {
                let opened = bucket.get(key).await?.map(|bytes| open(&bytes));
                opened.map(|copy| copy.ok_or_else(|| Error::Damaged(key.to_owned()))).transpose()
            }
            Place::Disks(replicas) => replicas.get(key, open).await,
        }
    }

    /// Lists everything below a directory.
    pub(crate) async fn list(&self, dir: &str) -> Result<Listing, Error> {
        match &self.place {
            Place::Bucket { bucket, .. } => Ok(Listing {
                objects: BTreeMap::from_iter(bucket.list(dir).await?),
                is_partial: false,
            }),
            Place::Disks(replicas) => replicas.list(dir).await,
        }
    }

    /// Deletes an object. A replica that is down keeps it, and later copies it back to the others.
    pub(crate) async fn delete(&self, key: &str, size: u64) -> Result<(), Error> {
        match &self.place {
            Place::Bucket { bucket, sizes, .. } => {
                bucket.delete(key).await?;
                sizes.lock().remove(key, size);
                Ok(())
            }
            Place::Disks(replicas) => replicas.delete(key).await,
        }
    }

    /// Returns the bytes of one tailnet, and of all.
    pub(crate) async fn used(&self, tailnet: &str) -> Result<[u64; 2], Error> {
        match &self.place {
            Place::Bucket { sizes, .. } => Ok(sizes.lock().of(tailnet)),
            Place::Disks(replicas) => replicas.own.used(tailnet).await,
        }
    }

    /// Lists what this replica looks after: its own disk, or the bucket, whose size it then knows.
    pub(crate) async fn inventory(&self, dir: &str) -> Result<Vec<(String, u64)>, Error> {
        match &self.place {
            Place::Bucket { bucket, sizes, .. } => {
                let objects = bucket.list(dir).await?;
                let mut counted = Sizes::default();
                objects.iter().for_each(|(key, size)| counted.add(key, *size));
                *sizes.lock() = counted;
                Ok(objects)
            }
            Place::Disks(replicas) => replicas.own.list(dir, "", usize::MAX).await,
        }
    }

    /// Deletes an object of the [`Self::inventory`].
    pub(crate) async fn discard(&self, key: &str, size: u64) -> Result<(), Error> {
        match &self.place {
            Place::Bucket { .. } => self.delete(key, size).await,
            Place::Disks(replicas) => replicas.own.delete(key).await,
        }
    }

    /// Returns the objects that [`Self::fetch`] must copy to where they belong.
    pub(crate) async fn misplaced(&self, dir: &str) -> Result<Vec<String>, Error> {
        match &self.place {
            Place::Bucket { former: None, .. } => Ok(Vec::new()),
            Place::Bucket { former: Some(disk), .. } => {
                Ok(disk.list(dir, "", usize::MAX).await?.into_iter().map(|(key, _)| key).collect())
            }
            Place::Disks(replicas) => replicas.missing(dir).await,
        }
    }

    /// Copies an object from other replicas to this one, or from the former directory to the bucket.
    pub(crate) async fn fetch(
        &self,
        key: &str,
        is_authentic: impl Fn(&[u8]) -> bool,
    ) -> Result<(), Error> {
        match &self.place {
            Place::Bucket { former: None, .. } => Ok(()),
            Place::Bucket { former: Some(disk), .. } => {
                if let Some(bytes) = disk.get(key).await?.filter(|bytes| is_authentic(bytes)) {
                    self.put(key, bytes).await?;
                }
                disk.delete(key).await
            }
            Place::Disks(replicas) => {
                let copy = replicas
                    .get(key, |bytes| is_authentic(bytes).then(|| Bytes::copy_from_slice(bytes)));
                match copy.await {
                    Ok(Some(bytes)) => replicas.own.put(key, bytes).await,
                    Ok(None) | Err(Error::Damaged(_)) => Ok(()),
                    Err(error) => Err(error),
                }
            }
        }
    }
}
