//! Names of users and groups of identity providers.

pub(crate) mod apply;

use std::fmt::Write as _;

/// Maximum number of groups of a user; further ones, in sorted order, are ignored. They are stored
/// in the user's row. Entra ID puts at most 200 into a token, Okta 100.
pub const USER_GROUPS_MAX: usize = 512;

/// Returns [`crate::User::provider_id`] for a subject of an issuer: `<issuer>/<subject>`, with the
/// subject escaped as one segment of a URL, so that different identities get different IDs. A
/// slash at the end of the issuer is dropped: both forms have the same discovery document.
///
/// The result equals headscale's ID, except where that ID is ambiguous: if the subject contains one
/// of `/%?#` or has spaces at its ends, or if the path of the issuer has empty segments. Such an
/// imported user gets this ID at the first login.
pub fn provider_id(issuer: &str, subject: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~$&+,:;=@".contains(&byte);
    // Go escapes these only together with other characters.
    let is_optional = |byte: u8| b"!'()*[]".contains(&byte);
    let is_valid = subject.bytes().all(|byte| is_plain(byte) || is_optional(byte));
    let mut id = format!("{}/", issuer.strip_suffix('/').unwrap_or(issuer));
    for byte in subject.bytes() {
        if is_valid || is_plain(byte) {
            id.push(char::from(byte));
        } else {
            let _ = write!(id, "%{byte:02X}");
        }
    }
    id
}

/// Returns the entry of [`crate::User::groups`] for a group of the provider with this configured
/// name, which must not contain `@`. Policies write it as `group:NAME@PROVIDER`.
pub fn provider_group(name: &str, provider: &str) -> String {
    format!("{name}@{provider}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn usual_identities_have_the_ids_of_headscale() {
        for (issuer, subject, id) in [
            ("https://idp/o/vpn/", "7f-a", "https://idp/o/vpn/7f-a"),
            ("https://idp", "o'hara@a.org", "https://idp/o'hara@a.org"),
            ("https://idp/", "auth0|17", "https://idp/auth0%7C17"),
            ("https://idp/a", "..", "https://idp/a/.."),
        ] {
            assert_eq!(provider_id(issuer, subject), id);
        }
    }

    #[test]
    fn different_identities_have_different_ids() {
        let mut ids = BTreeSet::new();
        for issuer in ["https://idp", "https://idp/a", "https://idp//a"] {
            for subject in ["b", "B", "/b", "b/", " b", "a/b", "a//b", "a%2Fb", "%62"] {
                assert!(ids.insert(provider_id(issuer, subject)), "{subject}");
            }
        }
    }
}
