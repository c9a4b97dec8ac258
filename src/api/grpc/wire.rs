//! Conversion between the messages of unary calls and JSON.
//!
//! A message is preceded by a flag for compression (1 byte) and its length (4 bytes, big endian).

use std::fmt::Display;
use std::future::ready;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body_util::BodyExt;
use hydrascale_state::POLICY_BYTES_MAX;
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor};
use serde::Deserialize;
use tonic::{Code, Status};

use super::methods::Fields;
use crate::body::read_bytes;
use crate::error::{ApiError, ErrorKind};

/// Maximum size of a request; the largest one contains a policy.
pub(super) const REQUEST_BYTES_MAX: usize = POLICY_BYTES_MAX + 1024;
/// Maximum length of an error text. Escaping may triple it, and clients accept 8 KiB of headers.
const TEXT_BYTES_MAX: usize = 2048;

/// Reads the message of a request.
pub(super) async fn read(kind: MessageDescriptor, body: Body) -> Result<Fields, ApiError> {
    let bytes = read_bytes(body, REQUEST_BYTES_MAX).await?;
    let message = match bytes.split_first_chunk::<5>() {
        Some(([0, length @ ..], rest)) if u32::from_be_bytes(*length) as usize == rest.len() => {
            rest
        }
        Some(([1, ..], _)) => {
            let detail = "compression is not supported: turn it off in the client";
            return Err(ApiError::new(ErrorKind::MethodNotAllowed, detail));
        }
        _ => return Err(invalid("a call must contain exactly one")),
    };
    let message = DynamicMessage::decode(kind, message).map_err(invalid)?;
    serde_json::to_value(message).and_then(serde_json::from_value).map_err(invalid)
}

/// Encodes JSON as a message with its prefix. Fields that headscale lacks are omitted.
pub(super) fn encode(kind: MessageDescriptor, json: &[u8]) -> Result<Bytes, ApiError> {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let mut json = serde_json::Deserializer::from_slice(json);
    let message = DynamicMessage::deserialize_with_options(kind, &mut json, &options)
        .map_err(internal)?
        .encode_to_vec();
    let length = u32::try_from(message.len()).map_err(internal)?;
    Ok([&[0][..], &length.to_be_bytes(), &message].concat().into())
}

/// Returns the response of a successful call.
pub(super) fn response(message: Bytes) -> Response {
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let body = Body::from(message).with_trailers(ready(Some(Ok(trailers))));
    ([(CONTENT_TYPE, "application/grpc")], Body::new(body)).into_response()
}

/// Returns the status in the body of a REST error.
pub(super) fn status(json: &[u8]) -> Status {
    #[derive(Deserialize)]
    struct Problem {
        code: i32,
        message: String,
        #[serde(default)]
        errors: serde_json::Value,
    }
    let Ok(Problem { code, mut message, errors }) = serde_json::from_slice(json) else {
        return Status::internal("the refusal has no gRPC code");
    };
    if message.len() > TEXT_BYTES_MAX {
        message.truncate(message.floor_char_boundary(TEXT_BYTES_MAX));
        message.push_str("...");
    }
    let mut status = Status::new(Code::from_i32(code), message);
    let location = errors[0]["location"].as_str().unwrap_or_default();
    if let Some(field) = location.split_once('.').and_then(|(_, name)| name.parse().ok()) {
        status.metadata_mut().insert("invalid-field", field);
    }
    status
}

fn invalid(error: impl Display) -> ApiError {
    ApiError::bad_request(format!("invalid message: {error}"))
}

pub(super) fn internal(error: impl Display) -> ApiError {
    ApiError::new(ErrorKind::Internal, format!("cannot convert the response: {error}"))
}
