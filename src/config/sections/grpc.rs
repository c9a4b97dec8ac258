//! Address of the gRPC port.

use std::net::{Ipv6Addr, SocketAddr};

use crate::address::read_listen_addr;
use crate::compat::is_set;
use crate::reader::Reader;

const KEY: &str = "grpc_listen_addr";
const PORT: u16 = 50443;

/// Returns the address if the port is open: with TLS or `grpc_allow_insecure`, as in headscale. The
/// address of a closed port is not parsed, because headscale starts with any value there.
pub(crate) fn read(reader: &mut Reader<'_>) -> Option<SocketAddr> {
    let is_insecure = reader.bool("grpc_allow_insecure") == Some(true);
    let has_tls = is_set(reader, "tls_cert_path") || is_set(reader, "tls_letsencrypt_hostname");
    if !has_tls && !is_insecure {
        if is_set(reader, KEY) {
            reader.notice(format!(
                "{KEY}: no effect without TLS or grpc_allow_insecure; the local socket serves gRPC"
            ));
        }
        return None;
    }
    match reader.setting(KEY) {
        Some(_) => read_listen_addr(reader, KEY),
        None => Some((Ipv6Addr::UNSPECIFIED, PORT).into()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{Config, Environment};

    #[test]
    fn the_port_needs_tls_or_consent() {
        for (lines, port) in [
            ("", None),
            ("grpc_listen_addr: ':1'", None),
            ("tls_letsencrypt_hostname: ''", None),
            ("tls_letsencrypt_hostname: hs.example.org", Some(50443)),
            ("grpc_allow_insecure: true\ngrpc_listen_addr: ':1'", Some(1)),
            ("grpc_allow_insecure: true\ngrpc_listen_addr: ''", None),
            ("grpc_listen_addr: nowhere", None),
        ] {
            let text = format!(
                "server_url: https://hs.example.org\nprefixes: {{v4: 100.64.0.0/10}}\n\
                 dns: {{base_domain: t.test, override_local_dns: false}}\n{lines}"
            );
            let config = Config::from_text(&Environment::default(), Path::new("/c.yaml"), &text);
            assert_eq!(
                config.unwrap().listeners.grpc.map(|address| address.port()),
                port,
                "{lines}"
            );
        }
    }
}
