//! Rights in words.

use hydrascale_state::rights::Rights;

/// Scopes, and what they cover. Other scopes are shown by their names.
const AREAS: [(&str, &str); 19] = [
    ("all", "everything except cluster secrets, recorded sessions and other tailnets"),
    ("api_access_tokens", "API keys"),
    ("auth_keys", "pre-auth keys"),
    ("cluster", "replicas"),
    ("cluster:secrets", "cluster secrets"),
    ("devices:core", "nodes"),
    ("devices:posture_attributes", "device posture"),
    ("devices:routes", "routes"),
    ("dns", "DNS"),
    ("feature_settings", "settings"),
    ("federated_keys", "federated identities"),
    ("logs:configuration", "the audit log"),
    ("oauth_keys", "OAuth clients"),
    ("policy_file", "the policy"),
    ("recordings", "recorded sessions"),
    ("services", "services"),
    ("tailnets", "tailnets"),
    ("users", "users"),
    ("webhooks", "webhooks"),
];

/// Describes rights, such as `change DNS; read users`.
pub(super) fn in_words(rights: Rights) -> String {
    if rights == Rights::UNLIMITED {
        return "change everything".to_owned();
    }
    let scopes = rights.scopes();
    let phrase = |verb: &str, is_read: bool| {
        let named = scopes.iter().filter(|scope| scope.ends_with(":read") == is_read);
        let areas = Vec::from_iter(named.map(|scope| area(scope.trim_end_matches(":read"))));
        (!areas.is_empty()).then(|| format!("{verb} {}", areas.join(", ")))
    };
    let phrases = Vec::from_iter(phrase("change", false).into_iter().chain(phrase("read", true)));
    if phrases.is_empty() { "none".to_owned() } else { phrases.join("; ") }
}

fn area(scope: &str) -> &str {
    AREAS.iter().find(|(name, _)| *name == scope).map_or(scope, |(_, words)| *words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scope_has_words_and_no_rights_are_called_none() {
        for scope in Rights::scope_names() {
            assert!(AREAS.iter().any(|(name, _)| *name == scope), "{scope}");
        }
        assert_eq!(in_words(Rights::NONE), "none");
    }
}
