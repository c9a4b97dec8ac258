//! User who signs in with an HTTP client instead of a browser.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use reqwest::header::{CONTENT_TYPE, COOKIE, LOCATION, SET_COOKIE};
use reqwest::{Client, Url};

/// Account at the provider, with its cookies.
pub struct User {
    /// Name of the account.
    pub name: String,
    http: Client,
    cookies: BTreeMap<String, String>,
}

impl User {
    /// Creates a user. The client must not follow redirects.
    pub fn new(name: String, http: Client) -> Self {
        Self { name, http, cookies: BTreeMap::new() }
    }

    /// Signs in and confirms the device. No request is repeated.
    pub async fn sign_in(&mut self, link: &str) -> Result<()> {
        let (_, page) = self.follow(link.parse()?, None).await?;
        let start = page.split('"').find(|part| part.contains("/oidc/start/"));
        let page =
            self.authenticate(start.context("the page offers no provider")?.parse()?).await?;
        let form = format!("{}&decision=approve", page.query().unwrap_or_default());
        self.follow(page, Some(form)).await.map(drop)
    }

    /// Submits the login form to which `start` leads. Returns the URL of the next page.
    async fn authenticate(&mut self, start: Url) -> Result<Url> {
        let (form, _) = self.follow(start, None).await?;
        Ok(self.follow(form, Some(format!("username={}", self.name))).await?.0)
    }

    /// Sends a request and follows its redirects. Returns the last URL and its page.
    async fn follow(&mut self, mut url: Url, mut form: Option<String>) -> Result<(Url, String)> {
        loop {
            let request = match form.take() {
                Some(form) => self
                    .http
                    .post(url.clone())
                    .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                    .body(form),
                None => self.http.get(url.clone()),
            };
            let cookies: Vec<_> = self.cookies.values().map(String::as_str).collect();
            let response = request.header(COOKIE, cookies.join("; ")).send().await?;
            for line in response.headers().get_all(SET_COOKIE) {
                let pair = line.to_str()?.split(';').next().unwrap_or_default();
                let (name, _) = pair.split_once('=').context("a cookie has no value")?;
                self.cookies.insert(name.to_owned(), pair.to_owned());
            }
            let Some(next) = response.headers().get(LOCATION) else {
                let status = response.status();
                let page = response.text().await?;
                let title = page.lines().find(|line| line.starts_with("<title>"));
                ensure!(status.is_success(), "{} answers {status}: {title:?}", url.path());
                return Ok((url, page));
            };
            url = url.join(next.to_str()?)?;
        }
    }
}
