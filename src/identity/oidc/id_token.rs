//! Verification of ID tokens. Pure.

use std::time::{Duration, SystemTime};

use hydrascale_config::ProviderConfig;
use hydrascale_runtime::chain;
use hydrascale_types::Timestamp;
use openidconnect::core::{
    CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
};
use openidconnect::{ClaimsVerificationError, IdToken, IdTokenClaims, Nonce};

use super::claims::{Claims, ExtraClaims};
use super::failure::{Failure, Reason};
use super::limits::{CLOCK_LEEWAY, FRESHNESS_LEEWAY};

type Token = IdToken<
    ExtraClaims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
>;

/// ID token with a valid signature, issuer and audience.
pub(super) struct Signed(Box<IdTokenClaims<ExtraClaims, CoreGenderClaim>>);

impl Signed {
    pub(super) fn verify(
        token: &str,
        verifier: CoreIdTokenVerifier<'_>,
    ) -> Result<Self, ClaimsVerificationError> {
        let token = token
            .parse::<Token>()
            .map_err(|error| ClaimsVerificationError::Other(error.to_string()))?;
        // The methods below check further audiences, the times and the nonce.
        let verifier = verifier
            .set_other_audience_verifier_fn(|_| true)
            .set_time_fn(|| SystemTime::UNIX_EPOCH.into());
        let claims = token.into_claims(&verifier, |_: Option<&Nonce>| Ok(()))?;
        Ok(Self(Box::new(claims)))
    }

    /// Returns the ID of the session at the provider.
    pub(super) fn session(&self) -> Option<String> {
        self.0.additional_claims().sid.as_str().map(str::to_owned)
    }

    /// Returns the claims if the token is current and was issued to this client.
    pub(super) fn claims(
        &self,
        config: &ProviderConfig,
        now: Timestamp,
    ) -> Result<Claims, Failure> {
        let is_ours = match self.0.authorized_party() {
            Some(party) => party.as_str() == config.client_id,
            None => self.0.audiences().len() == 1,
        };
        if !is_ours {
            let detail = "the ID token has another audience as its authorized party, or none";
            return Err(Reason::InvalidToken.because(detail));
        }
        let issued = Timestamp::from_unix_ms(self.0.issue_time().timestamp_millis());
        let problem = if issued.saturating_since(now) > CLOCK_LEEWAY {
            "is from the future"
        } else if now.saturating_since(self.expires_at()) > CLOCK_LEEWAY {
            "has expired"
        } else {
            return Ok(Claims::of(&self.0, &config.claims));
        };
        Err(Reason::Clock.because(format!(
            "the ID token {problem}; check the clocks of the provider and the replicas"
        )))
    }

    /// A wrong nonce is no fault of the provider: the code belongs to another sign-in.
    pub(super) fn check_nonce(&self, nonce: &str) -> Result<(), Failure> {
        if self.0.nonce().is_none_or(|sent| sent.secret() != nonce) {
            return Err(Reason::InvalidGrant.because("the ID token has a wrong nonce"));
        }
        Ok(())
    }

    /// Checks that the user authenticated at most `age` before the token was issued. Both times are
    /// the provider's, so the offset of its clock has no effect.
    pub(super) fn check_fresh(&self, age: Duration) -> Result<(), Failure> {
        let missing = || Reason::NotFresh.because("the ID token has no auth_time");
        let since = self.0.issue_time() - self.0.auth_time().ok_or_else(missing)?;
        if since.to_std().unwrap_or_default() > age + FRESHNESS_LEEWAY {
            return Err(Reason::NotFresh.because("auth_time is before the start of the sign-in"));
        }
        Ok(())
    }

    pub(super) fn expires_at(&self) -> Timestamp {
        Timestamp::from_unix_ms(self.0.expiration().timestamp_millis())
    }
}

impl From<ClaimsVerificationError> for Failure {
    fn from(error: ClaimsVerificationError) -> Self {
        Reason::InvalidToken.because(format!("invalid ID token: {}", chain(&error)))
    }
}
