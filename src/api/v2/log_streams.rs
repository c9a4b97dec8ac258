//! Routes under `/logging/{type}/stream`, which show two of the streams in Tailscale's terms.

use hydrascale_api_types::log_streams::LogFormat;
use hydrascale_api_types::v2::log_streams::{self as endpoints, LogStreaming};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_proto::state::v1::{LogDestination, LogStreamRow, StreamRecords};
use hydrascale_state::State;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::log_streams;

/// Value that Tailscale's Terraform provider sends if its resource has no user, and expects back.
const DEFAULT_USER: &str = "user";
const ACCESS_KEY: &str = "accesskey";

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_LOG_STREAMING, get)
        .serve(endpoints::SET_LOG_STREAMING, set)
        .serve(endpoints::DISABLE_LOG_STREAMING, delete)
}

/// Returns the name and the records of the stream for a log type.
fn stream_of(log_type: &str) -> ApiResult<(&'static str, StreamRecords)> {
    match log_type {
        "configuration" => Ok(("default", StreamRecords::Audit)),
        "network" => Ok(("network", StreamRecords::Connections)),
        _ => Err(ApiError::bad_request("the log type must be configuration or network")
            .at("path.logType")),
    }
}

fn find<'a>(state: &'a State, log_type: &str) -> ApiResult<&'a LogStreamRow> {
    let (name, records) = stream_of(log_type)?;
    let other = || ApiError::not_found(format!("the log stream {name} carries other records"));
    Some(log_streams::find(state, name)?).filter(|row| row.records() == records).ok_or_else(other)
}

async fn get(call: Call, [_, log_type]: Path<2>, _: NoBody) -> ApiResult<LogStreaming> {
    let state = call.state();
    let stream = find(&state, &log_type)?;
    let fields = log_streams::render(&call, &state, stream)?.destination;
    let compression = fields.compression.filter(|name| !name.is_empty());
    let json = LogStreaming {
        log_type,
        destination_type: fields.format,
        url: fields.url.unwrap_or_default(),
        user: fields.user.unwrap_or_default(),
        upload_period_minutes: fields.period_minutes.unwrap_or_default(),
        compression_format: compression.unwrap_or_else(|| "none".to_owned()),
        s3_bucket: fields.bucket.unwrap_or_default(),
        s3_region: fields.region.unwrap_or_default(),
        s3_key_prefix: fields.prefix.unwrap_or_default(),
        ..LogStreaming::default()
    };
    if fields.format != Some(LogFormat::S3) {
        return Ok(json);
    }
    Ok(LogStreaming {
        s3_authentication_type: ACCESS_KEY.to_owned(),
        s3_access_key_id: json.user.clone(),
        user: DEFAULT_USER.to_owned(),
        ..json
    })
}

async fn set(mut call: Call, [_, log_type]: Path<2>, body: LogStreaming) -> ApiResult<Empty> {
    let (name, records) = stream_of(&log_type)?;
    if !["", ACCESS_KEY].contains(&body.s3_authentication_type.as_str()) {
        let detail = "s3AuthenticationType must be accesskey: a stream never uses the identity of a \
                      replica, so it cannot assume a role";
        return Err(ApiError::bad_request(detail).at("body.s3AuthenticationType"));
    }
    let is_s3 = body.destination_type == Some(LogFormat::S3);
    let (user, secret) = if is_s3 {
        (body.s3_access_key_id, body.s3_secret_access_key)
    } else {
        (body.user, body.token)
    };
    let destination = LogDestination {
        format: body.destination_type.map_or("", LogFormat::name).to_owned(),
        url: body.url,
        user,
        secret,
        authority: String::new(),
        compression: body.compression_format,
        period_minutes: body.upload_period_minutes,
        bucket: body.s3_bucket,
        region: body.s3_region,
        prefix: body.s3_key_prefix,
    };
    let locate = |field: &str| format!("body.{}", field_name(field, is_s3));
    log_streams::save(&mut call, name, records, destination, locate).await?;
    Ok(Empty {})
}

async fn delete(call: Call, [_, log_type]: Path<2>, body: NoBody) -> ApiResult<Empty> {
    let name = find(&call.state_for([]), &log_type)?.name.clone();
    log_streams::delete(call, [name], body).await
}

/// Returns Tailscale's name for a field of API v1.
fn field_name(field: &str, is_s3: bool) -> &str {
    match field {
        "user" if is_s3 => "s3AccessKeyId",
        "secret" if is_s3 => "s3SecretAccessKey",
        "secret" => "token",
        "format" => "destinationType",
        "compression" => "compressionFormat",
        "periodMinutes" => "uploadPeriodMinutes",
        "bucket" => "s3Bucket",
        "region" => "s3Region",
        "prefix" => "s3KeyPrefix",
        same => same,
    }
}
