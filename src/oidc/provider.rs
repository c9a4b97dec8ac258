//! Client of one identity provider.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use hydrascale_core::state::User;
use hydrascale_raft::chain;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreErrorResponseType,
    CoreGenderClaim, CoreTokenResponse,
};
use openidconnect::{
    AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, CsrfToken, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, Nonce, OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, RefreshToken, RequestTokenError, Scope, StandardErrorResponse, SubjectIdentifier,
    TokenResponse, UserInfoError,
};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::claims::{Claims, ExtraClaims};
use super::discovery::{Discovered, Discovery};
use super::failure::{Failure, Reason};
use super::http::Http;
use super::id_token::Signed;
use super::limits::{CALLBACKS_MAX, EXCHANGES_MAX, REFRESH_TIMEOUT};
use crate::config::{ClientSecret, PkceMethod, ProviderConfig};

const OFFLINE_ACCESS: &str = "offline_access";
/// Errors with which some providers refuse a refresh token, instead of `invalid_grant`.
const REFRESH_REFUSALS: [&str; 5] = [
    "consent_required",
    "interaction_required",
    "invalid_request",
    "login_required",
    "token_inactive",
];

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;
type TokenError = RequestTokenError<Failure, StandardErrorResponse<CoreErrorResponseType>>;

pub(super) struct Provider {
    pub(super) config: ProviderConfig,
    pub(super) discovery: Discovery,
    pub(super) callbacks: Semaphore,
    pub(super) exchanges: Semaphore,
    /// Result of the last login that the alarm does not show yet.
    pub(super) last_login: Mutex<Option<Result<(), Failure>>>,
    /// Number of failed refreshes in a row, by user ID.
    pub(super) failed_refreshes: Mutex<BTreeMap<u64, u32>>,
    redirect_url: String,
    /// True if the provider wants the client secret in another place than its discovery suggests.
    swaps_auth_method: AtomicBool,
}

/// Values of an authorization request.
pub(super) struct Authorization {
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: String,
    pub(super) fresh: bool,
    pub(super) other_account: bool,
    pub(super) offline: bool,
}

/// Proof for which the provider issues tokens.
pub(super) enum Credential {
    Code { code: String, verifier: String },
    Refresh(RefreshToken),
}

impl Provider {
    pub(super) fn new(config: ProviderConfig, server_url: &str) -> Self {
        Self {
            config,
            discovery: Discovery::default(),
            callbacks: Semaphore::new(CALLBACKS_MAX),
            exchanges: Semaphore::new(EXCHANGES_MAX),
            last_login: Mutex::default(),
            failed_refreshes: Mutex::default(),
            redirect_url: format!("{server_url}/oidc/callback"),
            swaps_auth_method: AtomicBool::new(false),
        }
    }

    pub(super) fn has_user(&self, user: &User) -> bool {
        let parts = user.provider_id.rsplit_once('/');
        parts.is_some_and(|(issuer, _)| issuer == self.config.issuer)
    }

