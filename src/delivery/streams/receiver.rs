//! A checked destination of a stream, and one request to it.

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::Full;
use hydrascale_api_types::log_streams::LogFormat;
use hydrascale_net::http_client::{self, ConnectError};
use hydrascale_proto::state::v1::LogDestination;
use hydrascale_types::Timestamp;
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use reqwest::Url;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{bucket, formats};
use crate::destination::Destinations;
use crate::feed::{Failure, in_time};
use crate::message::Message;
use crate::transport::{Http, TransportError};

/// Default port of syslog over TLS (RFC 5425).
const SYSLOG_PORT: u16 = 6514;
const PERIOD_MINUTES_MAX: u32 = 24 * 60;
/// Maximum size of an answer that is read. Elasticsearch answers for each record.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Maximum length of an answer in a message, in characters.
const QUOTE_CHARS_MAX: usize = 300;

/// Field of a destination that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct InvalidField {
    /// Name of the field in API v1.
    pub field: &'static str,
    problem: String,
}

impl InvalidField {
    pub(crate) fn new(field: &'static str, problem: impl std::fmt::Display) -> Self {
        invalid(field, format!("{field}: {problem}"))
    }
}

pub(super) fn invalid(field: &'static str, problem: impl Into<String>) -> InvalidField {
    InvalidField { field, problem: problem.into() }
}

/// Receiver of a stream.
pub struct Receiver {
    destination: LogDestination,
    format: LogFormat,
    /// For syslog, the scheme is `https`; for S3, it is the URL of the bucket.
    url: Url,
    http: Http,
    /// Name of the sender in messages.
    host: String,
}

