//! Port 80 beside an https URL: clients try it first, and HTTP-01 needs it.

use std::net::{IpAddr, SocketAddr};

use hydrascale_acme::{CHALLENGE_PATH, NO_CHALLENGE};

use crate::probe::{ProbeError, Target};
use crate::report::{Check, Report};
use crate::server_url::{Site, describe};

pub(crate) async fn check(site: Site<'_>, ip: IpAddr) -> Report {
    let mut report = Report::default();
    if !site.url.is_https() || site.url.port() == site.probe.http_port {
        return report;
    }
    let target = Target {
        addr: SocketAddr::new(ip, site.probe.http_port),
        has_tls: false,
        ..Target::of(site.url, ip)
    };
    let running = site.local.filter(|it| it.diagnosis.is_some());
    let acme = running.and_then(|it| it.config.acme.as_ref()?.listen);
    let path = format!("{CHALLENGE_PATH}doctor");
    let result = site.probe.get(target, &path).await;
    let port = format!("port 80 of {} ({ip})", site.url.host());
    if let Some(listen) = acme {
        let failure = match &result {
            // Authorities follow redirects, and the client port answers challenges too.
            Ok(answer) if answer.status().is_redirection() => return report,
            Ok(answer) if answer.body() == NO_CHALLENGE => return report,
            Ok(answer) => format!("answers a challenge with {}", describe(answer)),
            Err(error) => error.to_string(),
        };
        report.error(
            Check::Port80,
            format!("{port} {failure}, so the certificate cannot be issued by HTTP-01"),
            format!(
                "open 80/tcp and forward {CHALLENGE_PATH} to {listen} (HYDRASCALE_ACME=1 for \
                 haproxy.cfg), or set tls_letsencrypt_challenge_type to TLS-ALPN-01"
            ),
        );
    } else if let Err(error @ (ProbeError::Dropped | ProbeError::Silent)) = result {
        report.warn(
            Check::Port80,
            format!("{port} {error}, which delays each connection of a client by 500 ms"),
            "let the firewall reject 80/tcp instead of dropping it, or redirect it to https \
             (HYDRASCALE_REDIRECT for haproxy.cfg)",
        );
    }
    report
}
