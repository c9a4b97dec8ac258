//! Reading of one DERP map, with limits on time and size.

use std::time::Duration;

use hydrascale_config::DerpLocation;
use hydrascale_core::policy::parse_derp_source;
use hydrascale_core::state::SourceRegions;
use hydrascale_raft::chain;
use reqwest::{Client, StatusCode, Url};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::server::policy_file::read_text;

/// Time limit for reading one source. The other sources take effect only after it.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a map with its comments and indentation, in bytes.
pub(super) const TEXT_BYTES_MAX: usize = 512 * 1024;

/// Returns the regions of a source, or a reason that does not contain its URL.
pub(super) async fn fetch(location: &DerpLocation) -> Result<SourceRegions, String> {
    let read = async {
        match location {
            DerpLocation::Url(url) => download(url).await,
            DerpLocation::File(path) => read_text(path, TEXT_BYTES_MAX).await,
        }
    };
    let text = timeout(READ_TIMEOUT, read).await;
    let text = text.map_err(|_| format!("no complete answer within {READ_TIMEOUT:?}"))??;
    let parsed = spawn_blocking(move || parse_derp_source(&text)).await;
    let parsed = parsed.map_err(|error| error.to_string())?;
    parsed.map_err(|errors| errors.iter().take(1).map(ToString::to_string).collect())
}

async fn download(url: &Url) -> Result<String, String> {
    let reason = |error: reqwest::Error| chain(&error.without_url());
    // A redirect must neither leave TLS nor reveal the URL.
    let mut builder = Client::builder()
        .https_only(url.scheme() == "https")
        .referer(false)
        .user_agent("hydrascale");
    if matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")) {
        builder = builder.no_proxy();
    }
    // Building reads the system's certificate authorities from disk.
    let client = spawn_blocking(|| builder.build()).await;
    let client = client.map_err(|error| error.to_string())?.map_err(reason)?;
    let sent = client.get(url.clone()).send().await;
    let mut response = sent.map_err(|error| match error.is_redirect() {
        // The cause of this error contains the target of the redirect.
        true => "the server redirects too often or to a less secure URL".to_owned(),
        false => reason(error),
    })?;
    if response.status() != StatusCode::OK {
        return Err(format!("the server answers {}", response.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(reason)? {
        if body.len() + chunk.len() > TEXT_BYTES_MAX {
            return Err(format!("the answer is longer than {TEXT_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    String::from_utf8(body).map_err(|_| "the answer is not UTF-8".to_owned())
}
