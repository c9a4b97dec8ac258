//! Reader of the objects that a stream of the audit log has written to a bucket.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use object_store::ObjectStoreExt as _;
use object_store::path::Path;

use crate::bucket::{Bucket, Store};
use crate::transport::{Content, read_at_most};
use crate::{Error, Variables};

/// Size limit of an object, stored and decompressed. A stream writes about 4 MiB at most.
const OBJECT_BYTES_MAX: usize = 16 << 20;
/// Number of concurrent downloads. Most objects are small, so the round trips take the time.
const DOWNLOADS_MAX: usize = 16;

/// Objects with the names `PREFIX/YYYY/MM/DD/FIRST-LAST-HASH.jsonl`, and `.gz` or `.zst` if they are
/// compressed.
pub struct AuditObjects {
    bucket: Bucket,
    paths: Vec<Path>,
}

impl AuditObjects {
    /// Lists the objects under `s3://BUCKET/PREFIX`.
    ///
    /// # Errors
    /// The URL or a variable is invalid, or the bucket cannot be listed.
    pub async fn list(url: &str, variables: &Variables) -> Result<Self, Error> {
        let bucket = Bucket::of(Content::AuditLog, url, variables)?;
        let prefix = &bucket.prefix;
        let list = |store: Store| {
            store.list(Some(prefix)).map_ok(|object| object.location).try_collect::<Vec<_>>()
        };
        let mut paths = bucket.send(list).await?;
        // Deeper objects belong to another stream, whose prefix starts with this one.
        paths.retain(|path| path.prefix_match(prefix).is_some_and(|parts| parts.count() == 4));
        Ok(Self { bucket, paths })
    }

    /// Returns the key and the decompressed content of each object.
    pub fn read(&self) -> impl Stream<Item = (&str, Result<Vec<u8>, Error>)> {
        stream::iter(&self.paths)
            .map(async |path| (path.as_ref(), self.download(path).await))
            .buffered(DOWNLOADS_MAX)
    }

    async fn download(&self, path: &Path) -> Result<Vec<u8>, Error> {
        let response = self.bucket.send(|store| async move { store.get(path).await }).await?;
        let stored = read_at_most(response.into_stream(), OBJECT_BYTES_MAX).await?;
        let stored = stored.ok_or(Error::TooLarge)?;
        let content = match path.extension() {
            Some("gz") => decompress(MultiGzDecoder::new(stored.as_slice()))?,
            Some("zst") => decompress(zstd::Decoder::new(stored.as_slice())?)?,
            _ => stored,
        };
        if content.len() > OBJECT_BYTES_MAX { Err(Error::TooLarge) } else { Ok(content) }
    }
}

/// Stops one byte after the limit.
fn decompress(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    decoder.take(OBJECT_BYTES_MAX as u64 + 1).read_to_end(&mut content)?;
    Ok(content)
}

/// Returns true if a key or a path ends like the name of an object with records.
pub(crate) fn is_key(key: &str) -> bool {
    let stem = [".jsonl", ".jsonl.gz", ".jsonl.zst"].iter().find_map(|end| key.strip_suffix(end));
    let mut parts = stem.unwrap_or_default().rsplit(['/', '-']);
    [16, 20, 20, 2, 2, 4].into_iter().all(|length| {
        let part = parts.next().unwrap_or_default();
        part.len() == length && part.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Write as _;

    use axum::response::IntoResponse as _;
    use http::Uri;
    use tokio::net::TcpListener;

    use super::*;

    fn key(directory: &str, id: u64, ending: &str) -> String {
        format!("{directory}/2027/01/08/{id:020}-{id:020}-0123456789abcdef.jsonl{ending}")
    }

    /// Returns the contents under the prefix `a` of a bucket that has these objects.
    async fn read(objects: BTreeMap<String, Vec<u8>>) -> Vec<Result<Vec<u8>, Error>> {
        let listing = String::from_iter(objects.keys().map(|key| {
            format!(
                "<Contents><Key>{key}</Key><Size>1</Size>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
            )
        }));
        let answer = move |uri: Uri| {
            std::future::ready(match uri.path().strip_prefix("/logs/") {
                Some(key) if uri.query().is_none() => objects[key].clone().into_response(),
                _ => format!("<ListBucketResult>{listing}</ListBucketResult>").into_response(),
            })
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let variables = Variables::default().or_file(&format!(
            "AWS_ENDPOINT_URL=http://{}\nAWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b",
            listener.local_addr().unwrap()
        ));
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
        let listed = AuditObjects::list("s3://logs/a/", &variables).await.unwrap();
        listed.read().map(|(_, content)| content).collect().await
    }

    #[tokio::test]
    async fn only_the_audit_objects_of_the_prefix_are_read_and_decompressed() {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(b"two").unwrap();
        let large = vec![b'1'; 1 << 20];
        let objects = [
            (key("a", 1, ""), large.clone()),
            (key("a", 2, ".gz"), gzip.finish().unwrap()),
            (key("a", 3, ".zst"), zstd::encode_all(&b"three"[..], 0).unwrap()),
            (key("a/nested", 4, ""), Vec::new()),
            ("a/test.jsonl".to_owned(), Vec::new()),
            ("a/../x".to_owned(), Vec::new()),
        ];
        let contents = Vec::from_iter(read(objects.into()).await.into_iter().map(Result::unwrap));
        assert!(contents == [large.as_slice(), b"two", b"three"]);
    }

    #[tokio::test]
    async fn an_audit_object_cannot_exhaust_the_memory() {
        let large = vec![0; OBJECT_BYTES_MAX + 1];
        let packed = zstd::encode_all(large.as_slice(), 0).unwrap();
        let results = read([(key("a", 1, ""), large), (key("a", 2, ".zst"), packed)].into()).await;
        assert!(matches!(results[..], [Err(Error::TooLarge), Err(Error::TooLarge)]));
    }
}
