//! Log streaming. These routes manage the stream named `default` for the log type `configuration`,
//! and the stream of connections named `network`.

use hydrascale_state::rights::Area::Audit;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TAILNET;
use crate::Method::{Delete, Get, Put};
use crate::Permission::{Read, Write};
use crate::log_streams::LogFormat;
use crate::parameter::Kind::OneOf;
use crate::parameter::{Parameter, path};
use crate::{Empty, Endpoint, NoBody};

const LOG_TYPE: Parameter = path("logType", OneOf(&["configuration", "network"]), "");
const PATH: &str = "/tailnet/{tailnet}/logging/{type}/stream";

pub const GET_LOG_STREAMING: Endpoint<NoBody, LogStreaming, 2> =
    Endpoint::v2(Get, PATH, Read(Audit), "log_stream.get")
        .openapi("getLogStreamingConfiguration", "Show the stream of a log type")
        .parameters(&[TAILNET, LOG_TYPE]);

pub const SET_LOG_STREAMING: Endpoint<LogStreaming, Empty, 2> =
    Endpoint::v2(Put, PATH, Write(Audit), "log_stream.set")
        .sentence("set", "set up %")
        .openapi("setLogStreamingConfiguration", "Create or replace the stream of a log type")
        .parameters(&[TAILNET, LOG_TYPE])
        .calls_out();

pub const DISABLE_LOG_STREAMING: Endpoint<NoBody, Empty, 2> =
    Endpoint::v2(Delete, PATH, Write(Audit), "log_stream.delete")
        .openapi("disableLogStreaming", "Delete the stream of a log type")
        .parameters(&[TAILNET, LOG_TYPE]);

/// A response has neither `token` nor `s3SecretAccessKey`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
#[schema(as = LogstreamEndpointConfiguration)]
pub struct LogStreaming {
    /// As in the path.
    pub log_type: String,
    pub destination_type: Option<LogFormat>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub url: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub token: String,
    pub upload_period_minutes: u32,
    /// `none`, `gzip` or `zstd`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub compression_format: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub s3_bucket: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub s3_region: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub s3_key_prefix: String,
    /// Only `accesskey` is supported.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub s3_authentication_type: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub s3_access_key_id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub s3_secret_access_key: String,
}
