//! HTTP client that limits and filters a bucket's responses before object_store parses them.
//!
//! object_store 0.14.2 buffers responses of any size, allocates whatever `Content-Length` announces
//! (`HttpResponseBody::bytes`), and follows any number of pages.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use http::{Method, StatusCode};
use hydrascale_net::http_client;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::{ClientConfigKey, ClientOptions};
use tokio::time::timeout;

use crate::failure::innermost;
use crate::{ARCHIVE_SUFFIX, Failure, Name, audit_objects};

/// Time limit of an upload or download: it must end before the next backup is due.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(240);
/// Time limit for connecting, with which all retries fit into the time limit of a listing.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Time limit of a request for the credentials of an instance role, as in Amazon's SDKs. On other
/// hosts nothing answers.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Size limit of errors, credentials and confirmations, which take a few kilobytes.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Size limit of all pages of one listing: about 30,000 objects, of which a cluster needs 40.
const LISTING_BYTES_MAX: usize = 16 << 20;
/// Size that a page counts at least, which limits a listing to 256 pages.
const PAGE_BYTES_MIN: usize = LISTING_BYTES_MAX / 256;
/// Size limit of a listing of the audit log or the archive: about three million objects.
const AUDIT_LISTING_BYTES_MAX: usize = 1 << 30;

/// The objects that a client lists and downloads.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content {
    Backups,
    AuditLog,
    Archive,
}

impl Content {
    fn is_object(self, path: &str) -> bool {
        match self {
            Self::Backups => path.ends_with(".backup.age"),
            Self::AuditLog => audit_objects::is_key(path),
            Self::Archive => path.ends_with(ARCHIVE_SUFFIX),
        }
    }

    fn is_listed(self, key: &str) -> bool {
        match self {
            Self::Backups => key.rsplit('/').next().and_then(Name::parse).is_some(),
            Self::AuditLog => audit_objects::is_key(key),
            Self::Archive => key.ends_with(ARCHIVE_SUFFIX) && Path::parse(key).is_ok(),
        }
    }

    const fn listing_bytes_max(self) -> usize {
        match self {
            Self::Backups => LISTING_BYTES_MAX,
            Self::AuditLog | Self::Archive => AUDIT_LISTING_BYTES_MAX,
        }
    }
}

impl HttpConnector for Content {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allow_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let builder = http_client::builder();
        #[cfg(test)]
        let builder = builder.resolve("backups.localhost", ([127, 0, 0, 1], 0).into());
        let client = builder
            .https_only(allow_http.as_deref() != Some("true"))
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(TRANSFER_TIMEOUT)
            .build()
            .map(HttpClient::new)
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
        Ok(HttpClient::new(Transport { client, content: *self, listed_bytes: AtomicUsize::new(0) }))
    }
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    content: Content,
    /// Size of the current listing so far. Each client runs one listing at a time.
    listed_bytes: AtomicUsize,
}

impl HttpService for Transport {
    fn call<'this, 'future>(
        &'this self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'this: 'future,
        Self: 'future,
    {
        Box::pin(self.send(request))
    }
}

impl Transport {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.contains("list-type=");
        if is_listing && !query.contains("continuation-token=") {
            self.listed_bytes.store(0, Ordering::Relaxed);
        }
        let is_object = self.content.is_object(request.uri().path());
        if !is_listing && !is_object && request.uri().path().starts_with("/latest/") {
            return self.ask_instance(request).await;
        }
        let is_download = is_object && request.method() == Method::GET;
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let response = self.client.execute(request).await.map_err(|error| {
            HttpError::new(error.kind(), Failure::Unreachable { host, cause: innermost(&error) })
        })?;
        let (head, body) = response.into_parts();
        let checked = if !head.status.is_success() {
            let message = read_message(body.bytes_stream()).await?;
            return Err(failed(Failure::refused(head.status, &String::from_utf8_lossy(&message))));
        } else if is_download {
            // The caller limits it: a backup to its authenticated size.
            body
        } else if is_listing {
            self.read_page(body.bytes_stream()).await?.into()
        } else {
            read_message(body.bytes_stream()).await?.into()
        };
        Ok(HttpResponse::from_parts(head, checked))
    }

    /// Sends a request to the instance metadata service.
    async fn ask_instance(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = timeout(INSTANCE_TIMEOUT, self.client.execute(request)).await;
        // After status 403, object_store may use the older version of the service.
        let is_usable = |status: StatusCode| status.is_success() || status == StatusCode::FORBIDDEN;
        match response {
            Ok(Ok(response)) if is_usable(response.status()) => {
                let (head, body) = response.into_parts();
                Ok(HttpResponse::from_parts(head, read_message(body.bytes_stream()).await?.into()))
            }
            Ok(_) | Err(_) => Err(HttpError::new(HttpErrorKind::Decode, Failure::NoCredentials)),
        }
    }

    async fn read_page(
        &self,
        chunks: BoxStream<'static, Result<Bytes, HttpError>>,
    ) -> Result<String, HttpError> {
        let listed = self.listed_bytes.load(Ordering::Relaxed);
        let limit = self.content.listing_bytes_max().saturating_sub(listed).min(LISTING_BYTES_MAX);
        let page = read_at_most(chunks, limit).await?.ok_or_else(|| {
            rejected("the listing is too large; move other objects out of the prefix")
        })?;
        self.listed_bytes.fetch_add(page.len().max(PAGE_BYTES_MIN), Ordering::Relaxed);
        Ok(only_content(&String::from_utf8_lossy(&page), self.content))
    }
}

