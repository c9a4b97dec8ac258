//! Responses of dry runs, undos, reports and explanations, which must reveal nothing new.

use serde_json::Value;

use super::oracle::{Oracle, Violation, require};
use super::world::secrets_in;

/// Parts of the paths whose responses are checked, with the names under which successes are counted.
const PATHS: [(&str, &str); 5] = [
    ("/dry-run/", "dry runs"),
    ("/v1/undo", "responses about undos"),
    ("/v1/deleted/", "responses about deleted objects"),
    ("/v1/access/report", "access reports"),
    ("/v1/me/explain", "explanations for members"),
];
/// Names from `start.rs` that the attacker's netmaps lack, with the areas whose readers know them.
const PRIVATE_NAMES: [(&str, &[&str]); 4] = [
    ("laptop", &["devices:core"]),
    ("resolver", &["devices:core", "dns"]),
    ("ivy", &["users", "policy_file", "devices:core", "auth_keys"]),
    ("planned6", &["policy_file"]),
];

/// Request of the attacker with its response.
pub(super) struct Exchange {
    pub(super) request: String,
    /// Scopes of which the request needs one.
    pub(super) scopes: &'static [&'static str],
    pub(super) status: u16,
    pub(super) response: Value,
}

impl Oracle {
    pub(super) fn check_knowledge(&mut self, exchange: &Exchange) -> Result<(), Violation> {
        let Exchange { request, scopes, status, response } = exchange;
        let Some((_, counter)) = PATHS.iter().find(|(path, _)| request.contains(*path)) else {
            return Ok(());
        };
        let text = response.to_string();
        require!(secrets_in(response).is_empty(), "secret: the response is {text}");
        let reads = |area: &str| self.given.has(&format!("{area}:read"));
        let words = Vec::from_iter(text.split(|letter: char| !letter.is_ascii_alphanumeric()));
        for (name, areas) in PRIVATE_NAMES {
            let is_known = request.contains(name)
                || reads("logs:configuration")
                || areas.iter().copied().any(reads);
            require!(is_known || !words.contains(&name), "knowledge: {name} is in {text}");
        }
        for list in ["gained", "lost", "potential"] {
            let total = response["effects"][list]["total"].as_u64().unwrap_or(0);
            require!(total == 0 || reads("policy_file"), "knowledge: the policy shows in {text}");
        }
        if *status < 300 {
            let has_scope = scopes.is_empty() || scopes.iter().any(|scope| self.given.has(scope));
            require!(has_scope, "scope: the request needs one of {scopes:?}");
            require!(!self.has_ended || scopes.is_empty(), "end: a request has succeeded");
            self.count(counter);
        }
        Ok(())
    }
}
