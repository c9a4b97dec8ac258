//! Small parts of a map response: health messages, pings, dial plan and debug settings.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Base64, is_default};

/// `tailcfg.DisplayMessage` (capver 117): a health message shown to the user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DisplayMessage {
    /// Short title.
    pub title: String,
    /// Full text.
    pub text: String,
    /// Severity, which selects how prominently the message is shown.
    pub severity: Severity,
    /// True if the problem breaks connectivity to the tailnet.
    #[serde(skip_serializing_if = "is_default")]
    pub impacts_connectivity: bool,
    /// Action that the user can take.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary_action: Option<DisplayMessageAction>,
}

/// `tailcfg.DisplayMessageSeverity`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Shown as a pop-up.
    High,
    /// Shown in the normal status.
    #[default]
    Medium,
    /// Shown only on request.
    Low,
}

/// `tailcfg.DisplayMessageAction`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DisplayMessageAction {
    /// URL that the button opens.
    #[serde(rename = "URL")]
    pub url: String,
    /// Text on the button.
    pub label: String,
}

/// `tailcfg.ClientVersion` (capver 73).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClientVersion {
    /// True if the client is up to date.
    #[serde(skip_serializing_if = "is_default")]
    pub running_latest: bool,
    /// Newest client version.
    #[serde(skip_serializing_if = "is_default")]
    pub latest_version: String,
    /// True if the update fixes a security problem.
    #[serde(skip_serializing_if = "is_default")]
    pub urgent_security_update: bool,
    /// True if the client must notify the user.
    #[serde(skip_serializing_if = "is_default")]
    pub notify: bool,
    /// URL that the notification opens.
    #[serde(rename = "NotifyURL", skip_serializing_if = "is_default")]
    pub notify_url: String,
    /// Text of the notification.
    #[serde(skip_serializing_if = "is_default")]
    pub notify_text: String,
}

/// `tailcfg.Debug`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Debug {
    /// Seconds that the client sleeps before it continues to read.
    #[serde(skip_serializing_if = "is_default")]
    pub sleep_seconds: f64,
    /// True if the client must stop log upload until its process ends.
    #[serde(skip_serializing_if = "is_default")]
    pub disable_log_tail: bool,
    /// Exit code with which the client's process must exit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit: Option<i32>,
}

/// `tailcfg.ControlDialPlan`: addresses at which the client reaches the control plane next time; an
/// empty plan means DNS lookup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ControlDialPlan {
    /// Addresses that the client dials in parallel.
    pub candidates: Vec<ControlIpCandidate>,
}

/// `tailcfg.ControlIPCandidate`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ControlIpCandidate {
    /// Address to dial; host name, port and SNI still come from the server URL.
    #[serde(rename = "IP", skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
    /// Seconds to wait before dialling.
    #[serde(skip_serializing_if = "is_default")]
    pub dial_start_delay_sec: f64,
    /// Timeout of the connection attempt in seconds; 0 fails at once.
    pub dial_timeout_sec: f64,
    /// Priority: tailscale-rs tries the highest first, the Go client ignores it.
    #[serde(skip_serializing_if = "is_default")]
    pub priority: i64,
}

/// `tailcfg.PingRequest`. `URLIsNoise` and `Types` are always written because tailscale-rs requires
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PingRequest {
    /// URL that receives the answer; unique, because clients ignore a repeated URL.
    #[serde(rename = "URL")]
    pub url: String,
    /// True if the client must request the URL through the Noise session.
    #[serde(rename = "URLIsNoise")]
    pub url_is_noise: bool,
    /// True if the client must log the ping.
    #[serde(skip_serializing_if = "is_default")]
    pub log: bool,
    /// Comma-separated ping types: `disco`, `TSMP`, `ICMP`, `peerapi` or `c2n`; empty means a HEAD
    /// request to the URL.
    pub types: String,
    /// Address to ping.
    #[serde(rename = "IP", skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
    /// HTTP/1.x request, for `c2n`.
    #[serde(skip_serializing_if = "Base64::is_empty")]
    pub payload: Base64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_always_writes_what_tailscale_rs_requires() {
        let ping = PingRequest { url: "https://x/1".into(), ..PingRequest::default() };
        assert_eq!(
            serde_json::to_string(&ping).unwrap(),
            r#"{"URL":"https://x/1","URLIsNoise":false,"Types":""}"#
        );
    }
}
