//! Streams of the audit log, of connections and of sessions to other systems.

use hydrascale_state::rights::Area::Audit;
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Method::{Delete, Get, Patch, Post};
use crate::Permission::{Read, Write};
use crate::parameter::Kind::Text;
use crate::parameter::{Parameter, path};
use crate::schema::Time;
use crate::{Empty, Endpoint, NoBody};

const NAME: Parameter = path("name", Text, "Name of the stream.");

pub const LIST_LOG_STREAMS: Endpoint<NoBody, LogStreams> =
    Endpoint::v1(Get, "/log-stream", Read(Audit), "log_stream.list")
        .openapi("listLogStreams", "List the log streams");

pub const CREATE_LOG_STREAM: Endpoint<NewLogStream, LogStreamJson> =
    Endpoint::v1(Post, "/log-stream", Write(Audit), "log_stream.create")
        .sentence("created", "create %")
        .openapi("createLogStream", "Test a receiver, and stream records to it")
        .validated_field("body.name")
        .calls_out();

pub const UPDATE_LOG_STREAM: Endpoint<DestinationFields, LogStreamJson, 1> =
    Endpoint::v1(Patch, "/log-stream/{name}", Write(Audit), "log_stream.update")
        .sentence("changed", "change %")
        .openapi("updateLogStream", "Change the given fields of a stream, and test its receiver")
        .parameters(&[NAME])
        .calls_out();

pub const DELETE_LOG_STREAM: Endpoint<NoBody, Empty, 1> =
    Endpoint::v1(Delete, "/log-stream/{name}", Write(Audit), "log_stream.delete")
        .sentence("deleted", "delete %")
        .openapi("deleteLogStream", "Delete a stream")
        .parameters(&[NAME]);

/// Protocol of a receiver. `axiom` and `panther` are the same as `json`, and `cribl` differs only in
/// the header of its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    Json,
    Splunk,
    Elastic,
    Datadog,
    Syslog,
    S3,
    Axiom,
    Cribl,
    Panther,
}

impl LogFormat {
    const NAMES: [(Self, &str); 9] = [
        (Self::Json, "json"),
        (Self::Splunk, "splunk"),
        (Self::Elastic, "elastic"),
        (Self::Datadog, "datadog"),
        (Self::Syslog, "syslog"),
        (Self::S3, "s3"),
        (Self::Axiom, "axiom"),
        (Self::Cribl, "cribl"),
        (Self::Panther, "panther"),
    ];

    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize].1
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|known| known.1 == name).map(|known| known.0)
    }
}

/// What a stream carries. It cannot be changed later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogRecords {
    #[default]
    Audit,
    Connections,
    /// Descriptions of recorded sessions, without their content.
    Sessions,
}

/// Receiver of a stream. In an update, an absent field keeps its value, and an empty one clears it.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
#[schema(as = LogDestination)]
pub struct DestinationFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<LogFormat>,
    /// HTTPS endpoint; `tls://HOST:PORT` for syslog; for S3, the endpoint unless it is Amazon's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// User for Basic authentication; for S3, the ID of the access key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Token, password or secret access key. It is never returned, and a new host needs it again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Certificate authorities in PEM, to trust instead of the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_certificate: Option<String>,
    /// `none`, `gzip` or `zstd`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compression: Option<String>,
    /// Time for which records are collected before they are sent, up to a day; 0 sends them at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period_minutes: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// Region of the bucket; `us-east-1` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Directory of the objects in the bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewLogStream {
    /// Lowercase letters, digits and hyphens.
    pub name: String,
    pub records: LogRecords,
    pub destination: DestinationFields,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LogStreams {
    pub streams: Vec<LogStreamJson>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = LogStream)]
pub struct LogStreamJson {
    pub name: String,
    pub records: LogRecords,
    /// Format and receiver, without secrets.
    pub summary: String,
    /// Without the secret. A caller who cannot change streams gets no path in the URL.
    pub destination: DestinationFields,
    pub has_secret: bool,
    #[schema(value_type = Time)]
    pub created_at: Timestamp,
    /// ID of the last audit record that is known to have arrived. It can be a few seconds behind.
    /// Empty for other records.
    pub last_record: String,
    /// Time of the oldest audit record that has not arrived.
    #[schema(value_type = Option<Time>)]
    pub waiting_since: Option<Timestamp>,
    /// Reason why the receiver gets no records.
    pub failure: Option<String>,
    /// Explanation, if the stream has stopped with the rights of its holder.
    pub paused: Option<String>,
}
