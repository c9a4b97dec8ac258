//! Certificate of the cluster from an ACME authority (`tls_letsencrypt_*`, `acme_*`).
//!
//! headscale starts with any host name and any URL of a directory. An invalid one is therefore
//! reported as unsupported, and the replica runs without ACME.

use std::fmt::Display;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use axum::http::Uri;
use hickory_proto::rr::Name;
use hydrascale_netmap_config::CHALLENGE_PREFIX;
use hydrascale_proto::state::v1::{AcmeChallengeType, AcmeSettings};
use instant_acme::LetsEncrypt;

use super::dns_provider::DnsProviderConfig;
use super::listeners::check_readable;
use crate::address::{DomainError, ServerUrl, UrlError, parse_ascii_domain, read_listen_addr};
use crate::reader::Reader;

const HOSTNAME: &str = "tls_letsencrypt_hostname";
const CHALLENGE_TYPE: &str = "tls_letsencrypt_challenge_type";
const LISTEN: &str = "tls_letsencrypt_listen";
const CA_FILE: &str = "acme_ca_file";
const CACHE_DIR: &str = "tls_letsencrypt_cache_dir";

/// ACME configuration of a replica.
#[derive(Clone, Debug)]
pub struct AcmeConfig {
    /// Settings that should be equal on all replicas.
    pub settings: AcmeSettings,
    /// Address of the listener for HTTP-01 (`tls_letsencrypt_listen`); absent with other challenges.
    pub listen: Option<SocketAddr>,
    /// Additional root certificates for connections to the authority (`acme_ca_file`).
    pub ca_file: Option<PathBuf>,
}

impl AcmeConfig {
    /// Returns `None` without a host name, and if a value is invalid.
    pub(crate) fn read(
        reader: &mut Reader<'_>,
        server_url: &ServerUrl,
        provider: Option<&DnsProviderConfig>,
        base_domain: &str,
    ) -> Option<Self> {
        let [hostname, url, email, profile, _, cache_dir] =
            [HOSTNAME, "acme_url", "acme_email", "acme_profile", LISTEN, CACHE_DIR]
                .map(|key| text(reader, key));
        let ca_file = reader.path(CA_FILE);
        let challenge_type = reader.parse(CHALLENGE_TYPE, parse_challenge_type).unwrap_or_default();
        let hostname = value_or_report(reader, HOSTNAME, parse_hostname(&hostname?))?;
        let url = url.unwrap_or_else(|| LetsEncrypt::Production.url().to_owned());
        let mut settings = AcmeSettings {
            hostname,
            directory_url: value_or_report(reader, "acme_url", parse_url(url))?,
            email: email.unwrap_or_default(),
            profile: profile.unwrap_or_default(),
            challenge_type: challenge_type.into(),
            record_name: String::new(),
        };
        let listen = match challenge_type {
            AcmeChallengeType::Http => {
                let listen = read_listen_addr(reader, LISTEN);
                Some(listen.unwrap_or_else(|| (Ipv6Addr::UNSPECIFIED, 80).into()))
            }
            AcmeChallengeType::TlsAlpn => None,
            AcmeChallengeType::Dns => {
                settings.record_name =
                    record_name(reader, &settings.hostname, provider, base_domain);
                None
            }
        };
        if cache_dir.is_some() {
            reader.notice(format!(
                "{CACHE_DIR}: no effect: account and certificate are in the replicated state, and \
                 the files in this directory are not imported"
            ));
        }
        if !server_url.is_https() || server_url.host() != settings.hostname {
            reader.notice(format!(
                "{HOSTNAME}: clients use the certificate only if server_url starts with https://{}",
                settings.hostname
            ));
        }
        if let Some(path) = &ca_file {
            check_readable(reader, CA_FILE, path);
        }
        Some(Self { settings, listen, ca_file })
    }
}

fn text(reader: &mut Reader<'_>, key: &str) -> Option<String> {
    let text = reader.setting(key)?.text()?.trim().to_owned();
    Some(text).filter(|text| !text.is_empty())
}

fn value_or_report<T>(
    reader: &mut Reader<'_>,
    key: &str,
    parsed: Result<T, impl Display>,
) -> Option<T> {
    if let Err(problem) = &parsed {
        reader.unsupported(format!(
            "{key}: {problem}; this replica gets no certificate, so clients of an https server_url \
             cannot connect"
        ));
    }
    parsed.ok()
}

/// Returns the name of the TXT record. A provider that cannot write below the host name writes below
/// the base domain.
fn record_name(
    reader: &mut Reader<'_>,
    hostname: &str,
    provider: Option<&DnsProviderConfig>,
    base_domain: &str,
) -> String {
    let name = format!("{CHALLENGE_PREFIX}{hostname}");
    let is_in = |zone: &Name| {
        Name::from_ascii(format!("{name}.")).is_ok_and(|parsed| zone.zone_of(&parsed))
    };
    match provider {
        None => reader.fail_key(CHALLENGE_TYPE, "DNS-01 requires dns.certificates.provider"),
        Some(DnsProviderConfig::Rfc2136(server)) if !is_in(&server.zone) => {
            let alias = format!("{CHALLENGE_PREFIX}{base_domain}");
            reader.notice(format!("{CHALLENGE_TYPE}: {name} must be a CNAME for {alias}"));
            return alias;
        }
        Some(_) => {}
    }
    name
}

fn parse_hostname(text: &str) -> Result<String, AcmeValueError> {
    if text.parse::<IpAddr>().is_ok() {
        return Err(AcmeValueError::HostnameIsAddress);
    }
    Ok(parse_ascii_domain(text)?)
}

fn parse_url(text: String) -> Result<String, AcmeValueError> {
    let is_valid = ServerUrl::parse(&text)?.is_https() && text.parse::<Uri>().is_ok();
    is_valid.then_some(text).ok_or(AcmeValueError::NotHttps)
}

/// Error in the host name or in the URL of the directory.
#[derive(Debug, thiserror::Error)]
enum AcmeValueError {
    #[error("must be a domain name, not an address")]
    HostnameIsAddress,
    #[error(transparent)]
    Hostname(#[from] DomainError),
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error("must be an https URL")]
    NotHttps,
}

fn parse_challenge_type(text: &str) -> Result<AcmeChallengeType, &'static str> {
    match text {
        "HTTP-01" => Ok(AcmeChallengeType::Http),
        "TLS-ALPN-01" => Ok(AcmeChallengeType::TlsAlpn),
        "DNS-01" => Ok(AcmeChallengeType::Dns),
        _ => Err("must be one of HTTP-01, TLS-ALPN-01, DNS-01"),
    }
}
