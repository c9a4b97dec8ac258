//! Keys of the certificate from an ACME authority.

use super::*;

fn text(lines: &str) -> String {
    format!("{MINIMAL}tls_letsencrypt_hostname: HS.example.org\n{lines}\n")
}

#[test]
fn the_defaults_are_those_of_headscale_and_the_digest_stays() {
    let config = check(&text("tls_letsencrypt_cache_dir: cache")).unwrap();
    assert_eq!(config.summary().shared_keys, check(MINIMAL).unwrap().summary().shared_keys);
    assert!(format!("{:?}", config.notices).contains("tls_letsencrypt_cache_dir: no effect"));
    let acme = config.acme.unwrap();
    assert_eq!(acme.settings.hostname, "hs.example.org");
    assert!(acme.settings.directory_url.contains("letsencrypt.org"));
    assert_eq!(acme.listen.unwrap().port(), 80);
}

#[test]
fn only_invalid_values_that_headscale_starts_with_stop_no_replica() {
    let config = check(&text("acme_url: http://ca.example")).unwrap();
    assert!(config.acme.is_none());
    assert_eq!(config.unsupported.len(), 1);
    assert!(errors(&text("tls_letsencrypt_listen: nowhere")).contains("must be ip:port"));
}

#[test]
fn the_dns_challenge_needs_a_provider() {
    let error = check(&text("tls_letsencrypt_challenge_type: DNS-01")).unwrap_err();
    assert!(format!("{error:?}").contains("dns.certificates.provider"));
}
