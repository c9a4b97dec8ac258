//! Relay and STUN server of this replica: headscale's `derp.server` and Hydrascale's
//! `cluster.derp`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::address::{ServerUrl, parse_listen_addr};
use super::listeners::check_readable;
use super::reader::Reader;

const RELAY_PORT: u16 = 8443;
const STUN_PORT: u16 = 3478;
/// Relay addresses in headscale's example configurations. Most files still contain them, because
/// they have no effect there while the relay is disabled.
const EXAMPLE_ADDRESSES: [&str; 3] = ["1.2.3.4", "198.51.100.1", "2001:db8::1"];

/// Settings of this replica's relay, and its public addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DerpConfig {
    /// Listen address of the relay, with TLS (`cluster.derp.listen_addr`), default `:8443`.
    pub listen: SocketAddr,
    /// UDP listen address of the STUN server (`derp.server.stun_listen_addr`), default
    /// 0.0.0.0:3478.
    pub stun_listen: SocketAddr,
    /// Name or address that clients connect to (`cluster.derp.public_host`); absent = a public
    /// address, else the host of `cluster.peer_advertise_addr` or, for a standalone replica, of
    /// `server_url`.
    pub public_host: Option<String>,
    /// IPv4 address sent to clients in addition to the host.
    pub public_ipv4: Option<Ipv4Addr>,
    /// IPv6 address sent to clients in addition to the host.
    pub public_ipv6: Option<Ipv6Addr>,
    /// TCP port that clients connect to; default: the port of `listen`.
    pub public_port: u16,
    /// UDP port to which clients send STUN requests; default: the port of `stun_listen`.
    pub stun_port: u16,
    /// Certificate of the relay.
    pub certificate: RelayCertificate,
    /// True if only nodes of the tailnet may use the relay (`derp.server.verify_clients`).
    pub verify_clients: bool,
    /// Requested DERP region (`derp.server.region_id`); absent = the lowest free one.
    pub region_id: Option<u16>,
    /// Code of the region (`derp.server.region_code`); empty = derived from the replica's name.
    pub region_code: String,
    /// Name of the region (`derp.server.region_name`); empty = derived from the replica's name.
    pub region_name: String,
    /// File with the relay's Curve25519 key (`derp.server.private_key_path`); absent = in the data
    /// folder.
    pub private_key_path: Option<PathBuf>,
    /// True if clients do not verify the relay's certificate: for `demo` and tests only.
    pub insecure_for_tests: bool,
}

/// Source of the relay's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RelayCertificate {
    /// PEM files.
    Files {
        /// Certificate chain (`cluster.derp.cert_file`).
        cert_path: PathBuf,
        /// Private key (`cluster.derp.key_file`).
        key_path: PathBuf,
    },
    /// Generated at the first start and pinned in the DERP map.
    SelfSigned,
}

impl DerpConfig {
    pub(super) fn read(
        reader: &mut Reader<'_>,
        server_url: &ServerUrl,
        noise_key: Option<&Path>,
    ) -> Self {
        let any = |port| SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port);
        let any_v4 = |port| SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port);
        let listen = reader
            .parse("cluster.derp.listen_addr", parse_listen_addr)
            .unwrap_or_else(|| any(RELAY_PORT));
        let stun_listen = reader
            .parse("derp.server.stun_listen_addr", parse_listen_addr)
            .unwrap_or_else(|| any_v4(STUN_PORT));
        check_switches(reader);
        Self {
            listen,
            stun_listen,
            public_host: reader.parse("cluster.derp.public_host", parse_host),
            public_ipv4: read_ip(reader, "cluster.derp.public_ipv4", "derp.server.ipv4"),
            public_ipv6: read_ip(reader, "cluster.derp.public_ipv6", "derp.server.ipv6"),
            public_port: reader
                .integer("cluster.derp.public_port", 1, u16::MAX)
                .unwrap_or_else(|| listen.port()),
            stun_port: reader
                .integer("cluster.derp.stun_port", 1, u16::MAX)
                .unwrap_or_else(|| stun_listen.port()),
            certificate: read_certificate(reader),
            verify_clients: reader.bool("derp.server.verify_clients").unwrap_or(true),
            region_id: reader
                .integer("derp.server.region_id", 0, u16::MAX)
                .filter(|region| *region != 0),
            region_code: reader.string("derp.server.region_code").unwrap_or_default(),
            region_name: reader.string("derp.server.region_name").unwrap_or_default(),
            private_key_path: read_key_path(reader, noise_key),
            insecure_for_tests: read_insecure(reader, server_url),
        }
    }
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let valid = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | ':');
    if !text.is_empty() && text.chars().all(valid) && text.parse::<SocketAddr>().is_err() {
        Ok(text.to_owned())
    } else {
        Err("must be a host name or an address, without a port")
    }
}

