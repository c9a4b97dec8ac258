//! Paths, credentials and bodies that each kind of receiver expects.

use data_encoding::BASE64;
use hydrascale_api_types::log_streams::LogFormat::{self, *};
use hydrascale_proto::state::v1::LogDestination;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderName};
use reqwest::Url;
use serde_json::{Value, json};

use crate::message::Message;

/// Adds the usual path of a service to a URL that lacks it.
pub(super) fn complete_path(url: &mut Url, format: LogFormat) {
    let path = url.path().trim_end_matches('/').to_owned();
    match (format, path.as_str()) {
        (Splunk, "") => url.set_path("/services/collector/event"),
        (Datadog, "") => url.set_path("/api/v2/logs"),
        (Elastic, "") => url.set_path("/hydrascale-audit/_bulk"),
        (Elastic, index) if !index.ends_with("/_bulk") => url.set_path(&format!("{index}/_bulk")),
        _ => {}
    }
}

/// Returns the header with the secret.
pub(super) fn credentials(
    format: LogFormat,
    destination: &LogDestination,
) -> Option<(HeaderName, String)> {
    let LogDestination { user, secret, .. } = destination;
    let value = match format {
        _ if secret.is_empty() => return None,
        Syslog | S3 => return None,
        Datadog => return Some((HeaderName::from_static("dd-api-key"), secret.clone())),
        Json | Elastic if !user.is_empty() => {
            format!("Basic {}", BASE64.encode(format!("{user}:{secret}").as_bytes()))
        }
        Json | Axiom | Panther => format!("Bearer {secret}"),
        Elastic => format!("ApiKey {secret}"),
        Splunk => format!("Splunk {secret}"),
        Cribl => secret.clone(),
    };
    Some((AUTHORIZATION, value))
}

/// Returns the content type and the body for some messages.
pub(super) fn body(format: LogFormat, messages: &[Message], host: &str) -> (&'static str, String) {
    let each = |render: &dyn Fn(&Message) -> String| String::from_iter(messages.iter().map(render));
    match format {
        Json | S3 | Axiom | Cribl | Panther => {
            ("application/x-ndjson", each(&|message| format!("{}\n", message.json)))
        }
        Syslog => ("", each(&|message| message.syslog_frame(host))),
        Splunk => ("application/json", each(&|message| splunk_event(message, host))),
        Elastic => ("application/x-ndjson", each(&bulk_item)),
        Datadog => {
            // Datadog silently drops an entry whose `timestamp` is older than 18 hours.
            let entry = |message: &Message| json!({"ddsource": "hydrascale", "service": "hydrascale", "hostname": host, "message": message.json});
            ("application/json", Value::from_iter(messages.iter().map(entry)).to_string())
        }
    }
}

fn splunk_event(message: &Message, host: &str) -> String {
    let ms = message.time.unix_ms();
    let head = format!(r#""time":{}.{:03},"host":{}"#, ms / 1000, ms % 1000, json!(host));
    format!("{{{head},\"source\":\"hydrascale\",\"event\":{}}}\n", message.json)
}

/// The ID makes a repetition a conflict instead of a copy. A data stream needs `@timestamp`.
fn bulk_item(message: &Message) -> String {
    let action = json!({"create": {"_id": message.key}});
    let fields = message.json.strip_prefix('{').unwrap_or_default();
    format!("{action}\n{{\"@timestamp\":\"{}\",{fields}\n", message.time)
}

/// Returns the first error in an answer of Elasticsearch, whose own status is 200 even then. Returns
/// `None` if it is not such an answer.
#[expect(clippy::option_option, reason = "the only caller tells the three cases apart")]
pub(super) fn bulk_error(answer: &[u8]) -> Option<Option<(StatusCode, String)>> {
    let answer: Value = serde_json::from_slice(answer).ok()?;
    if !answer["errors"].as_bool()? {
        return Some(None);
    }
    for item in answer["items"].as_array()?.iter().map(|item| &item["create"]) {
        let status = StatusCode::from_u16(item["status"].as_u64()?.try_into().ok()?).ok()?;
        if !status.is_success() && status != StatusCode::CONFLICT {
            return Some(Some((status, item["error"].to_string())));
        }
    }
    Some(None)
}
