//! The bucket of the archive. It uses the client of backups, and knows nothing about its objects.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStoreExt as _, PutPayload};

use crate::bucket::{Bucket, Store, mark_missing};
use crate::transport::{Content, read_at_most};
use crate::{Error, Variables};

/// End of every key of the archive. Other objects are not listed.
pub const ARCHIVE_SUFFIX: &str = ".enc";
/// Size limit of a download; a replica writes less than half as much.
const OBJECT_BYTES_MAX: usize = 16 << 20;

/// Objects under a prefix, by their keys without that prefix.
pub struct ArchiveBucket(Result<Bucket, Arc<Error>>);

impl ArchiveBucket {
    /// Opens `s3://BUCKET/PREFIX` without sending a request. Reads files. An invalid variable fails each
    /// request, instead of the start of a replica.
    pub fn new(url: &str, variables: &Variables) -> Self {
        Self(Bucket::of(Content::Archive, url, variables).map_err(Arc::new))
    }

    /// Returns the reason why no request can succeed.
    pub fn mistake(&self) -> Option<&Error> {
        self.0.as_ref().err().map(Arc::as_ref)
    }

    /// Returns an empty bucket in the memory of this process.
    pub fn in_memory() -> Self {
        Self(Ok(Bucket::with_parts("memory", Path::default(), Arc::new(InMemory::new()))))
    }

    /// Stores an object.
    ///
    /// # Errors
    /// The request fails.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let (path, payload) = (&self.path(key)?, &PutPayload::from(bytes));
        self.bucket()?
            .send(|store| async move { store.put(path, payload.clone()).await })
            .await
            .map(drop)
    }

    /// Returns an object; `None` if it does not exist.
    ///
    /// # Errors
    /// The request fails.
    pub async fn get(&self, key: &str) -> Result<Option<Bytes>, Error> {
        let path = &self.path(key)?;
        let response = self.bucket()?.send(|store| async move { store.get(path).await }).await;
        let response = match response.map_err(mark_missing) {
            Err(Error::NotFound) => return Ok(None),
            other => other?,
        };
        let bytes = read_at_most(response.into_stream(), OBJECT_BYTES_MAX).await?;
        Ok(Some(bytes.ok_or(Error::TooLarge)?.into()))
    }

    /// Returns the keys and sizes of all objects below a directory.
    ///
    /// # Errors
    /// A request fails.
    pub async fn list(&self, dir: &str) -> Result<Vec<(String, u64)>, Error> {
        let path = &self.path(dir)?;
        let prefix = &self.bucket()?.prefix;
        let objects =
            self.bucket()?.send(|store: Store| store.list(Some(path)).try_collect::<Vec<_>>());
        let relative = objects.await?.into_iter().filter_map(|object| {
            let key = Path::from_iter(object.location.prefix_match(prefix)?);
            Some((key.to_string(), object.size))
        });
        Ok(relative.collect())
    }

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    /// The request fails.
    pub async fn delete(&self, key: &str) -> Result<(), Error> {
        self.bucket()?.delete_path(&self.path(key)?).await
    }

    fn bucket(&self) -> Result<&Bucket, Error> {
        self.0.as_ref().map_err(|error| io::Error::other(Arc::clone(error)).into())
    }

    fn path(&self, key: &str) -> Result<Path, Error> {
        Ok(Path::from_iter(self.bucket()?.prefix.parts().chain(Path::from(key).parts())))
    }
}
