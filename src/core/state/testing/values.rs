//! Usual values of tests, and messages of which a test changes some fields.

use std::sync::Arc;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use hydrascale_proto::state::v1;
use hydrascale_types::tailcfg::Hostinfo;
use hydrascale_types::{MachineKey, NodeId, NodeKey, Timestamp, UserId};

use crate::{Node, PathsVersion, RegisterMethod};

/// Time at which a tailnet is created.
pub const START: Timestamp = Timestamp::from_unix_ms(1_700_000_000_000);
/// Noise private key of a tailnet.
pub const NOISE_KEY: [u8; 32] = [0x11; 32];
/// Key of the hash with which a tailnet stores secrets.
pub const PEPPER: [u8; 32] = [0x22; 32];

/// Returns a key of 32 equal bytes.
pub fn key(byte: u8) -> Bytes {
    vec![byte; 32].into()
}

/// Returns settings with the default prefixes and short durations.
pub fn settings() -> v1::Settings {
    v1::Settings {
        ipv4_prefix: "100.64.0.0/10".into(),
        ipv6_prefix: "fd7a:115c:a1e0::/48".into(),
        ephemeral_inactivity_ms: 120_000,
        login_ttl_ms: 900_000,
        stream_grace_ms: 10_000,
        replica_grace_ms: 25_000,
        ..Default::default()
    }
}

/// Returns the first command of a tailnet.
pub fn init() -> v1::InitTailnet {
    v1::InitTailnet {
        settings: Some(settings()),
        noise_private_key: NOISE_KEY.to_vec().into(),
        secret_pepper: PEPPER.to_vec().into(),
    }
}

/// Returns the proof that a client sends for the [`auth_key`] with this name.
pub fn proof_of(name: &str) -> v1::PreAuthKeyProof {
    v1::PreAuthKeyProof {
        prefix: HEXLOWER.encode(&blake3::hash(name.as_bytes()).as_bytes()[..6]),
        secret_hash: key(3),
    }
}

/// Returns a reusable pre-auth key that never expires. The name determines its prefix.
pub fn auth_key(name: &str, user_id: u64) -> v1::CreatePreAuthKey {
    let proof = proof_of(name);
    v1::CreatePreAuthKey {
        prefix: proof.prefix,
        secret_hash: proof.secret_hash,
        user_id: Some(user_id),
        reusable: true,
        expires_at_ms: Some(i64::MAX),
        ..Default::default()
    }
}

/// Returns the Hostinfo of a Linux device with the name `host{device}`.
pub fn hostinfo(device: u8) -> Vec<u8> {
    format!(r#"{{"OS":"linux","Hostname":"host{device}"}}"#).into_bytes()
}

/// Returns the registration of a device with a pre-auth key. The numbers are the bytes of its
/// machine key and its node key.
pub fn registration_with(device: u8, node_key: u8, proof: v1::PreAuthKeyProof) -> v1::RegisterNode {
    v1::RegisterNode {
        machine_key: key(device),
        node_key: key(node_key),
        hostinfo_json: hostinfo(device).into(),
        capver: 130,
        auth_key: Some(proof),
        entropy: device.into(),
        ..Default::default()
    }
}

/// Returns the start of an interactive login, with keys as in [`registration_with`].
pub fn login(auth_id: &str, device: u8, node_key: u8) -> v1::StartLogin {
    v1::StartLogin {
        auth_id: auth_id.to_owned(),
        machine_key: key(device),
        node_key: key(node_key),
        hostinfo_json: hostinfo(device).into(),
        capver: 130,
        ..Default::default()
    }
}

/// Returns endpoints of type 1 (`tailcfg.EndpointLocal`).
pub fn endpoints(addresses: &[&str]) -> v1::Endpoints {
    v1::Endpoints {
        addresses: addresses.iter().map(ToString::to_string).collect(),
        types: vec![1; addresses.len()],
    }
}

/// Returns a node of user 1 that is in no state.
pub fn node(number: u8) -> Node {
    let hostinfo = Hostinfo { os: "linux".to_owned(), ..Hostinfo::default() };
    Node {
        id: NodeId(number.into()),
        machine_key: MachineKey::from_bytes([number; 32]),
        node_key: NodeKey::from_bytes([number + 100; 32]),
        disco_key: None,
        user_id: Some(UserId(1)),
        register_method: RegisterMethod::AuthKey,
        hostname: format!("host{number}"),
        given_name: format!("host{number}"),
        name_is_chosen: false,
        funnel_name: Box::default(),
        paths_version: PathsVersion::default(),
        has_predecessor: false,
        serial_numbers: None,
        scheduled_expiry: None,
        expiry_is_chosen: false,
        ipv4: Some([100, 64, 0, number].into()),
        ipv6: Some([0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, number.into()].into()),
        hostinfo_json: Arc::from(&b"{\"OS\":\"linux\"}"[..]),
        hostinfo: Arc::new(hostinfo.into()),
        endpoints: Arc::new([]),
        home_derp: None,
        capver: 130,
        tags: vec![],
        approved_routes: vec![],
        routes_as_written: Vec::new(),
        routes_set_under: 0,
        auto_approved: Default::default(),
        withdrawn_routes: Vec::new(),
        declined_routes: Vec::new(),
        learned: None,
        awaits_approval: false,
        owner_suspended: false,
        is_pending: false,
        expired_on_request: false,
        approval_revoked: false,
        logged_out: false,
        attributes: Default::default(),
        pre_auth_key_id: None,
        ephemeral: false,
        expires_at: None,
        created_at: Timestamp::default(),
        last_seen: None,
    }
}