impl Receiver {
    /// Checks a destination, as far as is possible without resolving a name.
    ///
    /// # Errors
    /// A field is missing, is invalid, or does not belong to the format.
    pub fn new(
        destination: LogDestination,
        allowed: &Destinations,
        host: &str,
    ) -> Result<Self, InvalidField> {
        let unknown = "choose a format: json, splunk, elastic, datadog, syslog or s3";
        let format =
            LogFormat::from_name(&destination.format).ok_or_else(|| invalid("format", unknown))?;
        check_fields(&destination, format)?;
        let text = if format == LogFormat::S3 {
            bucket::endpoint(&destination)?
        } else if format == LogFormat::Syslog {
            syslog_url(&destination.url)?
        } else {
            destination.url.clone()
        };
        let mut url = allowed
            .parse(&text)
            .map_err(|error| invalid("url", format!("invalid URL: {error}")))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid("url", "give the user and the password apart from the URL"));
        }
        if format == LogFormat::S3 {
            bucket::add_name(&mut url, &destination.bucket);
        } else {
            formats::complete_path(&mut url, format);
        }
        let http = Http::new(allowed.clone())
            .trusting(&destination.authority)
            .map_err(|error| invalid("caCertificate", error.to_string()))?;
        Ok(Self { destination, format, url, http, host: host.to_owned() })
    }

    /// Returns the format and the receiver, without anything that can be a secret.
    pub fn summary(&self) -> String {
        let LogDestination { format, bucket, prefix, .. } = &self.destination;
        let origin = self.url.origin().ascii_serialization();
        let place = if self.format == LogFormat::S3 {
            format!("s3://{bucket}/{prefix} at {origin}")
        } else if self.format == LogFormat::Syslog {
            origin.replacen("https", "tls", 1)
        } else {
            origin
        };
        format!("{format} to {place:.200}")
    }

    /// Returns true if the secret of `other` would go to the same server.
    pub fn has_server_of(&self, other: &Self) -> bool {
        self.url.origin() == other.url.origin() && self.format == other.format
    }

    /// Sends a test notice.
    ///
    /// # Errors
    /// The reason of the failure, with the receiver's answer.
    pub async fn test(&self, now: Timestamp) -> Result<(), String> {
        in_time(self.send(&[Message::test(now)], now)).await.map_err(|failure| {
            let is_untrusted = matches!(
                failure,
                Failure::Transport(TransportError::Connect(ConnectError::Handshake(_)))
            );
            let remedy =
                "; if the receiver has a private certificate authority, give its certificate";
            format!("{failure}{}", if is_untrusted { remedy } else { "" })
        })
    }

    pub(super) fn period(&self) -> Duration {
        Duration::from_mins(self.destination.period_minutes.into())
    }

    pub(super) async fn send(&self, messages: &[Message], now: Timestamp) -> Result<(), Failure> {
        let (content_type, body) = formats::body(self.format, messages, &self.host);
        if self.format == LogFormat::Syslog {
            return self.send_frames(body).await;
        }
        let compression = self.destination.compression.as_str();
        let body = compress(body, compression)?;
        if self.format == LogFormat::S3 {
            return self.put_object(messages, body, now).await;
        }
        let mut request = http_client::request(Method::POST, &self.url);
        let encoding = Some(compression).filter(|name| !matches!(*name, "" | "none"));
        let headers = (encoding.map(|name| (CONTENT_ENCODING, name.to_owned())).into_iter())
            .chain([(CONTENT_TYPE, content_type.to_owned())])
            .chain(formats::credentials(self.format, &self.destination));
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(body)).map_err(io::Error::other)?;
        let answer = self.exchange(&self.url, request, now).await?;
        if self.format != LogFormat::Elastic {
            return Ok(());
        }
        match formats::bulk_error(&answer) {
            None => Err(Failure::Protocol(self.quote(&answer))),
            Some(None) => Ok(()),
            Some(Some((status, error))) => Err(Failure::Status {
                status,
                demanded: None,
                answer: self.quote(error.as_bytes()),
            }),
        }
    }

    /// Object Lock needs a checksum, and some compatible services refuse it.
    async fn put_object(
        &self,
        messages: &[Message],
        body: Bytes,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let url = bucket::object_url(&self.url, &self.destination, messages, &body);
        let put = async |has_checksum: bool| {
            let request = bucket::put(&url, &self.destination, body.clone(), has_checksum)?;
            self.exchange(&url, request, now).await.map(drop)
        };
        match put(true).await {
            Err(
                first @ Failure::Status {
                    status: StatusCode::BAD_REQUEST | StatusCode::NOT_IMPLEMENTED,
                    ..
                },
            ) => put(false).await.map_err(|_| first),
            result => result,
        }
    }

    async fn exchange(
        &self,
        url: &Url,
        request: Request<Full<Bytes>>,
        now: Timestamp,
    ) -> Result<Vec<u8>, Failure> {
        let (reply, answer) = self.http.exchange(url, request, ANSWER_BYTES_MAX).await?;
        let quote = if reply.status.is_success() { String::new() } else { self.quote(&answer) };
        reply.check(now, quote)?;
        // No receiver confirms with markup, but the login page of a proxy has status 200.
        if answer.trim_ascii_start().starts_with(b"<") {
            return Err(Failure::Protocol(self.quote(&answer)));
        }
        Ok(answer)
    }

    /// Syslog has no acknowledgement, but a server closes a connection only after it has read to
    /// its end. So each batch has its own connection.
    async fn send_frames(&self, frames: String) -> Result<(), Failure> {
        let mut stream = self.http.connect(&self.url).await?;
        stream.write_all(frames.as_bytes()).await?;
        stream.shutdown().await?;
        let mut answer = [0; QUOTE_CHARS_MAX];
        match stream.read(&mut answer).await {
            Ok(0) => Ok(()),
            Ok(len) => Err(Failure::Protocol(self.quote(&answer[..len]))),
            // Many servers close TCP without closing TLS.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the start of an answer on one line. Servers repeat credentials and paths in errors.
    fn quote(&self, answer: &[u8]) -> String {
        let credentials =
            formats::credentials(self.format, &self.destination).map(|header| header.1);
        let encoded = credentials.as_deref().and_then(|value| value.rsplit(' ').next());
        let path =
            Some(self.url.path()).filter(|path| path.len() > 1 && self.format != LogFormat::S3);
        let secrets = [encoded, Some(&self.destination.secret), self.url.query(), path];
        let text = (secrets.into_iter().flatten().filter(|secret| !secret.is_empty()))
            .fold(String::from_utf8_lossy(answer).into_owned(), |text, secret| {
                text.replace(secret, "***")
            });
        let words = text.split(|letter: char| letter.is_whitespace() || letter.is_control());
        let line = words.filter(|word| !word.is_empty()).flat_map(|word| word.chars().chain([' ']));
        line.take(QUOTE_CHARS_MAX).collect::<String>().trim_end().to_owned()
    }
}

fn check_fields(destination: &LogDestination, format: LogFormat) -> Result<(), InvalidField> {
    let LogDestination { user, secret, compression, bucket, region, prefix, .. } = destination;
    let (name, is_syslog) = (format.name(), format == LogFormat::Syslog);
    let is_compressed = !matches!(compression.as_str(), "" | "none");
    let unused = [
        ("bucket", !bucket.is_empty() && format != LogFormat::S3),
        ("region", !region.is_empty() && format != LogFormat::S3),
        ("prefix", !prefix.is_empty() && format != LogFormat::S3),
        ("secret", !secret.is_empty() && is_syslog),
        ("compression", is_compressed && is_syslog),
    ];
    if let Some((field, _)) = unused.into_iter().find(|field| field.1) {
        return Err(invalid(field, format!("the format {name} has no {field}: leave it out")));
    }
    for (field, text) in [("user", user), ("secret", secret)] {
        if text.chars().any(char::is_control) || text.trim() != text {
            return Err(invalid(
                field,
                format!("the {field} has a line break, or a space at its start or end"),
            ));
        }
    }
    if secret.is_empty() && matches!(format, LogFormat::Splunk | LogFormat::Datadog | LogFormat::S3)
    {
        return Err(invalid(
            "secret",
            format!("the format {name} needs a token or key as its secret"),
        ));
    }
    if is_compressed && !matches!(compression.as_str(), "gzip" | "zstd") {
        return Err(invalid("compression", "the compression must be none, gzip or zstd"));
    }
    if destination.period_minutes > PERIOD_MINUTES_MAX {
        return Err(invalid("periodMinutes", "the period cannot be longer than a day"));
    }
    Ok(())
}

/// Returns the HTTPS URL that has the host and port of a syslog server, for the guard and the proxy.
fn syslog_url(text: &str) -> Result<String, InvalidField> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "tls" && url.path().len() <= 1);
    let address =
        url.as_ref().and_then(|url| Some((url.host_str()?, url.port().unwrap_or(SYSLOG_PORT))));
    let (host, port) = address
        .ok_or_else(|| invalid("url", "the URL of a syslog server must be tls://HOST:PORT"))?;
    Ok(format!("https://{host}:{port}"))
}

fn compress(body: String, compression: &str) -> io::Result<Bytes> {
    Ok(match compression {
        "gzip" => {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(body.as_bytes())?;
            encoder.finish()?.into()
        }
        "zstd" => zstd::encode_all(body.as_bytes(), 0)?.into(),
        _ => body.into(),
    })
}
