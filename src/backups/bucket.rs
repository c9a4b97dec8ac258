//! Objects under one prefix of an S3-compatible bucket.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_config::BucketConfig;
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::location::{Entry, Listing};
use crate::transport::{Content, read_at_most};
use crate::{Error, Failure, Name, RecoverySecret, Variables};

/// Time limit of a listing. Every attempt starts with one, so a hanging bucket is reported soon.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);
/// Retries of one request. The schedule repeats a failed backup anyway.
const RETRIES_MAX: usize = 3;

pub(crate) type Store = Arc<dyn ObjectStore>;

#[derive(Clone)]
pub(crate) struct Bucket {
    pub(crate) url: String,
    pub(crate) prefix: Path,
    content: Content,
    forms: Arc<[AmazonS3Builder]>,
    /// Index of the form that the service has last accepted, and its client.
    current: Arc<Mutex<(usize, Store)>>,
}

impl Bucket {
    /// Creates a client for backups without sending a request.
    pub(crate) fn new(url: &str, variables: &Variables) -> Result<Self, Error> {
        Self::of(Content::Backups, url, variables)
    }

    pub(crate) fn of(content: Content, url: &str, variables: &Variables) -> Result<Self, Error> {
        let (bucket, _) = BucketConfig::split_url(url).ok_or(Error::Url)?;
        let forms = variables.request_forms(bucket)?;
        let store = build(forms.first().cloned().unwrap_or_default(), content)?;
        Ok(Self { content, forms: forms.into(), ..Self::with_store(url, store)? })
    }

    pub(crate) fn with_store(url: &str, store: Store) -> Result<Self, Error> {
        let (_, prefix) = BucketConfig::split_url(url).ok_or(Error::Url)?;
        Ok(Self::with_parts(url, Path::parse(prefix).map_err(|_| Error::Url)?, store))
    }

    pub(crate) fn with_parts(url: &str, prefix: Path, store: Store) -> Self {
        Self {
            url: url.trim_end_matches('/').to_owned(),
            prefix,
            content: Content::Backups,
            forms: Arc::default(),
            current: Arc::new(Mutex::new((0, store))),
        }
    }

    pub(crate) async fn list(&self) -> Result<Listing, Error> {
        let prefix = &self.prefix;
        let request =
            self.send(|store| async move { store.list_with_delimiter(Some(prefix)).await });
        let response = timeout(LIST_TIMEOUT, request).await.map_err(|_| Error::Timeout)??;
        let backups = response.objects.into_iter().filter_map(|object| {
            let name = Name::parse(object.location.filename()?)?;
            let entry = Entry { size: object.size, version: object.e_tag.unwrap_or_default() };
            name.tag.is_some().then_some((name, entry))
        });
        Ok(backups.collect())
    }

    /// Downloads an object if its name and size are authentic.
    pub(crate) async fn read(&self, name: &Name, secret: &RecoverySecret) -> Result<Bytes, Error> {
        let path = &self.path(name);
        let response =
            self.send(|store| async move { store.get(path).await }).await.map_err(mark_missing)?;
        secret.check_size(name, response.meta.size)?;
        // A chunked body can be longer than the announced size.
        let size = usize::try_from(response.meta.size).unwrap_or(usize::MAX);
        let body = read_at_most(response.into_stream(), size).await?;
        body.map(Bytes::from).ok_or(Error::NotAuthentic)
    }

    /// Uploads an object in one request, so that an interruption leaves no parts behind.
    pub(crate) async fn write(&self, name: &Name, ciphertext: Vec<u8>) -> Result<(), Error> {
        let path = &self.path(name);
        let payload = &PutPayload::from(ciphertext);
        self.send(|store| async move { store.put(path, payload.clone()).await }).await?;
        Ok(())
    }

    pub(crate) async fn delete(&self, name: &Name) -> Result<(), Error> {
        self.delete_path(&self.path(name)).await
    }

    /// Uses only the current form: a listing has preceded, and a lock is no reason to try others.
    pub(crate) async fn delete_path(&self, path: &Path) -> Result<(), Error> {
        let (_, store) = self.current.lock().clone();
        match store.delete(path).await.map_err(|error| mark_missing(error.into())) {
            Err(Error::NotFound) => Ok(()),
            deleted => deleted,
        }
    }

    /// Sends a request. If it is refused for an unknown reason, tries its other forms.
    pub(crate) async fn send<T, F>(&self, request: impl Fn(Store) -> F) -> Result<T, Error>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let (current, store) = self.current.lock().clone();
        let first = match request(store).await.map_err(Error::from) {
            Err(Error::Bucket(failure)) if failure.is_final() && !failure.is_explained() => failure,
            result => return result,
        };
        for index in (0..self.forms.len()).filter(|index| *index != current) {
            let form = self.forms[index].clone();
            let content = self.content;
            let store = spawn_blocking(move || build(form, content)).await??;
            match request(Arc::clone(&store)).await.map_err(Error::from) {
                Err(Error::Bucket(failure)) if !failure.is_explained() => {}
                Err(error) => return Err(error),
                Ok(response) => {
                    *self.current.lock() = (index, store);
                    return Ok(response);
                }
            }
        }
        Err(Error::Bucket(first))
    }

    fn path(&self, name: &Name) -> Path {
        self.prefix.clone().join(name.to_string())
    }
}

/// Blocks, because it reads the system's certificate authorities.
fn build(form: AmazonS3Builder, content: Content) -> Result<Store, Error> {
    let store = form
        .with_http_connector(content)
        // Only an explicit http:// endpoint uses this, and backups are encrypted.
        .with_allow_http(true)
        // Some compatible services lack that operation.
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig { max_retries: RETRIES_MAX, ..RetryConfig::default() })
        .build()?;
    Ok(Arc::new(store))
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        if matches!(error, object_store::Error::NotFound { .. }) {
            return Self::NotFound;
        }
        Self::Bucket(Failure::of(&error))
    }
}

/// A request in the wrong form can also get `NoSuchKey`, so this comes after the other forms.
pub(crate) fn mark_missing(error: Error) -> Error {
    let is_missing =
        matches!(&error, Error::Bucket(failure) if failure.code() == Some("NoSuchKey"));
    if is_missing { Error::NotFound } else { error }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hanging_bucket_is_an_error() {
        let config = ThrottleConfig {
            wait_list_with_delimiter_per_call: Duration::from_hours(1),
            ..ThrottleConfig::default()
        };
        let store = Arc::new(ThrottledStore::new(InMemory::new(), config));
        let bucket = Bucket::with_store("s3://backups", store).unwrap();
        assert!(matches!(bucket.list().await, Err(Error::Timeout)));
    }
}