/// Collects a body. Returns `None` as soon as it exceeds `limit` bytes.
pub(crate) async fn read_at_most<E: Send + 'static>(
    mut chunks: BoxStream<'static, Result<Bytes, E>>,
    limit: usize,
) -> Result<Option<Vec<u8>>, E> {
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.next().await.transpose()? {
        if bytes.len().saturating_add(chunk.len()) > limit {
            return Ok(None);
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(Some(bytes))
}

async fn read_message(
    chunks: BoxStream<'static, Result<Bytes, HttpError>>,
) -> Result<Vec<u8>, HttpError> {
    let message = read_at_most(chunks, MESSAGE_BYTES_MAX).await?;
    message.ok_or_else(|| rejected("the response is too large; check the endpoint"))
}

/// Returns an error response as an error, which object_store retries unless it is final. Its own
/// error would have the response only as text.
fn failed(failure: Failure) -> HttpError {
    let kind = if failure.is_final() { HttpErrorKind::Decode } else { HttpErrorKind::Request };
    HttpError::new(kind, failure)
}

/// Returns an error that object_store does not retry.
fn rejected(reason: &'static str) -> HttpError {
    HttpError::new(HttpErrorKind::Decode, io::Error::other(reason))
}

/// Removes all entries but those of the content from a page of a listing.
///
/// S3 allows control characters, `//` and `..` in keys. object_store 0.14.2 fails the whole listing
/// on one such key or common prefix, and has no option to skip it (`TryFrom<ListResponse>` in its
/// `client/s3.rs`).
fn only_content(page: &str, content: Content) -> String {
    let objects = retain_elements(page, "CommonPrefixes", |_| false);
    retain_elements(&objects, "Contents", |object| {
        key(object).is_some_and(|key| content.is_listed(key))
    })
}

fn key(object: &str) -> Option<&str> {
    let (key, _) = object.split_once("<Key>")?.1.split_once("</Key>")?;
    Some(key)
}

/// Keeps only the `tag` elements whose content passes `keep`. Keys cannot imitate a tag, since XML
/// escapes `<` in text.
fn retain_elements(xml: &str, tag: &str, keep: impl Fn(&str) -> bool) -> String {
    let open = format!("<{tag}>");
    let close = format!("</{tag}>");
    xml.split_inclusive(close.as_str())
        .map(|part| match part.split_once(open.as_str()) {
            Some((before, element)) if !keep(element) => before,
            _ => part,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::Variables;
    use crate::bucket::Bucket;
    use crate::tests::name_at;

    /// Returns a bucket whose endpoint sends the same response to every request.
    async fn answering(head: &str, body: &str) -> Bucket {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let response = format!("HTTP/1.1 {head}\r\nConnection: close\r\n\r\n{body}");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut lines = BufReader::new(&mut stream).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                // The client hangs up on an oversized response.
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        let text =
            format!("AWS_ENDPOINT_URL={endpoint}\nAWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b");
        Bucket::new("s3://backups/a", &Variables::default().or_file(&text)).unwrap()
    }

    #[tokio::test]
    async fn an_endpoint_cannot_exhaust_the_memory() {
        let spaces = " ".repeat(17 << 20);
        let endless =
            "<ListBucketResult><NextContinuationToken>a</NextContinuationToken></ListBucketResult>";
        for (head, body, expected) in [
            ("200 OK", spaces.as_str(), "the listing is too large"),
            (
                "200 OK\r\nContent-Length: 999999999999999",
                spaces.as_str(),
                "the listing is too large",
            ),
            ("200 OK", endless, "the listing is too large"),
            ("403 Forbidden", spaces.as_str(), "the response is too large"),
        ] {
            let error = answering(head, body).await.list().await.err().unwrap();
            assert!(error.to_string().contains(expected), "{head}: {error}");
        }
    }

    #[tokio::test]
    async fn an_object_with_a_control_character_does_not_disable_the_prefix() {
        let name = Name { tag: Some("00".to_owned()), ..name_at(1) };
        let keys = ["x&#xA;y", &name.to_string(), "\u{1}", "..", &format!("\t>{name}")].map(
            |key: &str| {
                format!(
                    "<Contents><Key>a/{key}</Key><Size>1</Size>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
                )
            },
        );
        let directory = "<CommonPrefixes><Prefix>a//</Prefix></CommonPrefixes>";
        let page = format!("<ListBucketResult>{}{directory}</ListBucketResult>", keys.concat());
        let listing = answering("200 OK", &page).await.list().await.unwrap();
        assert_eq!(Vec::from_iter(listing.into_keys()), [name]);
    }

    #[tokio::test]
    async fn a_full_bucket_reports_its_reason_and_is_not_damage() {
        let bucket = answering("403 Forbidden", "<Error><Code>QuotaExceeded</Code></Error>").await;
        let error = bucket.write(&name_at(1), Vec::new()).await.unwrap_err();
        assert!(error.to_string().contains("QuotaExceeded") && !error.is_damage(), "{error}");
    }
}