    /// Returns the URL of the provider's login page, unless the provider is known to be down.
    pub(super) async fn authorization_url(&self, values: Authorization) -> Result<String, Failure> {
        let found = match self.discovery.last() {
            Some(Ok(found)) => found,
            _ => self.discovery.fresh().await?,
        };
        let (mut scopes, mut prompts) = (self.config.scope.clone(), Vec::new());
        let mut params = self.config.extra_params.clone();
        let supported = found.metadata.scopes_supported();
        let has_offline = supported.is_none_or(|all| all.iter().any(|it| **it == OFFLINE_ACCESS));
        if values.offline && has_offline && !scopes.iter().any(|it| it == OFFLINE_ACCESS) {
            scopes.push(OFFLINE_ACCESS.to_owned());
        }
        if values.fresh {
            params.insert("max_age".to_owned(), "0".to_owned());
        }
        if values.fresh || values.other_account {
            prompts.push("login");
        }
        // Without consent, a provider may ignore `offline_access` (OpenID Connect Core, 11).
        if values.offline && params.get("prompt").is_none_or(|it| it.contains("consent")) {
            prompts.push("consent");
        }
        if prompts.contains(&"login") || !params.contains_key("prompt") {
            params.insert("prompt".to_owned(), prompts.join(" "));
        }
        params.extend(self.challenge(values.verifier));
        let client = self.client(&found).await?;
        let (state, nonce) = (CsrfToken::new(values.state), Nonce::new(values.nonce));
        let scopes = scopes.into_iter().filter(|scope| scope != "openid");
        let mut request = client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                || state,
                || nonce,
            )
            .add_scopes(scopes.map(Scope::new));
        for (name, value) in params.into_iter().filter(|(_, value)| !value.is_empty()) {
            request = request.add_extra_param(name, value);
        }
        Ok(request.url().0.into())
    }

    fn challenge(&self, verifier: String) -> Vec<(String, String)> {
        let (method, challenge) = match self.config.pkce {
            None => return Vec::new(),
            Some(PkceMethod::Plain) => ("plain", verifier),
            Some(PkceMethod::S256) => {
                let verifier = PkceCodeVerifier::new(verifier);
                let hash = PkceCodeChallenge::from_code_verifier_sha256(&verifier);
                ("S256", hash.as_str().to_owned())
            }
        };
        vec![
            ("code_challenge".to_owned(), challenge),
            ("code_challenge_method".to_owned(), method.to_owned()),
        ]
    }

    /// Requests tokens. Discovery does not say with which method this client is registered, so the
    /// other one is tried if the provider refuses the client.
    pub(super) async fn tokens(
        &self,
        credential: &Credential,
    ) -> Result<Box<CoreTokenResponse>, Failure> {
        let found = self.discovery.cached().await?;
        let swaps = self.swaps_auth_method.load(Ordering::Relaxed);
        let mut result = self.request_tokens(&found, credential, swaps).await;
        if let (Credential::Refresh(_), Err(TokenError::ServerResponse(answer))) =
            (credential, &result)
            && REFRESH_REFUSALS.contains(&answer.error().as_ref())
        {
            return Err(
                Reason::Declined.because(format!("the provider answers {}", answer.error()))
            );
        }
        if result.as_ref().is_err_and(refuses_client) {
            result = self.request_tokens(&found, credential, !swaps).await;
            if result.is_ok() {
                self.swaps_auth_method.store(!swaps, Ordering::Relaxed);
            }
        }
        result.map_err(token_failure)
    }

    async fn request_tokens(
        &self,
        found: &Discovered,
        credential: &Credential,
        swaps: bool,
    ) -> Result<Box<CoreTokenResponse>, TokenError> {
        let methods = found.metadata.token_endpoint_auth_methods_supported();
        let basic = methods.is_none_or(|it| it.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let method = if basic == swaps {
            AuthType::RequestBody
        } else {
            AuthType::BasicAuth
        };
        let client = self.client(found).await.map_err(TokenError::Request)?;
        let client = Box::new(client.set_auth_type(method));
        let missing = |_| TokenError::Other("the provider has no token endpoint".to_owned());
        match credential {
            Credential::Code { code, verifier } => {
                let code = AuthorizationCode::new(code.clone());
                let mut request = client.exchange_code(code).map_err(missing)?;
                if self.config.pkce.is_some() {
                    request = request.set_pkce_verifier(PkceCodeVerifier::new(verifier.clone()));
                }
                request.request_async(&found.http).await.map(Box::new)
            }
            Credential::Refresh(token) => {
                let http = found.http.with_timeout(REFRESH_TIMEOUT);
                let request = client.exchange_refresh_token(token).map_err(missing)?;
                request.request_async(&http).await.map(Box::new)
            }
        }
    }

    /// Verifies the ID token, if there is one. The keys are read again if none of them fits.
    pub(super) async fn id_token(
        &self,
        tokens: &CoreTokenResponse,
    ) -> Result<Option<Signed>, Failure> {
        let Some(token) = tokens.id_token().map(ToString::to_string) else {
            return Ok(None);
        };
        let client = self.client(&*self.discovery.cached().await?).await?;
        let mut signed = Signed::verify(&token, client.id_token_verifier());
        if matches!(
            signed,
            Err(ClaimsVerificationError::SignatureVerification(_))
        ) {
            let client = self.client(&*self.discovery.fresh().await?).await?;
            signed = Signed::verify(&token, client.id_token_verifier());
        }
        Ok(Some(signed?))
    }

    /// Returns `None` if there is no userinfo endpoint, or if it does not accept the access token,
    /// as happens if a scope names another API.
    pub(super) async fn user_info(
        &self,
        tokens: &CoreTokenResponse,
        subject: &str,
    ) -> Result<Option<Claims>, Failure> {
        let found = self.discovery.cached().await?;
        let client = self.client(&found).await?;
        let subject = SubjectIdentifier::new(subject.to_owned());
        let Ok(request) = client.user_info(tokens.access_token().clone(), Some(subject)) else {
            return Ok(None);
        };
        let answer = request.request_async::<ExtraClaims, _, CoreGenderClaim>(&found.http);
        match answer.await {
            Ok(claims) => Ok(Some(Claims::of(&claims))),
            Err(UserInfoError::Response(status, ..)) if matches!(status.as_u16(), 401 | 403) => {
                Ok(None)
            }
            Err(UserInfoError::Request(failure)) => Err(failure),
            Err(error) => {
                Err(Reason::ProviderError.because(format!("userinfo: {}", chain(&error))))
            }
        }
    }

    async fn client(&self, found: &Discovered) -> Result<Box<Client>, Failure> {
        let secret = openidconnect::ClientSecret::new(client_secret(&self.config).await?);
        let id = ClientId::new(self.config.client_id.clone());
        let redirect = RedirectUrl::new(self.redirect_url.clone())
            .map_err(|error| Reason::ProviderError.because(format!("server_url: {error}")))?;
        let client = CoreClient::from_provider_metadata(found.metadata.clone(), id, Some(secret));
        Ok(Box::new(client.set_redirect_uri(redirect)))
    }
}

