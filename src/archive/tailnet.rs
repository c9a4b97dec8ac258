//! The part of the archive that belongs to one tailnet: its keys, its encryption and its quota.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_cluster::secrets::encryption::{decrypt, encrypt};
use hydrascale_peer_proto::archive::v1::{Block, Segment};
use hydrascale_proto::state::v1::Quota;
use hydrascale_state::{RunningTime, State};
use hydrascale_types::{MachinePrivateKey, Timestamp};
use parking_lot::Mutex;
use prost::Message as _;

use crate::store::{Listing, Store};
use crate::{Archive, Error, key, segment};

/// Number of objects that one task reads or deletes at a time. Most are small, so the round trips
/// take the time.
pub(crate) const REQUESTS_MAX: usize = 16;
/// Number of times that a directory is read again because its objects were merged meanwhile.
const ATTEMPTS_MAX: usize = 5;

/// Keys and sizes of objects.
pub(crate) type Objects = BTreeMap<String, u64>;

/// Access to the objects of one tailnet, for one request or one round of maintenance.
pub struct TailnetArchive {
    archive: Archive,
    pub(crate) state: Arc<State>,
    pub(crate) now: Timestamp,
    /// Time before which records are due for deletion.
    pub(crate) cutoff: Option<Timestamp>,
    noise_key: MachinePrivateKey,
    cluster_dir: String,
    name: String,
    /// Reasons why a read may have missed something.
    warnings: Mutex<BTreeSet<String>>,
}

impl Archive {
    /// Opens the part of the tailnet to which `state` belongs.
    ///
    /// # Errors
    /// This replica lacks the key.
    pub fn open(
        &self,
        state: Arc<State>,
        running_time: &RunningTime,
        now: Timestamp,
    ) -> Result<TailnetArchive, Error> {
        let noise_key = self.noise_key()?;
        Ok(TailnetArchive {
            archive: self.clone(),
            cluster_dir: key::cluster_dir(&noise_key),
            name: key::tailnet_name(&state),
            cutoff: running_time.cutoff(age_max(&state)),
            warnings: Mutex::default(),
            noise_key,
            state,
            now,
        })
    }
}

pub(crate) const NEARLY_FULL: &str =
    "has used 90 % of its room or more; while it is full, it refuses new records";

pub(crate) fn age_max(state: &State) -> Duration {
    state.settings().map_or(Duration::MAX, |settings| settings.archive_age_max)
}

/// The key is authenticated with the object, which is therefore useless under another key.
pub(crate) fn open_object(
    noise_key: &MachinePrivateKey,
    key: &str,
    stored: &[u8],
) -> Option<Bytes> {
    decrypt(noise_key, key, stored).ok().map(|mut content| std::mem::take(&mut *content).into())
}

impl TailnetArchive {
    pub(crate) fn store(&self) -> &Store {
        self.archive.store()
    }

    pub(crate) fn dir(&self, kind: &str) -> String {
        format!("{}/{kind}/{}", self.cluster_dir, self.name)
    }

