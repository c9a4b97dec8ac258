//! Requests to a provider: tokens, pages and rate limits.

use std::collections::BTreeMap;
use std::time::Duration;

use http_body_util::Full;
use hydrascale_net::http_client;
use hydrascale_net::retry_after::demanded_delay;
use hydrascale_proto::state::v1::InventorySource;
use hydrascale_state::inventories::{Device, serial_key};
use hydrascale_types::Timestamp;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, StatusCode};
use reqwest::Url;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use super::providers::{Page, Provider};
use crate::transport::Http;
use crate::{Destinations, InvalidField};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// A test is part of a request to the API, which has its own time limit.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response: a page of devices with some dozen policies each.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of pages and of devices, so that a poll ends whatever the provider sends.
const PAGES_MAX: usize = 5000;
const DEVICES_MAX: usize = 250_000;
/// Number of times that a request is repeated after a rate limit.
const RETRIES_MAX: u32 = 5;
/// Longest wait for a rate limit within a poll.
const WAIT_MAX: Duration = Duration::from_mins(5);

type Now<'a> = &'a (dyn Fn() -> Timestamp + Sync);

/// Client of one provider.
pub struct ProviderClient {
    provider: Provider,
    source: InventorySource,
    base: Url,
    /// `None` if the secret is the token.
    token_url: Option<Url>,
    http: Http,
}

enum Answer {
    Body(Vec<u8>),
    Unauthorized,
    /// The provider asks for a pause, and may say how long.
    Busy(StatusCode, Option<Duration>),
}

