//! `/health/doctor`: how this replica sees a connection, for `hydrascale doctor`.
//!
//! The route needs no credentials, so the response has only what clients can learn anyway. It does
//! not name the address of a load balancer: the caller sends its own address, and gets a verdict.

use std::net::{IpAddr, SocketAddr};

use axum::Json;
use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use hydrascale_net::acceptor::Connection;
use hydrascale_net::client_address::ClientAddress;
use hydrascale_proto::state::v1::AcmeChallengeType;
use hydrascale_state::{Relay, Replica};
use hydrascale_types::{MachineKey, RegionId, ReplicaId};
use serde::{Deserialize, Serialize};

use super::health::not_ready;
use super::response::text;
use crate::context::Control;

/// Path of the route.
pub const DIAGNOSIS_PATH: &str = "/health/doctor";

/// Response of the route.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Diagnosis {
    /// Replica that answers.
    pub replica: ReplicaId,
    /// Noise key of the tailnet, as in `/key`; `None` if the replica has none yet.
    pub public_key: Option<MachineKey>,
    /// True if `/health/ready` passes.
    pub is_ready: bool,
    /// Whether the caller's address has arrived.
    pub client_address: AddressPassing,
    /// True if the connection shows no sign of a proxy.
    #[serde(default)]
    pub is_direct: bool,
    /// True if clients are told to dial the replicas themselves (`cluster.dial_plan`).
    #[serde(default)]
    pub has_dial_plan: bool,
    /// True if the cluster has another replica that is not dead.
    #[serde(default)]
    pub has_other_replicas: bool,
    /// Value of `server_url`.
    pub server_url: String,
    /// True if the cluster orders its certificate by HTTP-01.
    #[serde(default)]
    pub needs_port_80: bool,
    /// Relays of the replicas that are not dead.
    pub relays: Vec<ReplicaRelay>,
}

/// Relay of a replica. The replica's name is left out, because it is usually an internal host name.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaRelay {
    /// Replica that announces it.
    pub replica: ReplicaId,
    /// Its region in the DERP map.
    pub region: RegionId,
    /// True if the replica is drained or about to stop, so that it may not answer.
    pub is_away: bool,
    /// Addresses, certificate and public key.
    #[serde(with = "RelayFields")]
    pub relay: Relay,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Relay", rename_all = "camelCase")]
struct RelayFields {
    #[serde(skip)]
    region_code: String,
    #[serde(skip)]
    region_name: String,
    hostname: String,
    ipv4: String,
    ipv6: String,
    derp_port: u16,
    stun_port: i32,
    cert_name: String,
    insecure_for_tests: bool,
    can_port_80: bool,
    public_key: [u8; 32],
}

impl ReplicaRelay {
    fn of(replica: &Replica) -> Option<Self> {
        let is_live = replica.down_since.is_none();
        Some(Self {
            replica: replica.id,
            region: replica.region_id?,
            is_away: replica.drained_since.is_some() || replica.stopping,
            relay: replica.relay.clone().filter(|_| is_live)?,
        })
    }
}

/// Whether a replica learns the address of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AddressPassing {
    /// It does, as far as it can tell.
    Passed,
    /// A proxy sends `X-Forwarded-For`, but is not in `trusted_proxies`.
    HeaderIgnored,
    /// A load balancer or a NAT has replaced the address.
    Hidden,
}

/// Ends of the connection as the caller sees them.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct Ends {
    from: SocketAddr,
    to: IpAddr,
}

pub(super) async fn diagnosis(
    State(control): State<Control>,
    Query(ends): Query<Ends>,
    request: Request,
) -> Response {
    let Some(Connection { remote, is_forwarded, .. }) = request.extensions().get() else {
        return text(StatusCode::BAD_REQUEST, "served on the client port only");
    };
    let proxies = control.options().trusted_proxies.get();
    let is_trusted = proxies.iter().any(|net| net.contains(&remote.ip()));
    let has_header = request.headers().contains_key("x-forwarded-for");
    let state = control.cluster().state();
    let relays = state.replicas().filter_map(|replica| ReplicaRelay::of(replica));
    let challenge = state.acme_settings().map(|settings| settings.challenge_type());
    let replica = control.cluster().replica_id();
    let client_address = passing(ends, *remote, has_header, is_trusted);
    let netmaps = control.streams().config();
    let diagnosis = Diagnosis {
        replica,
        public_key: control.noise_key().ok().map(|key| key.public()),
        is_ready: not_ready(&control).is_none(),
        client_address,
        is_direct: client_address == AddressPassing::Passed && !is_forwarded && !has_header,
        has_dial_plan: netmaps.replicas_serve_server_url && netmaps.lists_replicas,
        has_other_replicas: state
            .replicas()
            .any(|other| other.id != replica && other.down_since.is_none()),
        server_url: control.options().server_url.clone(),
        needs_port_80: challenge == Some(AcmeChallengeType::Http),
        relays: relays.collect(),
    };
    ([(header::CACHE_CONTROL, "no-store")], Json(diagnosis)).into_response()
}

fn passing(ends: Ends, remote: SocketAddr, has_header: bool, is_trusted: bool) -> AddressPassing {
    // Another public address is usually the caller's own NAT.
    let is_of_balancer =
        is_trusted || remote.ip() == ends.to || ClientAddress(remote.ip()).network().is_none();
    match (has_header, is_trusted) {
        (true, true) => AddressPassing::Passed,
        _ if remote == ends.from => AddressPassing::Passed,
        (true, false) => AddressPassing::HeaderIgnored,
        (false, _) if is_of_balancer => AddressPassing::Hidden,
        (false, _) => AddressPassing::Passed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balancer_that_hides_the_address_is_told_from_the_callers_nat() {
        use AddressPassing::{HeaderIgnored, Hidden, Passed};
        let ends =
            Ends { from: "192.168.1.5:4000".parse().unwrap(), to: "203.0.113.1".parse().unwrap() };
        for (remote, has_header, is_trusted, expected) in [
            ("192.168.1.5:4000", false, false, Passed),
            ("192.168.1.5:4000", true, false, Passed),
            ("198.51.100.9:1", false, false, Passed),
            ("10.0.0.1:1", true, true, Passed),
            ("10.0.0.1:1", true, false, HeaderIgnored),
            ("10.0.0.1:1", false, true, Hidden),
            ("10.0.0.1:1", false, false, Hidden),
            ("203.0.113.1:1", false, false, Hidden),
        ] {
            let found = passing(ends, remote.parse().unwrap(), has_header, is_trusted);
            assert_eq!(found, expected, "{remote} {has_header} {is_trusted}");
        }
    }
}