    /// Returns the bytes that this tailnet uses, and those that it can use. Additional tailnets leave
    /// the last quarter of the archive to the first.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub async fn room(&self) -> Result<[u64; 2], Error> {
        let [own, all] = self.store().used(&self.name).await?;
        let total = self.store().bytes_max;
        let shared = if self.state.is_first() { total } else { total / 4 * 3 };
        Ok([own, shared.saturating_sub(all.saturating_sub(own)).min(self.quota())])
    }

    /// Returns the most that this tailnet can use.
    pub(crate) fn quota(&self) -> u64 {
        self.state.quota(Quota::ArchiveBytes).unwrap_or(u64::MAX).min(self.store().bytes_max)
    }

    /// Adds a warning if uploads are refused, or will be soon.
    pub(crate) async fn warn_if_full(&self) {
        if self.room().await.is_ok_and(|[used, max]| used >= max / 10 * 9) {
            let remedy = "lower the setting archive.max_age, or ask the operator for more room";
            self.warnings.lock().insert(format!("the archive {NEARLY_FULL}: {remedy}"));
        }
    }

    pub(crate) async fn check_room(&self, bytes: u64) -> Result<(), Error> {
        let [used, max] = self.room().await?;
        if used + bytes > max { Err(Error::Quota(max)) } else { Ok(()) }
    }

    pub(crate) async fn put(&self, key: &str, content: &[u8]) -> Result<(), Error> {
        let result = self.store().put(key, encrypt(&self.noise_key, key, content)?.into()).await;
        *self.archive.0.write_failure.lock() = result.as_ref().err().map(ToString::to_string);
        result
    }

    /// Writes blocks to new objects in a directory.
    pub(crate) async fn put_blocks(&self, dir: &str, blocks: Vec<Block>) -> Result<(), Error> {
        for segment in segment::pack(blocks) {
            self.put(&key::new_key(dir, self.now), &segment.encode_to_vec()).await?;
        }
        Ok(())
    }

    pub(crate) async fn get(&self, key: &str) -> Result<Option<Bytes>, Error> {
        self.store().get(key, |stored| open_object(&self.noise_key, key, stored)).await
    }

    pub(crate) async fn list(&self, dir: &str) -> Result<Objects, Error> {
        let Listing { objects, is_partial } = self.store().list(dir).await?;
        if is_partial {
            self.warn("several replicas do not respond, so records may be missing".to_owned());
        }
        Ok(objects)
    }

    pub(crate) async fn delete(&self, objects: Objects) -> Result<(), Error> {
        let delete =
            |(key, size): (String, u64)| async move { self.store().delete(&key, size).await };
        stream::iter(objects).map(delete).buffer_unordered(REQUESTS_MAX).try_collect().await
    }

    /// Returns the blocks of the objects that still exist. A damaged one is a warning.
    pub(crate) async fn read(&self, objects: Objects) -> Result<Read, Error> {
        let get = |(key, size): (String, u64)| async move { (self.get(&key).await, key, size) };
        let mut reads = stream::iter(objects).map(get).buffered(REQUESTS_MAX);
        let mut read = Read::default();
        while let Some((content, key, size)) = reads.next().await {
            match content {
                Ok(Some(content)) => {
                    read.blocks
                        .extend(Segment::decode(content).map_err(std::io::Error::from)?.blocks);
                    read.objects.insert(key, size);
                }
                Ok(None) => read.has_missed = true,
                Err(damage @ Error::Damaged(_)) => self.warn(damage.to_string()),
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }

    /// Returns all blocks below a directory that has been listed, even while its objects are merged.
    pub(crate) async fn read_dir(
        &self,
        dir: &str,
        mut objects: Objects,
    ) -> Result<Vec<Block>, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let read = self.read(objects).await?;
            if !read.has_missed {
                return Ok(read.blocks);
            }
            objects = self.list(dir).await?;
        }
        Err(Error::Changed)
    }

    /// Returns the blocks that await compaction. A query reads them before it lists anything else,
    /// and so finds there whatever has left the inbox.
    pub(crate) async fn inbox(&self) -> Result<Vec<Block>, Error> {
        Ok(self.read(self.list(&self.dir(key::INBOX)).await?).await?.blocks)
    }

    pub(crate) fn warn(&self, text: String) {
        self.warnings.lock().insert(text);
    }

    /// Returns the reasons why the reads so far may have missed records.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().iter().cloned().collect()
    }
}

/// Objects that were read, and their blocks.
#[derive(Default)]
pub(crate) struct Read {
    pub(crate) objects: Objects,
    pub(crate) blocks: Vec<Block>,
    /// True if an object no longer exists.
    pub(crate) has_missed: bool,
}

/// Groups objects by their directories.
pub(crate) fn by_dir(objects: Objects) -> BTreeMap<String, Objects> {
    let mut dirs: BTreeMap<String, Objects> = BTreeMap::new();
    for (key, size) in objects {
        dirs.entry(key::dir_of(&key).to_owned()).or_default().insert(key, size);
    }
    dirs
}