impl ProviderClient {
    /// Checks the settings of a provider, without any request.
    ///
    /// # Errors
    /// A field is missing, or names an address that is not allowed.
    pub fn new(
        provider: Provider,
        source: InventorySource,
        destinations: &Destinations,
    ) -> Result<Self, InvalidField> {
        let parse = |field, text: &str| {
            let url = destinations.parse(text).map_err(|error| InvalidField::new(field, error))?;
            let is_plain = url.username().is_empty()
                && url.password().is_none()
                && url.query().is_none()
                && url.fragment().is_none();
            is_plain
                .then_some(url)
                .ok_or_else(|| InvalidField::new(field, "must have no user, query or fragment"))
        };
        let base = parse("url", &source.url)?;
        let token_url = match provider {
            Provider::Fleet => None,
            Provider::Intune => Some(parse("tokenUrl", &source.token_url)?),
            Provider::JamfPro => Some(parse("url", &format!("{}/api/oauth/token", source.url))?),
        };
        if token_url.is_some() && source.client_id.is_empty() {
            return Err(InvalidField::new("clientId", "is missing"));
        }
        if source.secret.is_empty() || !source.secret.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidField::new(
                "secret",
                "is missing, or has spaces or other characters than ASCII",
            ));
        }
        let http = Http::new(destinations.clone())
            .trusting(&source.authority)
            .map_err(|error| InvalidField::new("caCertificate", error))?;
        Ok(Self { provider, source, base, token_url, http })
    }

    /// Reads the first page.
    ///
    /// # Errors
    /// The text says what has failed, and contains no secret.
    pub async fn test(&self, now: Now<'_>) -> Result<(), String> {
        let url = self.provider.first_page(&self.source.url);
        let page = timeout(TEST_TIMEOUT, self.page(&url, 0, &mut None, now)).await;
        page.map_err(|_| format!("no answer within {TEST_TIMEOUT:?}"))?.map(drop)
    }

    /// Reads all devices, or fails: a part of the list would look like a removal. Of several records
    /// with one serial number, as a reinstalled device leaves them, the newest counts.
    pub(super) async fn devices(&self, now: Now<'_>) -> Result<Vec<Device>, String> {
        let mut newest = BTreeMap::<String, (Option<Timestamp>, Vec<Device>)>::new();
        let (mut token, mut count) = (None, 0);
        let mut url = self.provider.first_page(&self.source.url);
        for number in 0..PAGES_MAX {
            let page = self.page(&url, number, &mut token, now).await?;
            count += page.devices.len();
            for (seen, device) in page.devices {
                let Some(key) = serial_key(&device.serial_number) else { continue };
                let (seen, known) = (seen.parse().ok(), newest.entry(key).or_default());
                if seen > known.0 {
                    *known = (seen, Vec::new());
                }
                if seen == known.0 {
                    known.1.push(device);
                }
            }
            match page.next {
                None => return Ok(newest.into_values().flat_map(|(_, devices)| devices).collect()),
                Some(_) if count > DEVICES_MAX => break,
                Some(next) => url = next,
            }
        }
        Err(format!("the list has more than {DEVICES_MAX} devices or {PAGES_MAX} pages"))
    }

    async fn page(
        &self,
        url: &str,
        number: usize,
        token: &mut Option<Zeroizing<String>>,
        now: Now<'_>,
    ) -> Result<Page, String> {
        let url = Url::parse(url).ok().filter(|url| url.origin() == self.base.origin());
        let url = url.ok_or("the next page is on another server, which must not get the token")?;
        let mut retries = 0;
        loop {
            let is_new = token.is_none();
            let bearer = match token.take() {
                Some(known) => known,
                None => self.token(now).await?,
            };
            let request = http_client::request(Method::GET, &url)
                .header(AUTHORIZATION, format!("Bearer {}", *bearer));
            match self.send(&url, request, String::new(), now).await? {
                Answer::Body(body) => {
                    *token = Some(bearer);
                    let page = self.provider.read_page(&self.source.url, number, &body);
                    return page.ok_or_else(|| {
                        "the answer is not a list of devices: check the URL".to_owned()
                    });
                }
                Answer::Unauthorized if is_new => {
                    return Err("the provider refuses the credentials (401)".to_owned());
                }
                // Jamf Pro's tokens can expire after a minute.
                Answer::Unauthorized => {}
                Answer::Busy(status, demanded) => {
                    let wait = demanded.unwrap_or_else(|| Duration::from_secs(1 << retries));
                    if retries >= RETRIES_MAX || wait > WAIT_MAX {
                        return Err(format!("the provider keeps answering with {status}"));
                    }
                    retries += 1;
                    *token = Some(bearer);
                    sleep(wait).await;
                }
            }
        }
    }

    /// Gets a token with the OAuth client credentials flow, unless the secret is the token.
    async fn token(&self, now: Now<'_>) -> Result<Zeroizing<String>, String> {
        let Some(url) = &self.token_url else { return Ok(self.source.secret.clone().into()) };
        let mut form = url.clone();
        form.query_pairs_mut()
            .extend_pairs([
                ("grant_type", "client_credentials"),
                ("client_id", &self.source.client_id),
                ("client_secret", &self.source.secret),
            ])
            .extend_pairs(
                (self.provider == Provider::Intune)
                    .then(|| ("scope", format!("{}/.default", self.source.url))),
            );
        let request = http_client::request(Method::POST, url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let answer =
            self.send(url, request, form.query().unwrap_or_default().to_owned(), now).await;
        match answer.map_err(|reason| format!("no token: {reason}"))? {
            Answer::Body(body) => {
                serde_json::from_slice::<Value>(&body).unwrap_or_default()["access_token"]
                    .as_str()
                    .map(|token| token.to_owned().into())
                    .ok_or_else(|| "the answer has no access token".to_owned())
            }
            Answer::Unauthorized => {
                Err("the provider refuses the client ID or the secret (401)".to_owned())
            }
            Answer::Busy(status, _) => Err(format!("no token: the provider answers with {status}")),
        }
    }

    async fn send(
        &self,
        url: &Url,
        request: hyper::http::request::Builder,
        body: String,
        now: Now<'_>,
    ) -> Result<Answer, String> {
        let request = request
            .header(ACCEPT, "application/json")
            .body(Full::from(body))
            .map_err(|_| "the token is not valid in a header")?;
        let exchange =
            timeout(REQUEST_TIMEOUT, self.http.exchange(url, request, RESPONSE_BYTES_MAX)).await;
        let (reply, body) = exchange
            .map_err(|_| format!("no answer within {REQUEST_TIMEOUT:?}"))?
            .map_err(|error| error.to_string())?;
        match reply.status {
            StatusCode::OK => Ok(Answer::Body(body)),
            StatusCode::UNAUTHORIZED => Ok(Answer::Unauthorized),
            StatusCode::FORBIDDEN => {
                Err("the credentials lack the permission to read devices (403)".to_owned())
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Ok(Answer::Busy(
                reply.status,
                reply.retry_after.and_then(|text| demanded_delay(&text, now())),
            )),
            status => Err(format!("the provider answers with {status}")),
        }
    }
}
