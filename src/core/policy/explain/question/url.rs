//! URLs as destinations.

use std::net::IpAddr;

use super::ExplainErrorReason;

/// Schemes with their usual TCP ports.
const PORTS: [(&str, u16); 19] = [
    ("ftp", 21),
    ("git", 9418),
    ("http", 80),
    ("https", 443),
    ("ldap", 389),
    ("ldaps", 636),
    ("mongodb", 27017),
    ("mysql", 3306),
    ("postgres", 5432),
    ("postgresql", 5432),
    ("rdp", 3389),
    ("redis", 6379),
    ("sftp", 22),
    ("smb", 445),
    ("ssh", 22),
    ("telnet", 23),
    ("vnc", 5900),
    ("ws", 80),
    ("wss", 443),
];

/// Returns `HOST:PORT` of a URL, without its password and its path; `None` for another text. As in
/// a browser, a host with a path needs no scheme.
pub(super) fn authority(text: &str) -> Option<Result<String, ExplainErrorReason>> {
    // The policy names a user of a provider as `https://ISSUER/SUBJECT@`.
    if text.split(':').any(|part| part.ends_with('@')) {
        return None;
    }
    let is_scheme =
        |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "+-".contains(c));
    let (scheme, rest) = match text.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        Some((scheme, rest)) => (scheme.to_lowercase(), rest),
        None if has_path(text) => ("https".to_owned(), text),
        None => return None,
    };
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.to_lowercase();
    if host.rsplit(']').next()?.contains(':') {
        return Some(Ok(host));
    }
    Some(match PORTS.iter().find(|(name, _)| *name == scheme) {
        Some((_, port)) => Ok(format!("{host}:{port}")),
        None => Err(ExplainErrorReason::Scheme(format!("{scheme:.32}"))),
    })
}

/// Returns false for the other texts with a slash: subnets, and the names of groups and accounts.
fn has_path(text: &str) -> bool {
    let Some((authority, path)) = text.split_once('/') else { return false };
    let is_address = authority.parse::<IpAddr>().is_ok();
    let (host, port) = authority.split_once(':').unwrap_or((authority, "0"));
    let is_subnet = is_address && path.starts_with(|c: char| c.is_ascii_digit());
    let is_host = host.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c));
    !is_subnet && is_host && !host.is_empty() && port.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnets_groups_and_accounts_are_not_urls() {
        for text in [
            "10.0.0.0/8:80",
            "fd00::/8",
            "[fd00::/8]:80",
            "group:/ops/db",
            "https://id/ann@:22",
            "web",
        ] {
            assert_eq!(authority(text), None, "{text}");
        }
        assert_eq!(authority("10.0.0.1/admin"), Some(Ok("10.0.0.1:443".to_owned())));
    }
}
