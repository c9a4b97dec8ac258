//! Rules of a federated identity in a request.

use hydrascale_api_types::v2::keys::KeyRequest;
use hydrascale_proto::state::v1::{ClaimRule, Trust};
use reqwest::Url;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};

/// Returns the requested rules of identity `id`. Without an audience in the request, the identity
/// keeps its `old` one or gets a new one. Apply checks the sizes and the names of claims.
pub(super) fn requested(
    call: &Call,
    id: &str,
    body: &KeyRequest,
    old: Option<&Trust>,
) -> ApiResult<Trust> {
    let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let missing = |field| ApiError::bad_request("a federated identity needs this field").at(field);
    let issuer = given(&body.issuer).ok_or_else(|| missing("body.issuer"))?;
    check_issuer(call, &issuer).map_err(|error| error.at("body.issuer"))?;
    let audience = given(&body.audience).or_else(|| old.map(|old| old.audience.clone()));
    let rules = body.custom_claim_rules.clone().unwrap_or_default().into_iter();
    Ok(Trust {
        issuer,
        audience: audience.unwrap_or_else(|| default_audience(call, id)),
        subject: given(&body.subject).ok_or_else(|| missing("body.subject"))?,
        claims: rules.map(|(name, pattern)| ClaimRule { name, pattern }).collect(),
    })
}

/// Refuses rules in the request for an OAuth client, whose secret would work without them.
pub(super) fn require_none(body: &KeyRequest) -> ApiResult<()> {
    let texts = [&body.issuer, &body.audience, &body.subject];
    let has_text = texts.into_iter().flatten().any(|text| !text.is_empty());
    if has_text || body.custom_claim_rules.iter().any(|rules| !rules.is_empty()) {
        let detail = "must be federated for a key with an issuer, audience, subject or claim rules";
        return Err(ApiError::bad_request(detail).at("body.keyType"));
    }
    Ok(())
}

fn check_issuer(call: &Call, issuer: &str) -> ApiResult<()> {
    let url = call
        .webhooks()
        .destinations
        .parse(issuer)
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    let has_user = !url.username().is_empty() || url.password().is_some();
    if has_user || issuer.contains(['?', '#', ' ']) {
        let detail = "must be a URL without a user, a query, a fragment or spaces";
        return Err(ApiError::bad_request(detail));
    }
    Ok(())
}

/// Returns an audience that no other identity or service has, so that their tokens are not accepted.
fn default_audience(call: &Call, id: &str) -> String {
    let url = Url::parse(call.server_url()).ok();
    let host = url.as_ref().and_then(Url::host_str);
    format!("{}/{id}", host.unwrap_or("hydrascale"))
}
