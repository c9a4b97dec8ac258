//! Address of the gRPC port.

use std::net::{Ipv6Addr, SocketAddr};

use super::address::parse_listen_addr;
use super::reader::Reader;

const KEY: &str = "grpc_listen_addr";
const PORT: u16 = 50443;

/// Returns the address if the port is open: with TLS or `grpc_allow_insecure`, as in headscale. An
/// invalid value only closes the port, because earlier versions started with it.
pub(super) fn read(reader: &mut Reader<'_>) -> Option<SocketAddr> {
    let ((addr, insecure), errors) = reader.attempt(|reader| {
        (
            reader.parse(KEY, parse_listen_addr),
            reader.bool("grpc_allow_insecure"),
        )
    });
    if let Some(error) = errors.first() {
        reader.notice(format!("{error}; the gRPC port stays closed"));
        return None;
    }
    let is_empty = |key: &str| {
        reader
            .lookup(key)
            .and_then(|it| it.text().map(str::is_empty))
    };
    let has_tls = ["tls_cert_path", "tls_letsencrypt_hostname"]
        .map(is_empty)
        .contains(&Some(false));
    if is_empty(KEY) == Some(true) {
        return None;
    }
    if has_tls || insecure == Some(true) {
        return Some(addr.unwrap_or_else(|| (Ipv6Addr::UNSPECIFIED, PORT).into()));
    }
    if addr.is_some() {
        reader.notice(format!(
            "{KEY}: no effect without TLS or grpc_allow_insecure; the local socket serves gRPC"
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{Config, Environment};

    #[test]
    fn the_port_needs_tls_or_consent_and_never_prevents_the_start() {
        for (lines, port) in [
            ("", None),
            ("grpc_listen_addr: ':1'", None),
            ("tls_letsencrypt_hostname: ''", None),
            ("tls_letsencrypt_hostname: hs.example.org", Some(50443)),
            ("grpc_allow_insecure: true\ngrpc_listen_addr: ':1'", Some(1)),
            ("grpc_allow_insecure: true\ngrpc_listen_addr: ''", None),
            ("grpc_allow_insecure: true\ngrpc_listen_addr: host:1", None),
            ("grpc_allow_insecure: [perhaps]", None),
        ] {
            let text = format!(
                "server_url: https://hs.example.org\nprefixes: {{v4: 100.64.0.0/10}}\n\
                 dns: {{base_domain: t.test, override_local_dns: false}}\n{lines}"
            );
            let config = Config::from_text(&Environment::default(), Path::new("/c.yaml"), &text);
            assert_eq!(
                config.unwrap().listeners.grpc.map(|it| it.port()),
                port,
                "{lines}"
            );
        }
    }
}
