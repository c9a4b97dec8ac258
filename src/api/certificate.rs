//! Routes of the cluster's certificate from an ACME authority.

use axum::Json;
use axum::extract::State as AxumState;
use hydrascale_api_types::certificate::{self as endpoints, EnableRequest, StatusJson};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AcmeChallengeType, AcmeMode, RenewAcmeCertificate, SetAcmeMode};
use hydrascale_state::State;
use hydrascale_types::Timestamp;

use super::body::JsonBody;
use super::error::ApiError;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_CERTIFICATE, status)
        .serve(endpoints::ENABLE_CERTIFICATE, enable)
        .serve(endpoints::DISABLE_CERTIFICATE, disable)
        .serve(endpoints::RENEW_CERTIFICATE, renew)
}

type Answer = Result<Json<StatusJson>, ApiError>;

async fn status(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
) -> Json<StatusJson> {
    Json(status_json(&api, &state))
}

async fn enable(
    AxumState(api): AxumState<ApiState>,
    JsonBody(request): JsonBody<EnableRequest>,
) -> Answer {
    let mode = if request.tls_only { AcmeMode::TlsOnly } else { AcmeMode::TlsAndPlain };
    change(&api, set_mode(mode)).await
}

async fn disable(AxumState(api): AxumState<ApiState>) -> Answer {
    change(&api, set_mode(AcmeMode::Off)).await
}

async fn renew(AxumState(api): AxumState<ApiState>) -> Answer {
    change(&api, Op::RenewAcmeCertificate(RenewAcmeCertificate {})).await
}

fn set_mode(mode: AcmeMode) -> Op {
    Op::SetAcmeMode(SetAcmeMode { mode: mode.into(), only_before_tailnet: false })
}

async fn change(api: &ApiState, op: Op) -> Answer {
    api.cluster.propose(op).await?;
    Ok(Json(status_json(api, &api.cluster.state())))
}

fn status_json(api: &ApiState, state: &State) -> StatusJson {
    let settings = state.acme_settings();
    let progress =
        settings.and_then(|_| state.acme().progress.as_ref()).cloned().unwrap_or_default();
    let certificate = progress.certificate.as_ref();
    let mut warnings = api.cluster.acme_warnings(state);
    if warnings.is_empty() && settings.is_none() {
        warnings.push("no certificate is ordered: set tls_letsencrypt_hostname".to_owned());
    }
    StatusJson {
        mode: match state.acme().mode() {
            AcmeMode::Off => "off",
            AcmeMode::TlsAndPlain => "tls-and-plain",
            AcmeMode::TlsOnly => "tls-only",
        }
        .to_owned(),
        hostname: settings.map(|it| it.hostname.clone()),
        directory_url: settings.map(|it| it.directory_url.clone()),
        profile: settings.map(|it| it.profile.clone()),
        challenge_type: settings
            .map(|it| match it.challenge_type() {
                AcmeChallengeType::Http => "HTTP-01",
                AcmeChallengeType::TlsAlpn => "TLS-ALPN-01",
                AcmeChallengeType::Dns => "DNS-01",
            })
            .map(str::to_owned),
        account_url: progress.account.map(|it| it.url),
        order_url: progress.order.map(|it| it.url),
        not_after: certificate.map(|it| Timestamp::from_unix_ms(it.not_after_ms)),
        renew_at: certificate.map(|it| Timestamp::from_unix_ms(it.renew_at_ms)),
        next_attempt: progress.failure.map(|it| Timestamp::from_unix_ms(it.retry_at_ms)),
        chain: certificate.map(|it| it.chain_pem.clone()),
        warnings,
    }
}
