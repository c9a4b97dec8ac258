//! `tailcfg.SSHPolicy`: rules for Tailscale SSH logins. Field names are lower camel case on the
//! wire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::Timestamp;

/// `tailcfg.SSHPolicy`: the first matching rule applies.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SshPolicy {
    /// Always written; an empty list rejects every login.
    pub rules: Vec<SshRule>,
}

/// `tailcfg.SSHRule`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SshRule {
    /// Time at which the rule expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_expires: Option<Timestamp>,
    /// Clients to which the rule applies; one match suffices.
    pub principals: Vec<SshPrincipal>,
    /// Requested user, or `*`, to local user: `""` means no match, `"="` means the requested user,
    /// but never root.
    pub ssh_users: BTreeMap<String, String>,
    /// Action on a match; clients skip a rule without an action.
    pub action: Option<SshAction>,
    /// Environment variables that the SSH client can set; `*` and `?` are wildcards.
    #[serde(skip_serializing_if = "is_default")]
    pub accept_env: Vec<String>,
}

/// `tailcfg.SSHPrincipal`: matches if any field matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SshPrincipal {
    /// Stable ID of a node.
    #[serde(skip_serializing_if = "is_default")]
    pub node: String,
    /// Address of a node.
    #[serde(rename = "nodeIP", skip_serializing_if = "is_default")]
    pub node_ip: String,
    /// Login name of the owner of a node.
    #[serde(skip_serializing_if = "is_default")]
    pub user_login: String,
    /// True if every client matches.
    #[serde(skip_serializing_if = "is_default")]
    pub any: bool,
}

/// `tailcfg.SSHAction`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SshAction {
    /// Text shown to the user.
    #[serde(skip_serializing_if = "is_default")]
    pub message: String,
    /// True if the login is rejected.
    #[serde(skip_serializing_if = "is_default")]
    pub reject: bool,
    /// True if the login is accepted.
    #[serde(skip_serializing_if = "is_default")]
    pub accept: bool,
    /// Maximum duration of the SSH session in nanoseconds; 0 means unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub session_duration: i64,
    /// True if agent forwarding is allowed.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_agent_forwarding: bool,
    /// URL that decides on the login.
    #[serde(skip_serializing_if = "is_default")]
    pub hold_and_delegate: String,
    /// True if local port forwarding is allowed.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_local_port_forwarding: bool,
    /// True if remote port forwarding is allowed.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_remote_port_forwarding: bool,
    /// Addresses of the session recorders, `ip:port`.
    #[serde(skip_serializing_if = "is_default")]
    pub recorders: Vec<String>,
    /// Action if recording fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_recording_failure: Option<SshRecorderFailureAction>,
}

/// `tailcfg.SSHRecorderFailureAction`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SshRecorderFailureAction {
    /// If set, rejects a session that cannot be recorded, with this message.
    #[serde(skip_serializing_if = "is_default")]
    pub reject_session_with_message: String,
    /// If set, ends a session whose recording fails, with this message.
    #[serde(skip_serializing_if = "is_default")]
    pub terminate_session_with_message: String,
    /// URL that is notified of the failure.
    #[serde(rename = "NotifyURL", skip_serializing_if = "is_default")]
    pub notify_url: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_written_with_lower_camel_names() {
        let rule = SshRule {
            principals: vec![SshPrincipal { node_ip: "100.64.0.1".into(), ..Default::default() }],
            ssh_users: [("*".to_owned(), "=".to_owned())].into(),
            action: Some(SshAction { accept: true, session_duration: 5, ..Default::default() }),
            ..SshRule::default()
        };
        assert_eq!(
            serde_json::to_string(&SshPolicy { rules: vec![rule] }).unwrap(),
            r#"{"rules":[{"principals":[{"nodeIP":"100.64.0.1"}],"sshUsers":{"*":"="},"action":{"accept":true,"sessionDuration":5}}]}"#
        );
        assert_eq!(serde_json::to_string(&SshPolicy::default()).unwrap(), r#"{"rules":[]}"#);
    }
}