/// Checks that the client secret can be read and that the provider answers.
pub(crate) async fn check_available(config: &ProviderConfig) -> Result<(), String> {
    let check = async {
        client_secret(config).await?;
        Discovered::fetch(&config.issuer, Http::new(&config.issuer).await?).await
    };
    check.await.map(drop).map_err(|failure| failure.detail)
}

/// Checks that the client secret can be read.
pub(crate) async fn check_client_secret(config: &ProviderConfig) -> Result<(), String> {
    client_secret(config)
        .await
        .map(drop)
        .map_err(|it| it.detail)
}

pub(super) async fn client_secret(config: &ProviderConfig) -> Result<String, Failure> {
    let path = match &config.client_secret {
        ClientSecret::Value(secret) => return Ok(secret.expose().to_owned()),
        ClientSecret::File(path) => path,
    };
    let problem = match tokio::fs::read_to_string(path).await {
        Ok(text) if text.trim().is_empty() => "the file is empty".to_owned(),
        Ok(text) => return Ok(text.trim().to_owned()),
        Err(error) => error.to_string(),
    };
    let detail = format!(
        "cannot read client_secret_path {}: {problem}",
        path.display()
    );
    Err(Reason::ProviderError.because(detail))
}

fn refuses_client(error: &TokenError) -> bool {
    let codes = ["invalid_client", "unauthorized_client", "access_denied"];
    matches!(error, TokenError::ServerResponse(answer) if codes.contains(&answer.error().as_ref()))
}

/// The provider's description of an error is dropped, because it may quote the code or the token.
fn token_failure(error: TokenError) -> Failure {
    let problem = match error {
        TokenError::Request(failure) => return failure,
        TokenError::ServerResponse(it) if *it.error() == CoreErrorResponseType::InvalidGrant => {
            return Reason::InvalidGrant.because("the provider answers invalid_grant");
        }
        TokenError::ServerResponse(it) => {
            format!("{}; check client_id and client_secret", it.error())
        }
        TokenError::Parse(error, _) => error.to_string(),
        TokenError::Other(text) => text,
    };
    Reason::ProviderError.because(format!("token endpoint: {problem}"))
}
