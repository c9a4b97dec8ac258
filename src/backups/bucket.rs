//! Objects under one prefix of an S3-compatible bucket.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use hydrascale_config::BucketConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use tokio::time::timeout;
use url::Url;

use crate::location::{Entry, Listing};
use crate::transport::{Connector, read_at_most};
use crate::{Error, Name, RecoverySecret};

/// Time limit of a listing. Every attempt starts with one, so a hanging bucket is reported soon.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);
/// Retries of one request. The schedule repeats a failed backup anyway.
const RETRIES_MAX: usize = 3;

#[derive(Clone)]
pub(crate) struct Bucket {
    pub(crate) url: String,
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) prefix: Path,
}

impl Bucket {
    /// Creates a client without sending a request. `builder` has the endpoint and the credentials.
    pub(crate) fn new(url: &str, builder: AmazonS3Builder) -> Result<Self, Error> {
        let (bucket, prefix) = BucketConfig::split_url(url).ok_or(Error::Url)?;
        check_variables(&builder)?;
        let store = builder
            .with_bucket_name(bucket)
            .with_http_connector(Connector)
            // Only an explicit http:// endpoint uses this, and the objects are encrypted.
            .with_allow_http(true)
            // Some compatible services lack that operation.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: RETRIES_MAX, ..RetryConfig::default() })
            .build()?;
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            store: Arc::new(store),
            prefix: Path::parse(prefix).map_err(|_| Error::Url)?,
        })
    }

    pub(crate) async fn list(&self) -> Result<Listing, Error> {
        let request = self.store.list_with_delimiter(Some(&self.prefix));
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
        let response = match self.store.get(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => return Err(Error::NotFound),
            response => response?,
        };
        secret.check_size(name, response.meta.size)?;
        // A chunked body can be longer than the announced size.
        let size = usize::try_from(response.meta.size).unwrap_or(usize::MAX);
        let body = read_at_most(response.into_stream(), size).await?;
        body.map(Bytes::from).ok_or(Error::NotAuthentic)
    }

    /// Uploads an object in one request, so that an interruption leaves no parts behind.
    pub(crate) async fn write(&self, name: &Name, ciphertext: Vec<u8>) -> Result<(), Error> {
        self.store.put(&self.path(name), ciphertext.into()).await?;
        Ok(())
    }

    pub(crate) async fn delete(&self, name: &Name) -> Result<(), Error> {
        match self.store.delete(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    fn path(&self, name: &Name) -> Path {
        self.prefix.clone().join(name.to_string())
    }
}

/// Rejects the values that object_store 0.14 accepts, but panics on when it signs a request.
fn check_variables(builder: &AmazonS3Builder) -> Result<(), Error> {
    let check = |key: Key, variable, is_valid: fn(&str) -> bool, expected| {
        if builder.get_config_value(&key).is_some_and(|value| !is_valid(&value)) {
            return Err(Error::Variable { variable, expected });
        }
        Ok(())
    };
    let url = "a URL such as https://s3.example.com";
    let word = "free of spaces and line breaks";
    check(Key::Endpoint, "AWS_ENDPOINT_URL", is_http_url, url)?;
    check(Key::S3Endpoint, "AWS_ENDPOINT_URL_S3", is_http_url, url)?;
    check(Key::AccessKeyId, "AWS_ACCESS_KEY_ID", is_word, word)?;
    check(Key::Token, "AWS_SESSION_TOKEN", is_word, word)?;
    check(Key::Region, "AWS_REGION", is_region, "a name such as us-east-1")
}

fn is_http_url(text: &str) -> bool {
    text.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        && Url::parse(text).is_ok()
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_region(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    #[test]
    fn malformed_variables_are_errors_instead_of_panics() {
        for (key, value, variable) in [
            (Key::Endpoint, "s3.example.com:9000", "AWS_ENDPOINT_URL"),
            (Key::Endpoint, "", "AWS_ENDPOINT_URL"),
            (Key::AccessKeyId, "key\n", "AWS_ACCESS_KEY_ID"),
            (Key::Region, "us east", "AWS_REGION"),
        ] {
            let builder = AmazonS3Builder::new().with_config(key, value);
            let error = Bucket::new("s3://backups", builder).err().unwrap();
            assert!(error.to_string().starts_with(variable), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_hanging_bucket_is_an_error() {
        let config = ThrottleConfig {
            wait_list_with_delimiter_per_call: Duration::from_hours(1),
            ..ThrottleConfig::default()
        };
        let store = Arc::new(ThrottledStore::new(InMemory::new(), config));
        let bucket = Bucket { url: String::new(), store, prefix: Path::default() };
        assert!(matches!(bucket.list().await, Err(Error::Timeout)));
    }
}
