//! Names and signed uploads of the objects of a stream to S3. Only the stream's own key signs them.

use std::io;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use http_body_util::Full;
use hydrascale_net::http_client;
use hydrascale_proto::state::v1::LogDestination;
use hyper::{Method, Request};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequestBody;
use reqwest::Url;

use super::receiver::{InvalidField, invalid};
use crate::message::Message;

/// Checks the fields that only S3 has, and returns the URL of the service.
pub(super) fn endpoint(destination: &LogDestination) -> Result<String, InvalidField> {
    let LogDestination { url, user, bucket, prefix, .. } = destination;
    let is_plain = |text: &str, others: &str| {
        text.len() <= 255
            && text.chars().all(|letter| letter.is_ascii_alphanumeric() || others.contains(letter))
    };
    let is_name = |text: &str| !text.trim_matches('.').is_empty() && is_plain(text, "-_.");
    let directory = prefix.trim_matches('/');
    if !is_name(bucket) {
        Err(invalid("bucket", "give the name of the bucket, without s3:// and without a path"))
    } else if !is_plain(region(destination), "-") {
        Err(invalid("region", "the region must be a name such as us-east-1"))
    } else if prefix.len() > 255 || !directory.is_empty() && !directory.split('/').all(is_name) {
        Err(invalid(
            "prefix",
            "the prefix can have up to 255 letters, digits and the characters - _ . /",
        ))
    } else if user.is_empty() {
        Err(invalid(
            "user",
            "give the ID of an access key; a stream never uses the credentials of a replica",
        ))
    } else if url.is_empty() {
        Ok(format!("https://s3.{}.amazonaws.com", region(destination)))
    } else {
        Ok(url.clone())
    }
}

fn region(destination: &LogDestination) -> &str {
    if destination.region.is_empty() { "us-east-1" } else { &destination.region }
}

/// Turns the URL of a service into that of a bucket, unless its host or its path has the name.
pub(super) fn add_name(url: &mut Url, bucket: &str) {
    let path = url.path().trim_end_matches('/');
    let is_in_host = url.domain().is_some_and(|host| {
        host.starts_with(&format!("{bucket}."))
            && !(bucket == "s3" && host.ends_with(".amazonaws.com"))
    });
    if !is_in_host && path != format!("/{bucket}") {
        url.set_path(&format!("{path}/{bucket}"));
    }
}

/// Names sort by time, and an upload never replaces other content.
pub(super) fn object_url(
    bucket: &Url,
    destination: &LogDestination,
    messages: &[Message],
    body: &[u8],
) -> Url {
    let name = match messages.first().zip(messages.last()).filter(|(first, _)| first.kind != "test")
    {
        Some((first, last)) => {
            let day = format!("{:.10}", first.time.to_string()).replace('-', "/");
            let hash = HEXLOWER.encode(digest(&SHA256, body).as_ref());
            format!("{day}/{:020}-{:020}-{hash:.16}", first.id, last.id)
        }
        None => "test".to_owned(),
    };
    let suffix = match destination.compression.as_str() {
        "gzip" => ".gz",
        "zstd" => ".zst",
        _ => "",
    };
    let parts = [bucket.path(), &destination.prefix, &name].map(|part| part.trim_matches('/'));
    let path = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("/");
    let mut url = bucket.clone();
    url.set_path(&format!("/{path}.jsonl{suffix}"));
    url
}

pub(super) fn put(
    url: &Url,
    destination: &LogDestination,
    body: Bytes,
    has_checksum: bool,
) -> io::Result<Request<Full<Bytes>>> {
    let hash = digest(&SHA256, &body);
    let mut head = Request::put(url.as_str());
    if has_checksum {
        head = head.header("x-amz-checksum-sha256", BASE64.encode(hash.as_ref()));
    }
    let mut signed = head.body(HttpRequestBody::empty()).map_err(io::Error::other)?;
    let (key_id, secret_key) = (destination.user.clone(), destination.secret.clone());
    let credential = AwsCredential { key_id, secret_key, token: None };
    AwsAuthorizer::new(&credential, "s3", region(destination))
        .try_authorize(&mut signed, Some(hash.as_ref()))
        .map_err(io::Error::other)?;
    let request = http_client::request(Method::PUT, url).body(Full::new(body));
    let mut request = request.map_err(io::Error::other)?;
    request.headers_mut().extend(signed.into_parts().0.headers);
    Ok(request)
}