fn read_ip<T: std::str::FromStr>(reader: &mut Reader<'_>, key: &str, older: &str) -> Option<T> {
    let parse = |text: &str| {
        text.parse::<T>()
            .map_err(|_| "must be an IP address of the key's family")
    };
    let example = reader.setting(older).and_then(|setting| {
        EXAMPLE_ADDRESSES
            .into_iter()
            .find(|example| setting.text() == Some(example))
    });
    if let Some(address) = example {
        reader.notice(format!(
            "{older}: ignored, because {address} is an example; write the public address of this \
             host, or remove the key"
        ));
    }
    let fallback = reader.parse(older, parse).filter(|_| example.is_none());
    reader.parse(key, parse).or(fallback)
}

fn read_certificate(reader: &mut Reader<'_>) -> RelayCertificate {
    let cert = reader.path("cluster.derp.cert_file");
    let key = reader.path("cluster.derp.key_file");
    match (cert, key) {
        (Some(cert_path), Some(key_path)) => {
            check_readable(reader, "cluster.derp.cert_file", &cert_path);
            check_readable(reader, "cluster.derp.key_file", &key_path);
            RelayCertificate::Files {
                cert_path,
                key_path,
            }
        }
        (None, None) => RelayCertificate::SelfSigned,
        (Some(_), None) => {
            reader.fail_key(
                "cluster.derp.key_file",
                "is missing, but cert_file is set; set both",
            );
            RelayCertificate::SelfSigned
        }
        (None, Some(_)) => {
            reader.fail_key(
                "cluster.derp.cert_file",
                "is missing, but key_file is set; set both",
            );
            RelayCertificate::SelfSigned
        }
    }
}

fn read_key_path(reader: &mut Reader<'_>, noise_key: Option<&Path>) -> Option<PathBuf> {
    const KEY: &str = "derp.server.private_key_path";
    let path = reader.path(KEY)?;
    if noise_key == Some(path.as_path())
        && let Some(setting) = reader.setting(KEY)
    {
        reader.fail(setting.error("must differ from noise.private_key_path; name another file"));
    }
    Some(path)
}

/// Checks headscale's switches that have a fixed value here, because every replica runs a relay.
fn check_switches(reader: &mut Reader<'_>) {
    let enabled = reader.bool("derp.server.enabled");
    if enabled == Some(false) {
        reader.notice("derp.server.enabled: every replica runs a relay; false has no effect");
    }
    let add = reader.bool("derp.server.automatically_add_embedded_derp_region");
    if add == Some(false) {
        if reader.list("derp.paths").is_empty() {
            let problem = "false needs derp.paths, or there would be no relay; remove the key";
            reader.fail_key(
                "derp.server.automatically_add_embedded_derp_region",
                problem,
            );
        } else {
            reader.notice(
                "derp.server.automatically_add_embedded_derp_region: the DERP map always contains \
                 the replicas; false has no effect: describe their relays under cluster.derp, or remove \
                 their regions in the policy's derpMap",
            );
        }
    }
}

fn read_insecure(reader: &mut Reader<'_>, server_url: &ServerUrl) -> bool {
    let insecure = reader
        .bool("cluster.derp.insecure_for_tests")
        .unwrap_or(false);
    if insecure {
        reader.notice(format!(
            "cluster.derp.insecure_for_tests: clients of {server_url} do not verify the relay's \
             certificate; never use this outside tests"
        ));
    }
    insecure
}
